/**
 * What operators keep about the rollouts of deployments, in `release-rollout`.
 *
 * No release's name starts with `_`, so an operator that stages only releases leaves these keys alone.
 *
 * @module
 */
import { type Decoder, integer, list, object, optional } from "./codec.ts";
import { canonicalDigest } from "./digest.ts";
import { type DesiredDeployment, desiredDeployment, type FleetDeploymentSpec } from "./fleet_deployment.ts";
import { shortText } from "./formats.ts";
import type { PodmanV0 } from "./podman_workload.ts";

/** Followed by a deployment's name, the key of its rollout record. */
export const DEPLOYMENT_ROLLOUT_PREFIX = "_deployment.";
/** Followed by a deployment's name, the key of its {@link goodWorkloads}. */
export const GOOD_WORKLOADS_PREFIX = "_good.";

/** Schema version of {@link goodWorkloads}. */
export const GOOD_WORKLOADS_SCHEMA = 1;
/** The last good workload, and the one before it in case that fails after all. */
export const GOOD_WORKLOADS_MAX = 2;

/** Decodes the workloads of a deployment that were rolled out well. */
export const goodWorkloads: Decoder<GoodWorkloads> = object({
  schema: integer(1, GOOD_WORKLOADS_SCHEMA),
  entries: list(desiredDeployment, GOOD_WORKLOADS_MAX),
});
/** The entries that devices got, newest first. No two have the same workload. */
export type GoodWorkloads = { readonly schema: number; readonly entries: DesiredDeployment[] };

/** How many earlier workloads of its device an entry remembers. */
export const RAN_WELL_MAX = 4;

const devicePast = object({ ranWell: optional(list(shortText, RAN_WELL_MAX)), retried: optional(integer(1)) });

/** Decodes an entry with the members that only operators read. */
export const stagedEntry: Decoder<StagedEntry> = (value, path) => ({
  ...desiredDeployment(value, path),
  ...devicePast(value, path),
});
/** An entry, and its device's past. */
export type StagedEntry = DesiredDeployment & {
  /** The versions of the good workloads that the device ran before, newest first. */
  readonly ranWell?: string[];
  /** The generation under which the device took this workload before a retry. Its report may still name that one. */
  readonly retried?: number;
};

/** Long enough to tell the workloads of one deployment apart. */
const WORKLOAD_VERSION_CHARS = 12;
const VERSIONS = new WeakMap<PodmanV0, string>();

/** A short digest that is to a workload what a version is to a release. */
export function workloadVersion(workload: PodmanV0): string {
  const version = VERSIONS.get(workload) ?? canonicalDigest(workload).slice(0, WORKLOAD_VERSION_CHARS);
  VERSIONS.set(workload, version);
  return version;
}

/** Of a spec or an entry. Another identity starts another rollout. */
export function workloadIdentity(
  { podmanV0, revision = 1 }: Pick<FleetDeploymentSpec, "podmanV0" | "revision">,
): string {
  return canonicalDigest({ version: workloadVersion(podmanV0), revision });
}

/** What all entries with the same bytes have in common. */
export interface EntryContent {
  /** Without the device's past. */
  readonly document: DesiredDeployment;
  readonly generation: number;
  readonly version: string;
  readonly identity: string;
  readonly attempt: string;
  readonly ranWell: readonly string[];
  readonly retried?: number;
}

export interface DeviceEntry extends EntryContent {
  /** When the broker received it. */
  readonly receivedAtMs: number;
}
