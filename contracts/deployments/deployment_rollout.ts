/**
 * The documents in which operators keep the state of deployments' rollouts, in the bucket `release-rollout`.
 *
 * Their keys start with `_`, which no release's name does. So an operator that rolls out only releases leaves them
 * alone.
 *
 * @module
 */
import { type Decoder, flag, integer, list, object, oneOf, optional } from "../core/codec.ts";
import { canonicalDigest } from "../core/digest.ts";
import { type DesiredDeployment, desiredDeployment, type FleetDeploymentSpec } from "./fleet_deployment.ts";
import { sha256Hex, shortText, uuid } from "../core/formats.ts";
import type { PodmanV0 } from "../containers/podman_workload.ts";
import { isStable, type RolloutRecord } from "../rollouts/rollout_record.ts";
import { secretVersion } from "../containers/secrets.ts";
import { valueChange } from "../rollouts/value_change.ts";

/** The key prefix of a deployment's rollout record. The deployment's name follows it. */
export const DEPLOYMENT_ROLLOUT_PREFIX = "_deployment.";
/** The key prefix of the record that rolls out a deployment's secrets and labels. The deployment's name follows it. */
export const VALUES_ROLLOUT_PREFIX = "_values.";
/** The key prefix of a deployment's {@link goodWorkloads}. The deployment's name follows it. */
export const GOOD_WORKLOADS_PREFIX = "_good.";

/** Schema version of {@link goodWorkloads}. */
export const GOOD_WORKLOADS_SCHEMA = 1;
/**
 * How many stable workloads {@link goodWorkloads} keeps: the latest, and the one before in case the latest fails after
 * all.
 */
export const GOOD_WORKLOADS_MAX = 2;

const valueRound = object({
  deploymentId: uuid,
  id: integer(1),
  since: integer(1),
  over: optional(sha256Hex),
  change: valueChange,
  versions: list(secretVersion, Infinity),
  earlier: list(secretVersion, Infinity),
  isGood: flag,
});
/** A rollout of changed secrets or labels. */
export type ValueRound = NonNullable<RolloutRecord["round"]>;

/**
 * Returns the versions of group secrets that have passed their rollout, according to the rollout record of a
 * deployment's secrets and labels.
 */
export function stableSecrets(record?: Pick<RolloutRecord, "phase" | "round">): string[] {
  return (isStable(record) ? record?.round?.versions : record?.round?.earlier) ?? [];
}

/**
 * Decodes the document in which earlier operators kept a deployment's stable workloads and its rollout of values. Lists
 * of stable versions and rollout records have replaced it.
 */
export const goodWorkloads: Decoder<GoodWorkloads> = object({
  schema: integer(1, GOOD_WORKLOADS_SCHEMA),
  entries: list(desiredDeployment, GOOD_WORKLOADS_MAX),
  round: optional(valueRound),
});
export type GoodWorkloads = {
  readonly schema: number;
  /**
   * The desired-state entries that devices got, without secrets and labels, newest first. No two have the same
   * workload.
   */
  readonly entries: DesiredDeployment[];
  /** The latest rollout of changed secrets or labels, if there has been one. */
  readonly round?: Omit<ValueRound, "revision"> & {
    readonly deploymentId: string;
    /** The workload's identity, if the workload was stable when this rollout of secrets or labels began. */
    readonly over?: string;
    readonly isGood: boolean;
  };
};

/** Maximum number of workloads that a desired-state entry lists as having run well on its device before. */
export const RAN_WELL_MAX = 4;

const suspect = oneOf(["version", "values", "device"]);
const devicePast = object({
  ranWell: optional(list(shortText, RAN_WELL_MAX)),
  retried: optional(integer(1)),
  round: optional(integer(1)),
  suspect: optional(suspect),
  wasUnhealthy: optional(flag),
  changedAtMs: optional(integer(0)),
});

/** Decodes a desired-state entry, including the device's history, which only operators read. */
export const stagedEntry: Decoder<StagedEntry> = (value, path) => ({
  ...desiredDeployment(value, path),
  ...devicePast(value, path),
});
/** A desired-state entry, together with its device's history. */
export type StagedEntry = DesiredDeployment & {
  /**
   * The stable workloads that the device ran before, newest first. Each item has the workload's version and the digest
   * of its secrets and labels.
   */
  readonly ranWell?: string[];
  /**
   * The generation under which the device got this workload before a retry. The device's report may still name that
   * generation.
   */
  readonly retried?: number;
  /** The id of the rollout ({@link ValueRound}) in which the device got its secrets and labels. */
  readonly round?: number;
  /**
   * What a failure on the device is blamed on. The default is `values` if the entry belongs to the latest rollouts of
   * secrets and labels, and otherwise `version`.
   */
  readonly suspect?: Suspect;
  /** Whether the device was unhealthy when it got this entry's workload, secrets and labels. */
  readonly wasUnhealthy?: boolean;
  /**
   * When the device applied what this entry contains. Set only if it did so before the entry was written, because the
   * entry was rebuilt or a retry changed nothing.
   */
  readonly changedAtMs?: number;
};

/**
 * What a failure on a device is blamed on: the workload (`version`) or its secrets and labels (`values`), whichever
 * changed last, or the `device` itself if it was failing before that change.
 */
export type Suspect = "version" | "values" | "device";

/** The length of a workload's version, in digits: enough to tell the workloads of one deployment apart. */
const WORKLOAD_VERSION_CHARS = 12;
const VERSIONS = new WeakMap<PodmanV0, string>();

/** A short digest of a workload, which serves as its version. */
export function workloadVersion(workload: PodmanV0): string {
  const version = VERSIONS.get(workload) ?? canonicalDigest(workload).slice(0, WORKLOAD_VERSION_CHARS);
  VERSIONS.set(workload, version);
  return version;
}

/**
 * Returns a workload's identity: the digest of the workload and revision in a deployment's spec or a desired-state
 * entry. A new identity starts a new rollout.
 */
export function workloadIdentity(
  { podmanV0, revision = 1 }: Pick<FleetDeploymentSpec, "podmanV0" | "revision">,
): string {
  return canonicalDigest({ version: workloadVersion(podmanV0), revision });
}

/**
 * A decoded desired-state entry with the facts derived from it. Entries with the same bytes can share one such object.
 */
export interface EntryContent
  extends Pick<StagedEntry, "changedAtMs" | "retried" | "round" | "suspect" | "wasUnhealthy"> {
  readonly stored: StagedEntry;
  /** The entry without the device's history. */
  readonly document: DesiredDeployment;
  readonly generation: number;
  readonly version: string;
  readonly identity: string;
  readonly ranWell: readonly string[];
  /** The digest of the entry's secrets and labels, if it has any. */
  readonly values?: string;
}

export interface DeviceEntry extends EntryContent {
  /** When the NATS server received the entry. */
  readonly receivedAtMs: number;
}
