/**
 * Decides with which version a replacement device begins. It may get its predecessor's data, so it must never start an
 * older version than that device ran, nor a newer one outside the change window.
 *
 * A retired device loses its entries, so `fleetctl device replace` records their versions on the successor.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DesiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { type Device, PREDECESSOR_ANNOTATION } from "../../contracts/membership/device_resource.ts";
import type { DeploymentOnDevice } from "../ports/fleet_access.ts";
import { latestLogins } from "../secrets/device_values.ts";
import { downloadOf, workloadEntry } from "./entries.ts";
import { foundReport, hasWorkload } from "./reports.ts";
import { deploymentChange, isStableVersion, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

/** The schema of the first agents that know an entry without containers. Earlier ones would report it as a failure. */
const DOWNLOAD_ENTRY_SCHEMA = 7;

/**
 * Builds the value of a successor's annotation. Undefined if there is nothing to record.
 *
 * @param found The entries and statuses of the predecessor
 * @param earlier The device whose annotation supplies the other deployments
 */
export function predecessorNote(found: readonly DeploymentOnDevice[], earlier: Device | null): string | undefined {
  const words = new Map(wordsOf(earlier).map((word) => [word.split("/")[0], word]));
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
    words.set(deploymentId, hasKeptEarlier ? deploymentId : `${deploymentId}/${generation}/${version}`);
  }
  return [...words.values()].join(" ") || undefined;
}

function wordsOf(device: Device | null): string[] {
  return device?.metadata.annotations?.[PREDECESSOR_ANNOTATION]?.split(" ") ?? [];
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
  const [, number, version] = word.split("/");
  const generation = Number(number) || 0;
  if (entry !== undefined && (entry.version === version || entry.generation >= generation)) return undefined;
  if (version === content) return "present";
  const [stable] = deployment.stable;
  const isCovered = stable === undefined || isStableVersion(deployment) || version === stable.digest;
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
  if (ran === undefined || !canDownloadAhead(view.device)) return undefined;
  const { resource, stable: [stable], workloadGeneration } = deployment;
  const podmanV0 = ran === "stable" && !isStableVersion(deployment) && stable?.podmanV0 || resource.spec.podmanV0;
  const logins = view.source && latestLogins(podmanV0, view.source);
  return defined({ ...workloadEntry(resource, { podmanV0 }, workloadGeneration), next: downloadOf(podmanV0), logins });
}
