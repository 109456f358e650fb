/**
 * Tracks what the device should run, from snapshots of its NATS keys. Each deployment has one key (an "entry"). Another
 * key holds the generation document: a version counter and the number of entries.
 *
 * If that document is missing or its number differs from the number of entries found, a snapshot can add and change
 * deployments, but removes only those that another has superseded. This keeps a lost or restored bucket from stopping
 * workloads.
 *
 * @module
 */
import { desiredStateFilter, generationKey } from "../../contracts/buckets.ts";
import { accepts, object, optional, parseJson } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../contracts/deployments/entry_schema.ts";
import {
  type DeploymentReason,
  type DesiredDeployment,
  desiredDeployment,
  type DesiredEntry,
  desiredEntry,
  desiredGeneration,
} from "../../contracts/deployments/fleet_deployment.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { DESIRED_ENTRIES_MAX, DESIRED_STATE_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { deviceValues, registryLogins } from "../../contracts/containers/secrets.ts";
import { volumeProblems } from "../../contracts/containers/workload_rules.ts";

export interface SnapshotValue {
  readonly key: string;
  readonly value: Uint8Array;
}

export interface DesiredStateEntry extends DesiredEntry, Pick<DesiredDeployment, "logins" | "values"> {
  readonly workload: DesiredWorkload;
}

export interface DesiredSnapshot {
  /** The desired state's version counter and expected number of deployments. Null if missing or unreadable. */
  readonly generation: { readonly generation: number; readonly entries: number } | null;
  /** The deployments that the device should run, by deployment id. */
  readonly entries: ReadonlyMap<string, DesiredStateEntry>;
  /** The error for each deployment that could not be decoded. The agent leaves its containers as they are. */
  readonly unreadable: ReadonlyMap<string, string>;
}

/** The desired state that the agent acts on. */
export interface DesiredState {
  /** The highest version counter of any complete desired state received so far. Starts at 0. */
  readonly generation: number;
  readonly entries: ReadonlyMap<string, DesiredStateEntry>;
  /** The error for each deployment that could not be decoded in the latest read from NATS, by deployment id. */
  readonly unreadable: ReadonlyMap<string, string>;
  /** Whether the latest list of deployments from NATS is known to be complete, so that a missing one was removed. */
  readonly whole: boolean;
}

export interface DesiredChange {
  readonly desiredState: DesiredState;
  /** The ids of the new deployments. The lists below also hold deployment ids. */
  readonly added: readonly string[];
  readonly changed: readonly string[];
  readonly removed: readonly string[];
  /**
   * Deployments that the agent keeps as they were: they are unreadable, or missing from a list that might be
   * incomplete.
   */
  readonly kept: readonly string[];
  /** Why the desired state read from NATS might be incomplete. If set, a missing deployment may still be wanted. */
  readonly incomplete?: string;
}

export const NO_DESIRED_STATE: DesiredState = {
  generation: 0,
  entries: new Map(),
  unreadable: new Map(),
  whole: false,
};

/**
 * Decodes the values of a snapshot. An entry that cannot be decoded is listed as unreadable.
 *
 * @throws {FleetError} `E_DESIRED_TOO_MANY` above {@link DESIRED_ENTRIES_MAX} entries
 */
export function readSnapshot(deviceId: string, values: readonly SnapshotValue[]): DesiredSnapshot {
  const prefix = desiredStateFilter(deviceId).slice(0, -1);
  const own = generationKey(deviceId);
  const entries = new Map<string, DesiredStateEntry>();
  const unreadable = new Map<string, string>();
  for (const { key, value } of values) {
    if (key === own) continue;
    const token = key.slice(prefix.length);
    try {
      entries.set(token, entryAt(token, value));
    } catch (error) {
      unreadable.set(token, bounded(errorText(error)));
    }
  }
  const found = entries.size + unreadable.size;
  if (found > DESIRED_ENTRIES_MAX) {
    throw new FleetError(`Cannot apply the desired state: it has ${found} entries, at most ${DESIRED_ENTRIES_MAX}`, {
      code: "E_DESIRED_TOO_MANY",
      failureClass: "policy",
    });
  }
  return { generation: generationIn(values.find(({ key }) => key === own)), entries, unreadable };
}

function generationIn(value: SnapshotValue | undefined): DesiredSnapshot["generation"] {
  if (value === undefined) return null;
  try {
    return desiredGeneration(parseJson(value.value, { maxBytes: DESIRED_STATE_MAX_BYTES }), "");
  } catch {
    // Treat an unreadable generation document as missing. The agent then removes no deployment.
    return null;
  }
}

/**
 * Decodes the labels, secrets and registry logins sent with a deployment. They are read even if its containers are
 * invalid, because the agent's status report must say which labels and secrets it received.
 */
const delivered = object({ values: optional(deviceValues), logins: optional(registryLogins) });

function readEntry(value: Uint8Array): DesiredStateEntry {
  const document = parseJson(value, { maxBytes: DESIRED_STATE_MAX_BYTES });
  const entry = desiredEntry(document, "");
  return { ...entry, ...accepts(delivered, document) && delivered(document, ""), workload: readWorkload(document) };
}

/** Decodes entries whose keys are unknown, and leaves out the unreadable ones. The result is keyed by deployment id. */
export function readEntries(values: readonly Uint8Array[]): Map<string, DesiredStateEntry> {
  const entries = new Map<string, DesiredStateEntry>();
  for (const value of values) {
    try {
      const entry = readEntry(value);
      entries.set(entry.deploymentId, entry);
    } catch (error) {
      if (!isFleetError(error)) throw error;
    }
  }
  return entries;
}

function entryAt(token: string, value: Uint8Array): DesiredStateEntry {
  const entry = readEntry(value);
  if (entry.deploymentId === token) return entry;
  throw new FleetError(`deploymentId: is ${entry.deploymentId}, the key says ${token}`, {
    code: "E_DECODE",
    failureClass: "policy",
    field: "deploymentId",
  });
}

function incompleteness(
  desiredState: DesiredState,
  { generation, entries, unreadable }: DesiredSnapshot,
): string | undefined {
  if (generation === null) return "the device's generation is missing or unreadable";
  const found = entries.size + unreadable.size;
  if (generation.entries !== found) {
    return `the generation counts ${generation.entries} entries, but there are ${found}`;
  }
  // A lower counter suggests that the bucket was restored from an old backup. Treat the snapshot as incomplete, so that
  // the agent does not remove deployments that are newer than the backup.
  if (generation.generation >= desiredState.generation) return undefined;
  return `the generation is ${generation.generation}, but was already ${desiredState.generation}`;
}

/**
 * Whether one of the entries runs containers under this deployment name. Names are unique in a fleet, so such an entry
 * supersedes any deployment of that name that has no entry, such as one from before a loss of data.
 */
export function claimsName(entries: DesiredState["entries"], name: string): boolean {
  return entries.values().some((entry) => entry.name === name && entry.workload.kind === "containers");
}

export function applySnapshot(desiredState: DesiredState, snapshot: DesiredSnapshot): DesiredChange {
  const incomplete = incompleteness(desiredState, snapshot);
  const entries = new Map(snapshot.entries);
  const removed: string[] = [];
  const kept: string[] = [];
  for (const [token, entry] of desiredState.entries) {
    if (entries.has(token)) continue;
    const mayBeWanted = incomplete !== undefined && !claimsName(snapshot.entries, entry.name);
    const stays = mayBeWanted || snapshot.unreadable.has(token);
    if (stays) entries.set(token, entry);
    (stays ? kept : removed).push(token);
  }
  const known = [...snapshot.entries].filter(([token]) => desiredState.entries.has(token));
  return {
    desiredState: {
      entries,
      unreadable: snapshot.unreadable,
      whole: incomplete === undefined,
      generation: incomplete === undefined
        ? snapshot.generation?.generation ?? desiredState.generation
        : desiredState.generation,
    },
    added: [...snapshot.entries.keys()].filter((token) => !desiredState.entries.has(token)),
    changed: known.filter(([token, entry]) => desiredState.entries.get(token)?.generation !== entry.generation)
      .map(([token]) => token),
    removed,
    kept,
    ...defined({ incomplete }),
  };
}

/**
 * The containers that a deployment asks for, or why the agent cannot use their spec. An unusable spec does not affect
 * other deployments. The agent reports the error, and leaves that deployment's existing containers alone.
 */
type DesiredWorkload =
  | { readonly kind: "containers"; readonly containers: readonly WorkloadContainer[] }
  | { readonly kind: "unusable"; readonly reason: DeploymentReason; readonly error: string };

/** Decodes a deployment's containers from its desired-state entry, whose common fields must already be validated. */
export function readWorkload(document: unknown): DesiredWorkload {
  const { next, podmanV0, schema } = document as { schema: number; podmanV0?: unknown; next?: unknown };
  if (schema > DESIRED_ENTRY_SCHEMA_NEWEST) {
    return unusableWorkload(
      "UnknownWorkload",
      `the entry has schema ${schema}, this agent supports up to ${DESIRED_ENTRY_SCHEMA_NEWEST}`,
    );
  }
  if (podmanV0 === undefined && next !== undefined) {
    return unusableWorkload("Waiting", "the entry only orders a download");
  }
  if (podmanV0 === undefined) {
    return unusableWorkload(
      "UnknownWorkload",
      "the entry has no podmanV0, the only workload type that this agent supports",
    );
  }
  try {
    const { podmanV0 } = desiredDeployment(document, "");
    const [problem] = volumeProblems(podmanV0, "podmanV0");
    if (problem !== undefined) throw problem;
    return { kind: "containers", containers: podmanV0.containers };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return unusableWorkload("InvalidWorkload", errorText(error));
  }
}

function unusableWorkload(reason: DeploymentReason, error: string): DesiredWorkload {
  return { kind: "unusable", reason, error: bounded(error) };
}
