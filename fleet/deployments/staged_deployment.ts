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
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import type { StableVersion } from "../../contracts/history/stable_versions.ts";
import { memoize } from "../../lib/memoize.ts";
import type { Change } from "../rollout/change.ts";
import { summaryIn } from "../rollout/migration.ts";
import type { ValueSource } from "../secrets/device_values.ts";
import type { Report } from "./reports.ts";
import { workloadTitle } from "../display/images.ts";

/**
 * The default soak (trial period) of a deployment is this many times that of an agent release. An agent checks its
 * containers 5 seconds after a change, and then once a minute. A crash after 20 seconds thus shows only at the second
 * check, and the shorter soak could end before that.
 */
const DEFAULT_SOAK_FACTOR = 2;

/** The parts of a deployment that roll out separately: containers (`version`), and secrets and labels (`values`). */
export type Part = "version" | "values";

/** A deployment, together with its stable versions and the records of its rollouts. */
export interface StagedDeployment {
  readonly resource: FleetDeployment;
  /**
   * The generation of the spec that introduced the current workload and revision. Devices are sent this number rather
   * than the latest generation, so that pausing or editing the selector does not rewrite every device's entry.
   */
  readonly workloadGeneration: number;
  readonly stable: readonly StableVersion[];
  readonly records: Readonly<Partial<Record<Part, RolloutRecord | undefined>>>;
  /** Whether some device's desired state still refers to this version of a secret. Assumed true if omitted. */
  readonly isSecretInUse?: (version: string) => boolean;
  /** When the control plane last resumed work after being restored from a backup, if known. */
  readonly resumedAtMs?: number | undefined;
}

/** The documents of one device on which the deployment is placed. */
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
   * Whether NATS lacks the document that counts this device's deployments. That happens when the device is new, or when
   * its desired state was lost or restored from a backup.
   */
  readonly isUncounted: boolean;
  /**
   * Where to look up the device's latest secrets and labels. Undefined if the caller may not read secrets, in which
   * case the secrets and labels last sent to the device are assumed to be the latest.
   */
  readonly source: ValueSource | undefined;
  readonly heartbeatAtMs: number | undefined;
  /** The id of the device's current boot, and when NATS received it. The device booted before that time. */
  readonly info?: { readonly boot?: number | undefined; readonly receivedAtMs: number } | null | undefined;
}

/**
 * Returns the generation at which the deployment's containers or `revision` last changed.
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
    // Use the value in memory only until the status has caught up with the spec. Operator processes may have missed
    // different edits and so remember different generations, whereas they all read the same one from the status.
    if (status?.observedGeneration !== metadata.generation) return before.workloadGeneration;
  }
  return status?.rollout?.identity === identity ? status.workloadGeneration ?? generation : generation;
}

/** Names one part of a deployment, as the `subject` of a `TakenChange`. */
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
  title: workloadTitle(spec.podmanV0),
  processText: "a container during its soak",
  uid: resourceIdentity(metadata).uid,
  subject: subjectOf(resourceIdentity(metadata).uid, "version"),
  identity: workloadIdentity(spec),
  content: workloadVersion(spec.podmanV0),
  settings: spec,
  defaultSoakFactor: DEFAULT_SOAK_FACTOR,
  // Ignore `status.rollout` while `valueChange` is set: it then tracks a changed secret or label, not the containers.
  summary: status?.valueChange === undefined ? summaryIn({ metadata, status }) : undefined,
}));

export function isStableVersion(
  { resource, stable }: StagedDeployment,
  version = deploymentChange(resource).content,
): boolean {
  return stable.some(({ digest }) => digest === version);
}

/** Converts a deployment's containers and revision into an item for the list of known-good versions. */
export function stableVersionOf(workload: Omit<DesiredDeployment, "deploymentId" | "name" | "schema">): StableVersion {
  const { generation, podmanV0, revision, rollBack } = workload;
  return defined({ digest: workloadVersion(podmanV0), generation, revision, podmanV0, rollBack });
}

export function presentVersion({ resource, workloadGeneration }: StagedDeployment): StableVersion {
  return stableVersionOf({ ...resource.spec, generation: workloadGeneration });
}
