/**
 * The history stores each workload once, under its digest, and its records refer to that.
 *
 * A writer stores a record first, and then stores its workloads again. Entries expire and are dropped oldest first, so
 * a workload outlives every record that names it.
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
import { decodeEntry, reportedValue } from "../ports/fleet_access.ts";

/** The maximum number of workloads that are read in parallel to save round trips. Together they take at most 2 MiB. */
const READ_CONCURRENCY = 16;

/**
 * Stores a workload under its digest. The value is the bare workload, because the largest one leaves no room for
 * anything else.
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

/** A rollout's record as it is stored. Its `version` names the workload. */
export function withoutWorkload({ podmanV0: _workload, ...record }: RolloutHistoryRecord): RolloutHistoryRecord {
  return record;
}

export async function rolloutsWithWorkloads(
  history: KvBucket,
  records: readonly RolloutHistoryRecord[],
): Promise<RolloutHistoryRecord[]> {
  const workloads = await readWorkloads(history, records.flatMap((record) => record.podmanV0 ? [] : [record.version]));
  return records.map((record) => defined({ ...record, podmanV0: record.podmanV0 ?? workloads.get(record.version) }));
}

export function specReference({ podmanV0, ...settings }: FleetDeploymentSpec): SpecReference {
  return { ...settings, workload: workloadVersion(podmanV0) };
}

/**
 * Restores the full specs of stored changes by reading their workloads. A change whose workload is missing keeps
 * `tooLarge`, and is shown without its details.
 */
export async function changesWithWorkloads(
  history: KvBucket,
  records: readonly StoredDeploymentChange[],
): Promise<DeploymentChangeRecord[]> {
  const references = records.flatMap(({ previousRef, specRef }) => [previousRef, specRef]);
  const workloads = await readWorkloads(history, references.flatMap((reference) => reference?.workload ?? []));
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
