/**
 * Stores workloads (the container specs of deployments) for the history. Each is stored once, and history records refer
 * to it by digest.
 *
 * The bucket drops its oldest data first. So after writing a record, callers must rewrite the workloads that it refers
 * to. That makes them newer than the record, and they cannot expire before it.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import type { DeploymentChangeRecord, RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import {
  type SpecReference,
  type StoredDeploymentChange,
  workloadKey,
} from "../../contracts/history/history_workloads.ts";
import { type PodmanV0, podmanV0 } from "../../contracts/containers/podman_workload.ts";
import { forEachConcurrently } from "../../lib/async.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { type ChangeOutline, decodeEntry, reportedValue } from "../ports/fleet_access.ts";

/** The maximum number of workloads that are read in parallel to save round trips. Together they take at most 2 MiB. */
const READ_CONCURRENCY = 16;

/**
 * Stores a deployment's container specs under their digest. No metadata is added, because the specs alone can reach the
 * bucket's size limit for one value.
 */
export async function storeWorkload(history: KvBucket, workload: PodmanV0): Promise<void> {
  await history.put(workloadKey(workloadVersion(workload)), new TextEncoder().encode(JSON.stringify(workload)));
}

/** Reads workloads by digest. A workload that is missing, or does not match its digest, is left out. */
export async function readWorkloads(history: KvBucket, digests: readonly string[]): Promise<Map<string, PodmanV0>> {
  const distinct = [...new Set(digests)].filter((digest) => /^[0-9a-f]+$/.test(digest));
  const found = new Map<string, PodmanV0>();
  const read = async (digest: string) => {
    const entry = await history.get(workloadKey(digest));
    const workload = reportedValue(decodeEntry(entry, podmanV0, documentMaxBytes(BUCKETS.taskHistory)));
    if (workload !== undefined && workloadVersion(workload) === digest) found.set(digest, workload);
  };
  await forEachConcurrently(distinct, READ_CONCURRENCY, read);
  return found;
}

/** Reads workloads by digest, as {@link readWorkloads} does. */
export type ReadWorkloads = (digests: readonly string[]) => Promise<ReadonlyMap<string, PodmanV0>>;

/**
 * Wraps `read` so that it downloads no workload that an earlier result still holds. A digest's workload never changes,
 * so a history's rollouts and changes can share one download, and so can the refreshes of a page.
 */
export function sharingWorkloads(read: ReadWorkloads): ReadWorkloads {
  const held = new Map<string, WeakRef<PodmanV0>>();
  return async (digests) => {
    const found = new Map<string, PodmanV0>();
    for (const digest of digests) {
      const workload = held.get(digest)?.deref();
      if (workload !== undefined) found.set(digest, workload);
    }
    for (const [digest, workload] of await read(digests.filter((digest) => !found.has(digest)))) {
      found.set(digest, workload);
      held.set(digest, new WeakRef(workload));
    }
    return found;
  };
}

/**
 * Strips the container specs from a rollout record before it is stored. They can be looked up by the record's
 * `version`.
 */
export function withoutWorkload({ podmanV0: _workload, ...record }: RolloutHistoryRecord): RolloutHistoryRecord {
  return record;
}

export async function rolloutsWithWorkloads(
  read: ReadWorkloads,
  records: readonly RolloutHistoryRecord[],
): Promise<RolloutHistoryRecord[]> {
  const workloads = await read(records.flatMap((record) => record.podmanV0 ? [] : [record.version]));
  return records.map((record) => defined({ ...record, podmanV0: record.podmanV0 ?? workloads.get(record.version) }));
}

export function specReference({ podmanV0, ...settings }: FleetDeploymentSpec): SpecReference {
  return { ...settings, workload: workloadVersion(podmanV0) };
}

export function outlineOf({ previousRef, specRef, ...record }: StoredDeploymentChange): ChangeOutline {
  return defined({ ...record, previous: record.previous ?? previousRef, spec: record.spec ?? specRef });
}

/**
 * Expands change records into full specs. The records refer to workloads by digest, and this function loads those
 * workloads. If the new spec's workload is missing, the record keeps its `tooLarge` flag, which says that the spec was
 * left out. The change is then shown without details.
 */
export async function changesWithWorkloads(
  read: ReadWorkloads,
  records: readonly StoredDeploymentChange[],
): Promise<DeploymentChangeRecord[]> {
  const references = records.flatMap(({ previousRef, specRef }) => [previousRef, specRef]);
  const workloads = await read(references.flatMap((reference) => reference?.workload ?? []));
  const specOf = (reference: SpecReference | undefined): FleetDeploymentSpec | undefined => {
    if (reference === undefined) return undefined;
    const { allowedGroups, targetSelector, workload, ...settings } = reference;
    const podmanV0 = workloads.get(workload);
    return podmanV0 && { allowedGroups, targetSelector, podmanV0, ...settings };
  };
  return records.map(({ previousRef, specRef, tooLarge, ...record }) => {
    const previous = record.previous ?? specOf(previousRef);
    const spec = record.spec ?? specOf(specRef);
    return defined({ ...record, previous, spec, tooLarge: spec === undefined ? tooLarge : undefined });
  });
}
