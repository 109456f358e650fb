/**
 * Decodes each device's NATS documents for the cache, and keeps only the fields that `fleet-operator` needs.
 *
 * @module
 */
import { agentUpgradeAttempt, agentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { type BucketName, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, decodeError, type Decoder } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { deviceInfo, heartbeat } from "../../contracts/devices/device.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { InfoReport, UpgradeStatusReport } from "../../fleet/devices/device_plan.ts";
import { type Beat, bootNumber } from "../../fleet/devices/shared_id.ts";
import { bootMark, heartbeatFacts, type HeartbeatReport, processNumber } from "../../fleet/devices/vitals.ts";
import type { IntentFacts } from "../../fleet/releases/attempt.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import { type Interner, tryDecode } from "../runtime/documents.ts";

/** What is cached from each per-device bucket. */
interface DocumentOf {
  readonly [BUCKETS.deviceInfo]: InfoReport;
  readonly [BUCKETS.deviceHeartbeat]: Omit<HeartbeatReport, "receivedAtMs">;
  readonly [BUCKETS.upgradeIntent]: NonNullable<IntentFacts["attempt"]>;
  readonly [BUCKETS.upgradeStatus]: UpgradeStatusReport;
}
/** A bucket with one document per device. */
export type DeviceBucket = keyof DocumentOf;
/** The per-device buckets, in the order in which they are loaded at startup. */
export const DEVICE_BUCKETS: readonly DeviceBucket[] = [
  BUCKETS.deviceInfo,
  BUCKETS.deviceHeartbeat,
  BUCKETS.upgradeIntent,
  BUCKETS.upgradeStatus,
];

/** A cached document. */
export interface CachedDocument<B extends DeviceBucket = DeviceBucket> {
  readonly revision: number;
  /** When the NATS server received the document. */
  readonly receivedAtMs: number;
  /** The decoded document, or null if it cannot be read. */
  readonly value: DocumentOf[B] | null;
  /** Why the document cannot be read. */
  readonly problem?: string;
  /** A heartbeat's sequence number, and a hash of the device's boot ID. Absent for other documents. */
  readonly beat?: Beat;
}

type Read<B extends DeviceBucket> = Pick<CachedDocument<B>, "beat"> & { readonly value: DocumentOf[B] };
type Reader<B extends DeviceBucket> = (entry: BusEntry, deviceId: string, interner: Interner) => Read<B>;

/** Decodes a document for the cache. If it is malformed, the result has a null `value`, and `problem` says why. */
export function decodeDeviceDocument<B extends DeviceBucket>(
  bucket: B,
  entry: BusEntry,
  interner: Interner,
): CachedDocument<B> {
  const { revision, receivedAtMs, key } = entry;
  const read: Reader<B> = READERS[bucket];
  const { value, problem } = tryDecode(() => read(entry, key, interner));
  return problem === undefined
    ? { revision, receivedAtMs, ...value }
    : { revision, receivedAtMs, value: null, problem };
}

/** Whether a new heartbeat changes anything that the device's status shows. */
export function affectsStatus(device: Device | null, before: CachedDocument | null, after: CachedDocument): boolean {
  if (device === null) return false;
  if (device.status?.liveness !== "Online" || before === null) return true;
  return before.problem !== after.problem || !sameJson(before.value, after.value);
}

/**
 * Returns `after`, a device's new description of itself. If only its inventory (such as its IP address) has changed,
 * the result keeps the timestamp of `before`.
 *
 * Rollouts read that timestamp as the time at which the agent started. A new IP address must not look like a restart.
 */
export function carryOverInfoTime(before: InfoReport, after: InfoReport): InfoReport {
  const { inventory, receivedAtMs } = before;
  if (sameJson(inventory, after.inventory) || receivedAtMs > after.receivedAtMs) return after;
  return sameJson(before, defined({ ...after, inventory, receivedAtMs })) ? { ...after, receivedAtMs } : after;
}

function decode<T extends { readonly deviceId: string }>(
  bucket: BucketName,
  decoder: Decoder<T>,
  entry: BusEntry,
  deviceId: string,
): T {
  const document = decodeBytes(decoder, entry.value, documentMaxBytes(bucket));
  if (document.deviceId !== deviceId) throw decodeError("deviceId", "is not the device of the key");
  return document;
}

const READERS: { readonly [B in DeviceBucket]: Reader<B> } = {
  [BUCKETS.deviceInfo]: (entry, id, interner) => {
    const info = decode(BUCKETS.deviceInfo, deviceInfo, entry, id);
    const value = defined({
      agentVersion: interner.text(info.agentVersion),
      releaseNumber: info.releaseNumber,
      arch: info.arch,
      form: info.form,
      os: interner.json(info.os),
      inventory: info.inventory,
      updater: info.updater && interner.json(info.updater),
      support: info.support && interner.json(info.support),
      workloads: info.workloads && interner.json(info.workloads),
      step: info.step,
      binarySha256: info.binarySha256 && interner.text(info.binarySha256),
      blocked: info.blocked,
      hold: info.hold,
      metered: info.metered,
      process: processNumber(info),
      boot: bootMark(info),
      receivedAtMs: entry.receivedAtMs,
    });
    return { value };
  },
  [BUCKETS.deviceHeartbeat]: (entry, id) => {
    const beat = decode(BUCKETS.deviceHeartbeat, heartbeat, entry, id);
    return { value: heartbeatFacts(beat), beat: { boot: bootNumber(beat.bootId), sequence: beat.sequence } };
  },
  [BUCKETS.upgradeIntent]: (entry, id, interner) => {
    const attempt = decode(BUCKETS.upgradeIntent, agentUpgradeAttempt, entry, id);
    const value = defined({
      attemptId: attempt.attemptId,
      targetVersion: interner.text(attempt.targetVersion),
      artifactSha256: interner.text(attempt.artifact.sha256),
      releaseIdentity: attempt.releaseIdentity && interner.text(attempt.releaseIdentity),
      releaseRevision: attempt.releaseRevision,
    });
    return { value };
  },
  [BUCKETS.upgradeStatus]: (entry, id, interner) => {
    const status = decode(BUCKETS.upgradeStatus, agentUpgradeStatus, entry, id);
    const value = defined({
      attemptId: status.attemptId,
      rejectedRevision: status.rejectedRevision,
      targetVersion: status.targetVersion && interner.text(status.targetVersion),
      artifactSha256: status.artifactSha256 && interner.text(status.artifactSha256),
      releaseIdentity: status.releaseIdentity && interner.text(status.releaseIdentity),
      phase: status.phase,
      reason: status.reason && interner.text(status.reason),
      failureClass: status.failureClass,
      error: status.error,
      downloadedBytes: status.downloadedBytes,
      startedAtMs: Date.parse(status.startedAt),
      rolledBack: status.transitions.some(({ phase }) => phase === "rolling-back"),
      receivedAtMs: entry.receivedAtMs,
    });
    return { value };
  },
};
