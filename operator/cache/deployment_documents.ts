/**
 * Decodes the documents in the `desired-state` and `deployment-status` buckets, and reduces them to the fields that the
 * operator caches.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, decodeError } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { deploymentStatus, desiredEntry, desiredGeneration } from "../../contracts/deployments/fleet_deployment.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { type Report, reportOf } from "../../fleet/deployments/reports.ts";
import type { EntryFacts, GenerationFacts } from "../../fleet/deployments/desired_plan.ts";
import { readEntryContent } from "../../fleet/deployments/entries.ts";
import { bootNumber } from "../../fleet/devices/shared_id.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import { type Interner, tryDecode } from "../runtime/documents.ts";

const DESIRED_MAX_BYTES = documentMaxBytes(BUCKETS.desiredState);

/**
 * A device's error message is cut to this many characters before it is cached, so that a fleet-wide failure cannot
 * exhaust the operator's memory.
 */
export const DEPLOYMENT_ERROR_KEPT_MAX_CHARS = 256;

/** A cached entry of a device's desired state. */
export interface CachedEntry extends EntryFacts {
  readonly receivedAtMs: number;
  /** What the device is told to run. Absent if that cannot be decoded. */
  readonly content?: EntryContent;
}

/** A device's report on a deployment. */
export interface CachedReport extends Report {
  readonly revision: number;
  /** The deployment's name, if the device knows it. */
  readonly name?: string;
  /** Identifies the boot of the device during which the agent wrote the report; see {@link bootNumber}. */
  readonly boot?: number;
}

/** The result of decoding a document. If decoding fails, `cached` is a placeholder and `problem` says why. */
interface ReadDocument<T> {
  readonly cached: T;
  readonly problem?: string;
}

/** Decodes a deployment in a device's desired state. Most devices get identical bytes, which are decoded once. */
export function readEntry(entry: BusEntry, token: string, interner: Interner): ReadDocument<CachedEntry> {
  const sha256 = sha256Hex(entry.value);
  const decode = () => {
    const { deploymentId, name } = decodeBytes(desiredEntry, entry.value, DESIRED_MAX_BYTES);
    if (deploymentId !== token) throw decodeError("deploymentId", "is not the one of the key");
    const content = readEntryContent(
      entry.value,
      (version, own) => interner.internByKey(`workload ${version}`, () => own),
    );
    return { name, content };
  };
  const shared = interner.internByKey(`${token} ${sha256}`, () => tryDecode(decode));
  const { name = null, content } = shared.value ?? {};
  const cached = defined({ name, content, revision: entry.revision, receivedAtMs: entry.receivedAtMs });
  return defined({ cached, problem: shared.problem });
}

/** Decodes a device's generation document, which holds a rising number and the count of the device's deployments. */
export function readGeneration({ revision, value: bytes }: BusEntry): ReadDocument<GenerationFacts> {
  const { value, problem } = tryDecode(() => decodeBytes(desiredGeneration, bytes, DESIRED_MAX_BYTES));
  if (problem !== undefined) return { cached: { revision, value: null }, problem };
  return { cached: { revision, value: { generation: value.generation, entries: value.entries } } };
}

/** Reads a device's report on a deployment. A malformed report counts as pending. */
export function readReport(entry: BusEntry, id: string, uid: string, interner: Interner): ReadDocument<CachedReport> {
  const { receivedAtMs, revision } = entry;
  const { value, problem } = tryDecode(() => {
    const status = decodeBytes(deploymentStatus, entry.value, documentMaxBytes(BUCKETS.deploymentStatus));
    if (status.deviceId !== id) throw decodeError("deviceId", "is not the device of the key");
    if (status.deploymentId !== uid) throw decodeError("deploymentId", "is not the one of the key");
    return status;
  });
  if (problem !== undefined) return { cached: { revision, receivedAtMs, phase: "pending" }, problem };
  const { name, phase } = value;
  const failure = phase === "failed" ? value.error ?? value.reason : undefined;
  const error = failure && interner.text(bounded(failure, DEPLOYMENT_ERROR_KEPT_MAX_CHARS));
  const downloadError = value.download?.error && bounded(value.download.error, DEPLOYMENT_ERROR_KEPT_MAX_CHARS);
  const download = value.download && interner.json(defined({ ...value.download, error: downloadError }));
  const reason = value.reason && interner.text(value.reason);
  return {
    cached: defined({
      ...reportOf(value, receivedAtMs),
      revision,
      boot: value.bootId === undefined ? undefined : bootNumber(value.bootId),
      name: name && interner.text(name),
      version: value.version && interner.text(value.version),
      values: value.values && interner.text(value.values),
      reason,
      error,
      download,
    }),
  };
}
