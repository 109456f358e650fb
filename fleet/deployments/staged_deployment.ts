/**
 * A deployment in the terms of `fleet/rollout`, and what is known about it on one device.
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
import { memoized } from "../../lib/memoized.ts";
import type { Change } from "../rollout/change.ts";
import { summaryIn } from "../rollout/migration.ts";
import type { ValueSource } from "../secrets/device_values.ts";
import type { Report } from "./reports.ts";
import { workloadTitle } from "../display/images.ts";

/**
 * An agent looks at its containers 5 s after a change, and then once a minute. A release's soak could end before the
 * second look, which is the first to show a crash after 20 s.
 */
const DEFAULT_SOAK_FACTOR = 2;

/** What a device's entry has, each with a rollout of its own. */
export type Part = "version" | "values";

/** A deployment with what operators keep about it. */
export interface StagedDeployment {
  readonly resource: FleetDeployment;
  /** The generation that brought the present workload and revision. A pause or a new selector rewrites no entry. */
  readonly workloadGeneration: number;
  readonly stable: readonly StableVersion[];
  readonly records: Readonly<Partial<Record<Part, RolloutRecord | undefined>>>;
  /** Whether any device's entry for it names this version of a secret. By default, every version counts as in use. */
  readonly isSecretInUse?: (version: string) => boolean;
  /** When the operators last resumed after a restore, if that is on record. */
  readonly resumedAtMs?: number | undefined;
}

/** The documents of one device on which the deployment is placed. */
export interface WorkloadView {
  readonly device: Device;
  readonly isOnHold: boolean;
  /** Undefined if it has none that can be read. */
  readonly entry: DeviceEntry | undefined;
  /** What the device runs, or may run, without any record saying what it is. Only `recovery.ts` sets it. */
  readonly unknown?: Part | undefined;
  readonly report: (Report & { readonly revision?: number }) | undefined;
  /** Whether the device has no generation: it is new, or its desired state was lost or restored. */
  readonly isUncounted: boolean;
  /** Undefined for a reader that may not know secrets. The values in the entry then pass for the latest. */
  readonly source: ValueSource | undefined;
  readonly heartbeatAtMs: number | undefined;
  /** Identifies the device's present boot, which began before `receivedAtMs`. */
  readonly info?: { readonly boot?: number | undefined; readonly receivedAtMs: number } | null | undefined;
}

/** @param before The deployment as it was last seen, which tells more than a status that is yet to be written */
export function workloadGenerationOf(
  { metadata, spec, status }: FleetDeployment,
  before?: Pick<StagedDeployment, "resource" | "workloadGeneration">,
): number {
  const { generation, uid } = resourceIdentity(metadata);
  const identity = workloadIdentity(spec);
  if (before !== undefined && resourceIdentity(before.resource.metadata).uid === uid) {
    if (workloadIdentity(before.resource.spec) !== identity) return generation;
    // Operators may have missed different generations. The status makes them agree.
    if (status?.observedGeneration !== metadata.generation) return before.workloadGeneration;
  }
  return status?.rollout?.identity === identity ? status.workloadGeneration ?? generation : generation;
}

/** See `TakenChange`. */
export function subjectOf(uid: string, part: Part): string {
  return `${part} of ${uid}`;
}

/** Every device's plan asks for the change, and its digests are costly. */
export const deploymentChange = memoized(({ metadata, spec, status }: FleetDeployment): Change => ({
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
  // The status may show the rollout of values instead.
  summary: status?.valueChange === undefined ? summaryIn({ metadata, status }) : undefined,
}));

export function isStableVersion(
  { resource, stable }: StagedDeployment,
  version = deploymentChange(resource).content,
): boolean {
  return stable.some(({ digest }) => digest === version);
}

/** A spec or an entry, as the list of stable versions would hold it. */
export function stableVersionOf(workload: Omit<DesiredDeployment, "deploymentId" | "name" | "schema">): StableVersion {
  const { generation, podmanV0, revision, rollBack } = workload;
  return defined({ digest: workloadVersion(podmanV0), generation, revision, podmanV0, rollBack });
}

export function presentVersion({ resource, workloadGeneration }: StagedDeployment): StableVersion {
  return stableVersionOf({ ...resource.spec, generation: workloadGeneration });
}
