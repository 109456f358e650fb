/**
 * Turns the history's records into one list of who did what across the fleet.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { ActionRecord } from "../../contracts/history/actions.ts";
import type { DeviceRecord } from "../../contracts/history/device_history.ts";
import type { ChangeAuthor, ChangeRecord } from "../../contracts/history/history_records.ts";
import type { ReadRecord } from "../../contracts/history/reads.ts";
import type { RestartRecord } from "../../contracts/history/restart.ts";
import type { TaskHistoryRecord } from "../../contracts/tasks/task_run.ts";
import { nearestName } from "../../lib/manifest/nearest_name.ts";
import { joined } from "../display/format.ts";
import type { Act } from "../ports/fleet_access.ts";
import { specChangeText, taskText } from "./actions.ts";
import { isDeletion } from "./changes.ts";
import { effectOf } from "./device_events.ts";
import { restartTargetText } from "./restarts.ts";

/**
 * The longest pause between two devices of one entry, in ms. The records do not say which command wrote them, and a
 * long command writes a batch every ten seconds.
 */
const SAME_ENTRY_MS = 30_000;

export function actOfAction({ schema: _schema, ...act }: ActionRecord): Act[] {
  return [act];
}

export function actOfRead({ at, author, deviceId, what }: ReadRecord): Act[] {
  return [{ at, author, kind: "device", name: deviceId, action: what === "logs" ? "LogsRead" : "UsageRead" }];
}

export function actOfRestart(record: RestartRecord): Act[] {
  const { at, author, deviceId: name, message, outcome, recreate } = record;
  const detail = joined([restartTargetText(record), message], ": ");
  return [{ at, author, kind: "device", name, action: recreate ? "Recreate" : "Restart", outcome, detail }];
}

export function actsOnDevices({ at, author, changes }: DeviceRecord): Act[] {
  return changes.flatMap(({ devices, events }) =>
    devices.flatMap((name) => events.map((event) => ({ at, author, kind: "device", name, ...event })))
  );
}

export function actOfChange(kind: "release" | "deployment", change: ChangeRecord<object>): Act[] {
  const { at, author, generation, name, previous, spec } = change;
  const action = isDeletion(change) ? "Deleted" : generation === 1 ? "Created" : "Changed";
  return [{ at, author, kind, name, action, detail: previous && spec && specChangeText(previous, spec) }];
}

/**
 * The creation of an ended task, from the operator's record. It is the only trace of a task from kubectl or from an
 * earlier release. A task that a schedule has started by itself is nobody's act.
 */
export function actOfTask({ createdAt: at, name, runId: uid, spec, startedBy }: TaskHistoryRecord): Act[] {
  if (startedBy?.startsWith("schedule ")) return [];
  const author = startedBy === undefined ? undefined : starterAsAuthor(startedBy);
  return [{ at, author, kind: "task", name, uid, action: "Created", detail: taskText(spec) }];
}

/** Splits a task's annotation, which is `NAME (login LOGIN)`, `login LOGIN` or `NAME`. */
function starterAsAuthor(startedBy: string): Partial<ChangeAuthor> {
  const [, name, login, onlyLogin] = /^(?:(.*) \(login (.*)\)|login (.*))$/.exec(startedBy) ?? [startedBy, startedBy];
  return defined({ name, login: login ?? onlyLogin });
}

/** Which acts to list. */
export interface ActFilter {
  /** A person's or a program's name, or a NATS login, in any case. */
  readonly by?: string | undefined;
  readonly device?: string | undefined;
  /** One thing, as `KIND/NAME`. */
  readonly target?: string | undefined;
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
}

/** The names by which each filter finds an act. */
const NAMES_OF = {
  by: ({ author }: Act) => [author?.name, author?.login],
  device: ({ device, kind, name }: Act) => [kind === "device" ? name : device],
  target: ({ kind, name }: Act) => [`${kind}/${name}`],
};
const NAME_FILTERS = ["by", "device", "target"] as const;

function selectActs(acts: readonly Act[], filter: ActFilter): Act[] {
  const { sinceMs = -Infinity, untilMs = Infinity } = filter;
  return acts.filter((act) => {
    const atMs = Date.parse(act.at);
    return sinceMs <= atMs && atMs <= untilMs && NAME_FILTERS.every((key) => hasName(act, key, filter[key]));
  });
}

function hasName(act: Act, key: keyof typeof NAMES_OF, wanted: string | undefined): boolean {
  return wanted === undefined || NAMES_OF[key](act).some((name) => name?.toLowerCase() === wanted.toLowerCase());
}

/** A name in a filter that no act has. */
export interface AbsentName {
  readonly name: string;
  /** Names that acts do have, and that the user may have meant. */
  readonly similar: readonly string[];
}

/** Finds the names in a filter that no act of the filter's time has. */
export function absentNames(acts: readonly Act[], filter: ActFilter): AbsentName[] {
  const inTime = selectActs(acts, { sinceMs: filter.sinceMs, untilMs: filter.untilMs });
  return NAME_FILTERS.flatMap((key) => {
    const name = filter[key];
    if (name === undefined || inTime.some((act) => hasName(act, key, name))) return [];
    const known = [...new Set(inTime.flatMap(NAMES_OF[key]))].filter((one) => one !== undefined).sort();
    const longer = known.filter((one) => one.toLowerCase().includes(name.toLowerCase()));
    return [{ name, similar: longer.length > 0 ? longer : [nearestName(name, known) ?? []].flat() }];
  });
}

/** One line of the history: one action of one author, on one thing or on many devices. */
export interface TimelineEntry extends Pick<Act, "action" | "at" | "author" | "kind" | "outcome"> {
  /** Oldest first. The entry has the time of the first. */
  readonly targets: Pick<Act, "at" | "detail" | "name">[];
}

/**
 * Selects acts, and joins the equal ones that one author has done to many devices at once.
 *
 * @param acts Of two with the same time, the earlier comes first
 * @returns the entries, newest first
 */
export function timelineOf(acts: readonly Act[], filter: ActFilter): TimelineEntry[] {
  const selected = selectActs(acts, filter).map((act) => ({ act, atMs: Date.parse(act.at) }))
    .sort((a, b) => a.atMs - b.atMs);
  const entries: TimelineEntry[] = [];
  const latestAlike = new Map<string, { readonly index: number; readonly atMs: number }>();
  const latestOfDevice = new Map<string, number>();
  for (const { act: { action, at, author, detail, kind, label, name, outcome }, atMs } of selected) {
    let index = entries.length;
    if (kind === "device") {
      const key = JSON.stringify([author, action, outcome, effectOf({ action, detail, label })]);
      const alike = latestAlike.get(key);
      // A device joins no entry before its own latest one, so that its acts stay in order.
      const canJoin = alike && atMs - alike.atMs <= SAME_ENTRY_MS && alike.index > (latestOfDevice.get(name) ?? -1);
      if (canJoin) index = alike.index;
      latestAlike.set(key, { index, atMs });
      latestOfDevice.set(name, index);
    }
    (entries[index] ??= { at, author, kind, action, outcome, targets: [] }).targets.push({ name, at, detail });
  }
  return entries.reverse();
}
