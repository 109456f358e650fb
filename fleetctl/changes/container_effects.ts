/**
 * Predicts how importing resources, or resuming after a restore, changes one deployment's containers on one device. It
 * compares content digests, as `fleet-operator` does, because generation numbers are reused after a restore.
 *
 * @module
 */
import { sameContainers } from "../../contracts/containers/container_content.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { areLatestValues } from "../../fleet/deployments/recovery.ts";
import { deploymentChange, workloadGenerationOf } from "../../fleet/deployments/staged_deployment.ts";
import { imagesOf, shortImage } from "../../fleet/display/images.ts";
import type { ReportedDeployment } from "../../fleet/ports/fleet_access.ts";
import { namedBy, type ValueSource } from "../../fleet/secrets/device_values.ts";

export interface ContainerEffect {
  /**
   * What happens to the containers. `revert` means returning to the state in a restored backup. `check` means that the
   * effect is unknown until the device reports again.
   */
  readonly verb: "revert" | "remove" | "replace" | "start" | "check";
  /** The text that follows the verb, such as `the containers of deployment/shop`. */
  readonly object: string;
}

/** A deployment that a device runs now. The details come from the device's report or from the stored spec. */
export interface RunningDeployment extends Partial<ReportedDeployment> {
  readonly uid: string;
  readonly spec?: FleetDeployment["spec"];
}

interface Situation {
  /** Supplies the secrets and labels that the device should get. If undefined, changes to them are not predicted. */
  readonly source: ValueSource | undefined;
  readonly restoredAt: string | undefined;
  readonly restoredFrom?: "backup" | "snapshot" | undefined;
  /** True if the device might not have reported since a backup was restored, so that its known state could be stale. */
  readonly isUnconfirmed: boolean;
}

/**
 * Predicts what happens to a device's containers when it goes from `running` to `wanted`.
 *
 * @param wanted Undefined if the deployment would no longer target the device
 */
export function containerEffects(
  name: string,
  running: RunningDeployment | undefined,
  wanted: FleetDeployment | undefined,
  situation: Situation,
): ContainerEffect[] {
  const object = `the containers of deployment/${name}`;
  if (wanted === undefined) return [{ verb: "remove", object }];
  if (running !== undefined && running.uid !== deploymentChange(wanted).uid) return [{ verb: "replace", object }];
  const effects = running === undefined
    ? [{ verb: "start", object } as const]
    : [...workloadEffect(running, wanted, situation), ...valuesEffect(running, wanted, situation)];
  if (effects.length === 0 || !situation.isUnconfirmed) return effects;
  return [{ verb: "check", object: `deployment/${name}, and update it unless it is current,` }];
}

function runsWorkload({ generation = 0, spec, version }: RunningDeployment, wanted: FleetDeployment): boolean {
  if (spec !== undefined) return sameContainers(spec.podmanV0, wanted.spec.podmanV0);
  if (version !== undefined) return version === deploymentChange(wanted).content;
  // The report has only the deployment's generation, and no digest. The device then runs the wanted containers if
  // its generation lies between the last one that edited the containers and the current one.
  return generation >= workloadGenerationOf(wanted) && generation <= resourceIdentity(wanted.metadata).generation;
}

function workloadEffect(
  running: RunningDeployment,
  wanted: FleetDeployment,
  { restoredAt, restoredFrom = "backup" }: Situation,
): ContainerEffect[] {
  if (runsWorkload(running, wanted)) return [];
  const { metadata: { name }, spec, status } = wanted;
  const images = imageChangeText(running.images ?? [], imagesOf(spec.podmanV0));
  // Find out whether the containers in the spec came from the backup or from a later edit. If they match the status,
  // they came from the backup, because the operator writes no status between a restore and `fleetctl nats resume`.
  const isFromBackup = restoredAt !== undefined && status?.rollout?.identity === deploymentChange(wanted).identity;
  if (isFromBackup && (running.generation ?? 0) > workloadGenerationOf(wanted)) {
    return [{ verb: "revert", object: `deployment/${name} to the ${restoredFrom}'s older version${images}` }];
  }
  return [{ verb: "replace", object: `the containers of deployment/${name}${images}` }];
}

/** Returns a text such as ` (from app:2 to app:1)`, or an empty one if no image takes the place of another. */
function imageChangeText(from: readonly string[], to: readonly string[]): string {
  const only = (some: readonly string[], others: readonly string[]) =>
    Array.from(new Set(some).difference(new Set(others)), (image) => shortImage(image, others)).join(", ");
  const [leaving, coming] = [only(from, to), only(to, from)];
  return leaving === "" || coming === "" ? "" : ` (from ${leaving} to ${coming})`;
}

/**
 * Predicts how restoring a backup changes the secrets and labels that a device's containers use. The device reports
 * only one digest for all of them, so the result names every secret or label that might differ.
 */
function valuesEffect(
  running: RunningDeployment,
  wanted: FleetDeployment,
  { restoredAt, restoredFrom = "backup", source }: Situation,
): ContainerEffect[] {
  const { metadata: { name }, spec: { podmanV0 } } = wanted;
  if (source === undefined || restoredAt === undefined || areLatestValues(running.values, podmanV0, source)) return [];
  const { labels, secrets } = namedBy(podmanV0);
  const isFromBackup = (secret: string) => {
    const latest = source.catalog.candidates("secret", secret, source)[0]?.versions[0];
    return latest === undefined || Date.parse(latest.setAt) < Date.parse(restoredAt);
  };
  const describeValues = (some: readonly string[]) =>
    [...some.map((secret) => `the secret ${secret}`), ...labels.map((label) => `the label ${label}`)].join(" or ");
  const restored = describeValues(secrets.filter(isFromBackup));
  const hasNewerValues = running.values !== undefined && (running.receivedAtMs ?? 0) >= Date.parse(restoredAt);
  const isSameWorkload = runsWorkload(running, wanted);
  if (hasNewerValues && restored !== "") {
    // The device reports a different digest of its secrets and labels than it should have. The backup is not
    // necessarily the cause: the running containers might use other secrets, or someone might have set a secret after
    // the restore.
    const isCertain = isSameWorkload && secrets.every(isFromBackup);
    const condition = isCertain ? "" : ", if it has changed since,";
    return [{ verb: "revert", object: `${restored} of deployment/${name} to the ${restoredFrom}'s value${condition}` }];
  }
  if (!isSameWorkload) return [];
  return [{
    verb: "replace",
    object: `the containers of deployment/${name} for a new value of ${describeValues(secrets)}`,
  }];
}
