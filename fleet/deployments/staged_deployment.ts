/**
 * Adapts a deployment to the generic rollout logic in `fleet/rollout`, and describes its state on one device.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type DeviceEntry, workloadIdentity, workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { DesiredDeployment, FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { isStable, type RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import type { StableVersion } from "../../contracts/history/stable_versions.ts";
import { memoize } from "../../lib/memoize.ts";
import type { Change } from "../rollout/change.ts";
import { summaryIn } from "../rollout/migration.ts";
import type { ValueSource } from "../secrets/device_values.ts";
import type { Report } from "./reports.ts";
import { changedImages, workloadTitle } from "../display/images.ts";

/** The parts of a deployment that roll out separately: containers (`version`), and secrets and labels (`values`). */
export type Part = "version" | "values";

/** A deployment, together with its stable versions and the records of its rollouts. */
export interface StagedDeployment {
  readonly resource: FleetDeployment;
  /**
   * The generation (the spec's edit counter) at which the containers or `revision` last changed. Devices are sent this
   * number rather than the latest generation. Otherwise a pause or a new selector would rewrite every device's desired
   * state.
   */
  readonly workloadGeneration: number;
  readonly stable: readonly StableVersion[];
  readonly records: Readonly<Partial<Record<Part, RolloutRecord | undefined>>>;
  /**
   * Whether any device's desired state for this deployment still refers to this version of a secret. Assumed true if
   * omitted.
   */
  readonly isSecretInUse?: (version: string) => boolean;
  /** When the control plane last resumed work after a restore from backup. Undefined if no restore is on record. */
  readonly resumedAtMs?: number | undefined;
}

/** What the control plane knows about a deployment on one of the devices that it targets. */
export interface WorkloadView {
  readonly device: Device;
  readonly isOnHold: boolean;
  /** What the device has been told to run for this deployment. Undefined if that is missing or unreadable. */
  readonly entry: DeviceEntry | undefined;
  /**
   * Set if, after a data loss, it is unknown which workload (`version`) or which secrets and labels (`values`) the
   * device runs. Only `recovery.ts` sets it.
   */
  readonly unknown?: Part | undefined;
  readonly report: (Report & { readonly revision?: number }) | undefined;
  /**
   * Whether NATS lacks this device's `generation` document, which counts its deployments. That happens when the device
   * is new, or when its desired state was lost or restored from a backup.
   */
  readonly isUncounted: boolean;
  /**
   * Where to look up the device's latest secrets and labels. Undefined if the caller has no permission to read secrets.
   * In that case, the secrets and labels last sent to the device are assumed to be the latest.
   */
  readonly source: ValueSource | undefined;
  readonly heartbeatAtMs: number | undefined;
  /**
   * The id of the device's current boot, and when NATS received the report with that id. The rollout uses them to
   * notice reboots. The boot itself began before `receivedAtMs`.
   */
  readonly info?: { readonly boot?: number | undefined; readonly receivedAtMs: number } | null | undefined;
}

/**
 * Returns the generation (the spec's edit counter) at which the deployment's containers or `revision` last changed.
 *
 * @param before The caller's previous copy of the deployment, used while the status is out of date
 */
export function workloadGenerationOf(
  { metadata, spec, status }: FleetDeployment,
  before?: Pick<StagedDeployment, "resource" | "workloadGeneration">,
): number {
  const { generation, uid } = resourceIdentity(metadata);
  const identity = workloadIdentity(spec);
  if (before !== undefined && resourceIdentity(before.resource.metadata).uid === uid) {
    if (workloadIdentity(before.resource.spec) !== identity) return generation;
    // While the status lags behind the spec, use the generation that this process remembers. Afterwards, prefer the
    // status, which is the same for all operator processes. Their memories can differ, because each process can miss
    // different edits.
    if (status?.observedGeneration !== metadata.generation) return before.workloadGeneration;
  }
  return status?.rollout?.identity === identity ? status.workloadGeneration ?? generation : generation;
}

/**
 * Names one part of one deployment, as in `values of <uid>`. When a device takes a change, a `TakenChange` record uses
 * this name to say what changed.
 */
export function subjectOf(uid: string, part: Part): string {
  return `${part} of ${uid}`;
}

/**
 * Converts a deployment into the `Change` that `fleet/rollout` works with. The result is cached, because it is needed
 * for every device and its digests are costly to compute.
 */
export const deploymentChange = memoize(({ metadata, spec, status }: FleetDeployment): Change => ({
  noun: "deployment",
  attemptNoun: "change",
  title: deploymentTitle(spec, status),
  processText: "a container during its soak",
  uid: resourceIdentity(metadata).uid,
  subject: subjectOf(resourceIdentity(metadata).uid, "version"),
  ownSubjects: (["version", "values"] as const).map((part) => subjectOf(resourceIdentity(metadata).uid, part)),
  identity: workloadIdentity(spec),
  content: workloadVersion(spec.podmanV0),
  listsEarlier: true,
  settings: spec,
  // The status summarizes one rollout at a time. If `valueChange` is set, the summary is about an edited secret or
  // label instead of the containers, so ignore it.
  summary: status?.valueChange === undefined ? summaryIn({ metadata, status }) : undefined,
}));

/** Names a deployment's workload by the images that it changes, unless the status describes an earlier workload. */
function deploymentTitle(spec: FleetDeployment["spec"], status: FleetDeployment["status"]): string {
  const isCurrent = status?.rollout?.identity === workloadIdentity(spec);
  return workloadTitle(spec.podmanV0, isCurrent ? status.changedImages : undefined);
}

/** The images that a deployment's workload changes, compared with the stable workload that an undo would restore. */
export function changedImagesOf({ resource: { spec }, stable }: StagedDeployment): string[] | undefined {
  const present = stable.findIndex(({ digest }) => digest === workloadVersion(spec.podmanV0));
  return changedImages(spec.podmanV0, stable[present + 1]?.podmanV0);
}

/**
 * Whether the status says that the present spec is stable and has gone out to all its targets, with their latest
 * secrets and labels. Other devices' entries and reports can then add nothing to an answer about one device.
 *
 * @param excused How many targets the caller knows to be still waiting
 */
export function hasGoneOut({ metadata, status }: FleetDeployment, excused = 0): boolean {
  if (status?.observedGeneration !== metadata.generation) return false;
  const { retained, rollout, valueChange, waiting = 0 } = status;
  return isStable(rollout) && valueChange === undefined && retained === undefined && waiting <= excused;
}

export function isStableVersion(
  { resource, stable }: StagedDeployment,
  version = deploymentChange(resource).content,
): boolean {
  return stable.some(({ digest }) => digest === version);
}

/** Converts a deployment's containers and revision into an item for the list of stable versions. */
export function stableVersionOf(workload: Omit<DesiredDeployment, "deploymentId" | "name" | "schema">): StableVersion {
  const { generation, podmanV0, revision, rollBack } = workload;
  return defined({ digest: workloadVersion(podmanV0), generation, revision, podmanV0, rollBack });
}

export function presentVersion({ resource, workloadGeneration }: StagedDeployment): StableVersion {
  return stableVersionOf({ ...resource.spec, generation: workloadGeneration });
}
