/**
 * Decides with which version a replacement device begins. It may get its predecessor's data, so it must never start an
 * older version than that device ran, nor a newer one outside the change window.
 *
 * A retired device loses its entries, so `fleetctl` records their versions on that device and on its successor.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import type { DesiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { type Device, PREDECESSOR_ANNOTATION } from "../../contracts/membership/device_resource.ts";
import { type DeploymentOnDevice, reportedValue } from "../ports/fleet_access.ts";
import { latestLogins } from "../secrets/device_values.ts";
import { downloadOf, workloadEntry } from "./entries.ts";
import { DOWNLOAD_ONLY, foundReport, hasWorkload } from "./reports.ts";
import { deploymentChange, isStableVersion, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

/** The schema of the first agents that know an entry without containers. Earlier ones would report it as a failure. */
const DOWNLOAD_ENTRY_SCHEMA = 7;

/**
 * Builds the value of a successor's annotation. Undefined if there is nothing to record.
 *
 * @param found The entries and statuses of the predecessor
 * @param old The predecessor. Its own annotation supplies the other deployments
 */
export function predecessorNote(found: readonly DeploymentOnDevice[], old: Device): string | undefined {
  const words = new Map(wordsOf(old).map((word) => [word.split("/")[0], word]));
  for (const one of found) {
    const { deploymentId, entry } = one;
    const report = foundReport(one);
    // The device may have taken an entry on which it has not reported yet.
    const isReported = entry === undefined || hasWorkload(entry, report);
    const { generation, version } = (isReported ? report : entry) ?? {};
    if (generation === undefined || version === undefined) continue;
    // A device that has not taken new secrets or labels runs the workload all the same.
    const isOfValues = entry !== undefined && (entry.suspect ?? (entry.round && "values")) === "values";
    const hasKeptEarlier = isReported && !isOfValues &&
      (report?.missed !== undefined || report?.serving === "previous" || report?.serving === "restored");
    const ran = hasKeptEarlier ? [generation - 1, "", imagesInService(one).join()] : [generation, version];
    words.set(deploymentId, [deploymentId, ...ran].join("/"));
  }
  return [...words.values()].join(" ") || undefined;
}

/** A status names only the version that the device was told to run, so its images stand for the one that it kept. */
function imagesInService({ status }: DeploymentOnDevice): string[] {
  const containers = reportedValue(status)?.containers ?? [];
  return containers.flatMap(({ image, imageId }) => image && imageId ? imageDigest(image) : []);
}

function imageDigest(image: string): string {
  return sha256Hex(image).slice(0, 8);
}

/** Whether one stable workload has all these images. */
function areStableImages({ stable }: StagedDeployment, digests: string): boolean {
  const wanted = new Set(digests.split(",").filter(Boolean));
  return stable.some(({ podmanV0 }) =>
    wanted.isSubsetOf(new Set(podmanV0?.containers.map(({ image }) => imageDigest(image))))
  );
}

function wordsOf(device: Device): string[] {
  return device.metadata.annotations?.[PREDECESSOR_ANNOTATION]?.split(" ") ?? [];
}

/**
 * What a device's predecessor ran, compared with the versions that the operator can send:
 *
 * - `present`: the spec's workload.
 * - `stable`: the newest stable workload, or an earlier one.
 * - `between`: a workload that came after the stable one, and has left the spec before it became stable.
 *
 * Undefined if no predecessor had the deployment, or the device has caught up with it.
 */
export function predecessorRan(
  deployment: StagedDeployment,
  { device, entry }: Pick<WorkloadView, "device" | "entry">,
): "present" | "stable" | "between" | undefined {
  const { content, uid } = deploymentChange(deployment.resource);
  const word = wordsOf(device).find((word) => word.startsWith(uid));
  if (word === undefined) return undefined;
  const [, number, version, images] = word.split("/");
  const generation = Number(number) || 0;
  if (entry !== undefined && (entry.version === version || entry.generation >= generation)) return undefined;
  if (version === content) return "present";
  const [stable] = deployment.stable;
  const isCovered = stable === undefined || isStableVersion(deployment) || version === stable.digest ||
    images !== undefined && areStableImages(deployment, images);
  return isCovered || generation < stable.generation ? "stable" : "between";
}

/** Whether a device can download a deployment's images before it is told to run the deployment. */
export function canDownloadAhead(device: Device | null): boolean {
  return (device?.status?.workloads?.schema ?? 0) >= DOWNLOAD_ENTRY_SCHEMA;
}

/**
 * The workload whose images a replacement downloads while it is on hold, so that the download adds nothing to the
 * downtime of a move. The device is sent this entry without `podmanV0`, so it starts nothing, and all rules treat it as
 * having no entry.
 */
export function downloadAhead(deployment: StagedDeployment, view: WorkloadView): DesiredDeployment | undefined {
  const ran = predecessorRan(deployment, view);
  // A device that has lost its entry in a restore keeps its report, which alone shows what it runs.
  if (ran === undefined || !canDownloadAhead(view.device) || view.report?.generation !== undefined) return undefined;
  const { resource, stable: [stable], workloadGeneration } = deployment;
  const podmanV0 = ran === "stable" && !isStableVersion(deployment) && stable?.podmanV0 || resource.spec.podmanV0;
  const logins = view.source && latestLogins(podmanV0, view.source);
  const entry = workloadEntry(resource, { podmanV0 }, workloadGeneration);
  return defined({ ...entry, version: DOWNLOAD_ONLY, next: downloadOf(podmanV0), logins });
}
