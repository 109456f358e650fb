/**
 * The records in `task-history` of what people have done to devices. Viewers can read them, so they contain neither a
 * command's arguments nor a request's token.
 *
 * One record covers many devices, so that a change of the whole fleet stores little more than the devices' ids. The
 * records are sharded by device id, so that the reader of one device's history skips most of them.
 *
 * @module
 */
import { type Decoded, integer, list, object, oneOfOr, optional } from "../core/codec.ts";
import { sha256Hex } from "../core/digest.ts";
import { detail, deviceId, instant, reason } from "../core/formats.ts";
import { changeAuthor } from "./history_records.ts";

/** The number of shards. Changing it would hide the stored records from their readers. */
const SHARDS = 64;
/** Maximum number of devices in one record. */
export const DEVICE_RECORD_DEVICES_MAX = 1_000;
/** Maximum number of events of one write: enough to replace every label and every field of the spec. */
const EVENTS_MAX = 256;

const deviceEvent = object({
  /** What was done, such as `Labeled` or `Exec`. Readers also show actions that they do not know. */
  action: reason,
  /** The label's key, for `Labeled` and `Unlabeled`. */
  label: optional(detail),
  /** The particulars for people, such as `site=hall (was lab)`. */
  detail: optional(detail),
  /**
   * How an export, an import or an undo of volumes has ended. The record is written before the transfer, and stays
   * `Unknown` unless `fleetctl` learns more. After `Refused`, `Failed` and `Interrupted`, no volume has changed and no
   * file was written.
   */
  outcome: optional(oneOfOr(["Unknown", "Done", "Refused", "Failed", "Interrupted"], "Unknown")),
});
/** One thing that a person has done to a device. */
export type DeviceEvent = Decoded<typeof deviceEvent>;

export const deviceRecord = object({
  schema: integer(1),
  at: instant,
  author: changeAuthor,
  changes: list(
    object({ devices: list(deviceId, DEVICE_RECORD_DEVICES_MAX), events: list(deviceEvent, EVENTS_MAX) }),
    DEVICE_RECORD_DEVICES_MAX,
  ),
});
/** What one command has done to the devices of one shard. */
export type DeviceRecord = Decoded<typeof deviceRecord>;

function shardPrefix(deviceId: string): string {
  return `device.${parseInt(sha256Hex(deviceId).slice(0, 2), 16) % SHARDS}`;
}

/**
 * The key of a record with these events, without its random last token. Changes of labels alone have keys of their own,
 * so that the operator can drop them first.
 */
export function deviceRecordPrefix(deviceId: string, events: readonly DeviceEvent[]): string {
  const topic = events.every(({ label }) => label !== undefined) ? "labels" : "other";
  return `${shardPrefix(deviceId)}.${topic}`;
}

/** Key filter for the records that may mention a device. */
export function deviceRecordFilter(deviceId: string): string {
  return `${shardPrefix(deviceId)}.>`;
}
