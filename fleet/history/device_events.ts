/**
 * A device's history: which events a change amounts to, how they are packed into records, and how they are shown.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  DEVICE_RECORD_DEVICES_MAX,
  type DeviceEvent,
  type DeviceRecord,
  deviceRecordPrefix,
} from "../../contracts/history/device_history.ts";
import { HISTORY_SCHEMA } from "../../contracts/history/history_records.ts";
import { type Device, DEVICE_ID_LABEL, type DeviceSpec } from "../../contracts/membership/device_resource.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { type Block, section, tableBlock, unlistedBlock } from "../display/blocks.ts";
import { instantWithAge, joined, withDetail } from "../display/format.ts";
import type { Act, DeviceChange, DeviceHistoryEntry, DeviceHistoryStamp } from "../ports/fleet_access.ts";
import { sameJson } from "../resources/same_json.ts";
import { fitsHistory } from "./changes.ts";
import { authorText, LISTED_MAX } from "./restarts.ts";

/** The actions of `fleetctl exec`, `port-forward` and `volume export`, which people and scripts repeat often. */
const SESSION_ACTIONS = ["Exec", "PortForward", "VolumeExport"];

/** The parts of a device that people change. */
export type DeviceSettings = Pick<Device, "metadata" | "spec">;

function event(action: string, detail?: string, label?: string): DeviceEvent {
  return defined({ action, label, detail: detail && bounded(detail) });
}

/** Lists what differs between two versions of a device. Null stands for a device that does not exist. */
export function deviceEvents(before: DeviceSettings | null, after: DeviceSettings | null): DeviceEvent[] {
  if (after === null) return [event("Deleted")];
  return [
    ...before === null ? [event("Created")] : [],
    ...specEvents(before?.spec ?? { groups: [] }, after.spec),
    ...retirementEvents(before?.spec.retired, after.spec.retired),
    ...labelEvents(labelsOf(before), labelsOf(after)),
  ];
}

function labelsOf(device: DeviceSettings | null): Map<string, string> {
  return new Map(Object.entries(device?.metadata.labels ?? {}).filter(([label]) => label !== DEVICE_ID_LABEL));
}

function* labelEvents(before: Map<string, string>, after: Map<string, string>): Iterable<DeviceEvent> {
  for (const [label, value] of after) {
    const previous = before.get(label);
    if (previous === value) continue;
    yield event("Labeled", withDetail(`${label}=${value}`, previous ? `was ${previous}` : undefined), label);
  }
  for (const [label, value] of before) {
    if (!after.has(label)) yield event("Unlabeled", `${label}=${value}`, label);
  }
}

/** What an event has done to its device. It leaves out a label's earlier value, which differs within one command. */
export function effectOf({ action, detail, label }: Pick<Act, "action" | "detail" | "label">): string | undefined {
  if (label === undefined) return detail;
  return action === "Labeled" ? detail?.split(" ")[0] : label;
}

function* specEvents(before: DeviceSpec, after: DeviceSpec): Iterable<DeviceEvent> {
  const added = after.groups.filter((group) => !before.groups.includes(group));
  const removed = before.groups.filter((group) => !after.groups.includes(group));
  if (added.length > 0) yield event("GroupsAdded", joined(added));
  if (removed.length > 0) yield event("GroupsRemoved", joined(removed));
  if (!sameJson(before.hold, after.hold)) {
    yield after.hold ? event("Held", `until ${after.hold.until}: ${after.hold.reason}`) : event("HoldEnded");
  }
  if (Boolean(before.metered) !== Boolean(after.metered)) yield event(after.metered ? "Metered" : "Unmetered");
  if (after.confirmedAt !== undefined && after.confirmedAt !== before.confirmedAt) yield event("Confirmed");
}

function* retirementEvents(before: DeviceSpec["retired"], after: DeviceSpec["retired"]): Iterable<DeviceEvent> {
  const why = (retired: NonNullable<typeof after>) =>
    joined([retired.reason, retired.replacedBy && `replaced by ${retired.replacedBy}`], "; ");
  if (after && (!before || why(before) !== why(after))) yield event("Retired", why(after));
  if (before?.revokedAt !== after?.revokedAt) yield event(after?.revokedAt ? "Revoked" : "Unrevoked");
  if (before && !after) yield event("Reinstated");
}

/** Packs changes into records that fit the bucket. Devices with the same events share one copy of them. */
function packRecords(stamp: DeviceHistoryStamp, all: readonly DeviceChange[]): DeviceRecord[] {
  const alike = Map.groupBy(all, ({ events }) => JSON.stringify(events));
  const changes = Array.from(alike.values(), (same) => ({
    devices: same.map(({ deviceId }) => deviceId),
    events: same[0]?.events ?? [],
  }));
  const record = { schema: HISTORY_SCHEMA, ...stamp, changes };
  if (all.length === 1 || (all.length <= DEVICE_RECORD_DEVICES_MAX && fitsHistory(record))) return [record];
  const half = Math.ceil(all.length / 2);
  return [...packRecords(stamp, all.slice(0, half)), ...packRecords(stamp, all.slice(half))];
}

/** Writes the changes that one command has made to the history. */
export async function storeDeviceChanges(
  history: Pick<KvBucket, "put">,
  stamp: DeviceHistoryStamp,
  changes: readonly DeviceChange[],
): Promise<void> {
  const shards = Map.groupBy(changes, ({ deviceId, events }) => deviceRecordPrefix(deviceId, events));
  await Promise.all(Array.from(shards, async ([prefix, ofShard]) => {
    for (const record of packRecords(stamp, ofShard)) await put(history, `${prefix}.${crypto.randomUUID()}`, record);
  }));
}

/** Writes one event to the history. It replaces the event that was written with the same `id`. */
export async function storeDeviceEvent(
  history: Pick<KvBucket, "put">,
  stamp: DeviceHistoryStamp,
  { deviceId, event, id }: { readonly deviceId: string; readonly event: DeviceEvent; readonly id: string },
): Promise<void> {
  const record = { schema: HISTORY_SCHEMA, ...stamp, changes: [{ devices: [deviceId], events: [event] }] };
  await put(history, `${deviceRecordPrefix(deviceId, [event])}.${id}`, record);
}

async function put(history: Pick<KvBucket, "put">, key: string, record: DeviceRecord): Promise<void> {
  await history.put(key, new TextEncoder().encode(JSON.stringify(record)));
}

/**
 * Picks one device's entries out of its shard, newest first.
 *
 * @param records In the order in which they were written
 */
export function entriesOf(deviceId: string, records: readonly DeviceRecord[]): DeviceHistoryEntry[] {
  const entries = records.flatMap(({ at, author, changes }) => {
    const events = changes.flatMap(({ devices, events }) => devices.includes(deviceId) ? events : []);
    return events.map((one) => ({ at, author, ...one }));
  });
  return entries.reverse().sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
}

/** Entries that take one row of the shown history, newest first. */
type HistoryRow = [DeviceHistoryEntry, ...DeviceHistoryEntry[]];

/**
 * Gives one row to each person's repeated commands, one to their forwarded ports and one to their identical exports,
 * which would otherwise push all changes out of sight. No row reaches across a change, so the rows still show who was
 * there before and after it.
 */
function historyRows(entries: readonly DeviceHistoryEntry[]): HistoryRow[] {
  const rows: HistoryRow[] = [];
  const open = new Map<string, HistoryRow>();
  for (const entry of entries) {
    if (!SESSION_ACTIONS.includes(entry.action)) open.clear();
    // A transfer's detail is part of its result: it names the containers that were killed.
    const result = entry.outcome && [entry.outcome, entry.detail];
    const key = JSON.stringify([entry.action, authorText(entry.author), result]);
    const row = open.get(key);
    if (row !== undefined) {
      row.push(entry);
      continue;
    }
    const first: HistoryRow = [entry];
    open.set(key, first);
    rows.push(first);
  }
  return rows;
}

function actionText({ action, outcome }: DeviceEvent): string {
  return withDetail(action, outcome === "Unknown" ? "outcome unknown" : outcome?.toLowerCase());
}

function rowDetail(row: HistoryRow): string | undefined {
  const details = joined([...new Set(row.map(({ detail }) => detail))]);
  return row.length === 1 ? details : joined([details, `${row.length} times since ${row.at(-1)?.at}`], "; ");
}

/**
 * Builds the section of a device's description that says who did what.
 *
 * @param entries Newest first
 */
export function deviceHistorySection(entries: readonly DeviceHistoryEntry[], nowMs: number): Block {
  const rows = historyRows(entries);
  const table = tableBlock(rows.slice(0, LISTED_MAX), [
    { title: "AT", cell: ([{ at }]) => instantWithAge(at, nowMs) },
    { title: "BY", cuttable: true, cell: ([{ author }]) => authorText(author) },
    { title: "ACTION", cell: ([entry]) => actionText(entry) },
    { title: "DETAIL", cuttable: true, cell: rowDetail },
  ]);
  return section("History", table, unlistedBlock(rows, LISTED_MAX));
}
