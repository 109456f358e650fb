/**
 * A device's most recent offline periods. They show whether the device is online during a change window, and at
 * which hours it is usually switched off.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { ABSENCES_MAX, type DeviceStatus, EARLIER_ABSENCES_MAX } from "../../contracts/membership/device_resource.ts";
import type { Opening } from "../../lib/window_times.ts";

/**
 * An absence of at least this many ms counts as long. Shorter ones have their own list, so that reboots do not push
 * nightly shutdowns out of the record.
 */
const LONG_ABSENCE_MS = 30 * 60_000;

/** Two short absences count as one reboot loop if the device was online for at most this many ms between them. */
const LOOP_UPTIME_MAX_MS = 3_600_000;

const DAY_MS = 86_400_000;
/**
 * For how many days an absence stays relevant. Five weeks are enough to remember two of a shop's normal weekends after
 * it has been closed for three weeks.
 */
const MEMORY_DAYS = 35;
/**
 * The two routines in which a device can be switched off: daily and weekly. `withinDays` is how far to look back for
 * matching offline periods, and `latest` is how many of the newest to use. The daily routine looks back only a week, so
 * that two outages in a month do not look like a routine.
 */
const HABITS = [{ periodDays: 1, latest: 3, withinDays: 7 }, { periodDays: 7, latest: 2, withinDays: MEMORY_DAYS }];
/** The minimum number of similar offline periods that count as a pattern. One alone may be an outage or a holiday. */
const HABIT_ABSENCES_MIN = 2;
/**
 * How far a device's on and off times can shift and still count as usual, in ms. It allows half an hour for staff who
 * are early or late, plus an hour for daylight saving time.
 */
export const USUAL_HOURS_SLACK_MS = 90 * 60_000;

type Absence = NonNullable<DeviceStatus["absences"]>[number];

/**
 * Predicts the time by which a routinely switched-off device, such as one in a shop at night, should be back. After
 * that time, it counts as unexpectedly offline.
 *
 * There are two estimates, and the later one wins. The daily estimate looks at the last three absences that began at
 * about this hour. The weekly estimate looks at the last two that also began on this weekday. Each takes the earliest
 * hour at which the device reconnected. The result includes a margin, {@link USUAL_HOURS_SLACK_MS}.
 *
 * @returns undefined if the device is online, or has gone offline at an unusual time
 */
export function usuallyBackByMs(status: DeviceStatus | undefined): number | undefined {
  if (status?.absences === undefined || status.liveness === "Online") return undefined;
  const returns = [...returnsByDaysAgo(status)];
  const usualReturnsMs = HABITS.flatMap(({ latest, periodDays, withinDays }) => {
    const matching = returns.filter(([daysAgo]) => daysAgo % periodDays === 0 && daysAgo <= withinDays).slice(-latest);
    return matching.length < HABIT_ABSENCES_MIN ? [] : Math.min(...matching.map(([, atMs]) => atMs));
  });
  return usualReturnsMs.length === 0 ? undefined : Math.max(...usualReturnsMs) + USUAL_HOURS_SLACK_MS;
}

/**
 * Predicts when an offline device will return, once for each earlier day on which it went offline at about the same
 * hour. The keys say how many days ago that was, oldest first. If a day has two such absences, such as an outage just
 * before the nightly shutdown, the later one is used.
 */
function returnsByDaysAgo(status: DeviceStatus): Map<number, number> {
  const offSinceMs = Date.parse(status.livenessSince);
  const returns = new Map<number, number>();
  for (const { from, until } of longAbsencesOf(status)) {
    const agoMs = offSinceMs - Date.parse(from);
    const daysAgo = Math.round(agoMs / DAY_MS);
    const isSameHour = Math.abs(agoMs - daysAgo * DAY_MS) <= USUAL_HOURS_SLACK_MS;
    if (isSameHour && daysAgo >= 1) returns.set(daysAgo, Date.parse(until) + daysAgo * DAY_MS);
  }
  return returns;
}

function longAbsencesOf({ absences = [], earlierAbsences = [] }: DeviceStatus): Absence[] {
  return [...earlierAbsences, ...absences];
}

/** Lists a device's offline periods, long and short, that ended after `sinceMs`, oldest first. */
export function absencesSince(status: DeviceStatus, sinceMs: number): { fromMs: number; untilMs: number }[] {
  // No offline period should end after `livenessSince`, the device's latest change of state. One that does was recorded
  // before the NATS server's clock was set back, and is ignored.
  const latestMs = Date.parse(status.livenessSince);
  if (latestMs <= sinceMs) return [];
  return [...longAbsencesOf(status), ...status.shortAbsences ?? []]
    .map(({ from, until }) => ({ fromMs: Date.parse(from), untilMs: Date.parse(until) }))
    .filter(({ untilMs }) => untilMs > sinceMs && untilMs <= latestMs)
    .sort((a, b) => a.fromMs - b.fromMs);
}

/**
 * Copies the lists of offline periods from `previous` into `status`, and adds a period if the device has just come
 * back. Keeping the lists costs no extra write, because coming back changes the status anyway.
 */
export function withAbsences(previous: DeviceStatus | undefined, status: DeviceStatus): DeviceStatus {
  if (previous === undefined) return status;
  const isBack = previous.liveness !== "Online" && status.liveness === "Online";
  const { absences, earlierAbsences, shortAbsences } = isBack
    ? listsOnReturn(previous, status.livenessSince)
    : previous;
  return { ...status, ...defined({ absences, earlierAbsences, shortAbsences }) };
}

/**
 * Returns the updated lists of offline periods for a device that came back at `until`. Empty lists become undefined.
 */
function listsOnReturn(silent: DeviceStatus, until: string) {
  const ended = { from: silent.livenessSince, until };
  const long = longAbsencesOf(silent);
  const short = [...silent.shortAbsences ?? []];
  const ageMs = ({ from }: Absence) => Date.parse(until) - Date.parse(from);
  if (ageMs(ended) >= LONG_ABSENCE_MS) long.push(ended);
  // A short wait for a new device's first heartbeat is not an absence. Such a device has no `agentVersion` yet.
  else if (ageMs(ended) > 0 && silent.agentVersion !== undefined) short.push(ended);

  const isRelevant = (absence: Absence) => ageMs(absence) <= MEMORY_DAYS * DAY_MS;
  const keepLatest = (list: Absence[], max: number) => list.length === 0 ? undefined : list.slice(-max);
  return {
    absences: keepLatest(long, ABSENCES_MAX),
    earlierAbsences: keepLatest(long.slice(0, -ABSENCES_MAX).filter(isRelevant), EARLIER_ABSENCES_MAX),
    shortAbsences: keepLatest(joinOldest(short.filter(isRelevant)), ABSENCES_MAX),
  };
}

/**
 * Shortens an overfull list of offline periods by merging the oldest two, if they are close together. Dropping the
 * oldest would erase the evidence that a reboot loop began right after a change, and the stopped rollout would resume.
 */
function joinOldest(short: Absence[]): Absence[] {
  const [first, second, ...later] = short;
  if (short.length <= ABSENCES_MAX || first === undefined || second === undefined) return short;
  const isLoop = Date.parse(second.from) - Date.parse(first.until) <= LOOP_UPTIME_MAX_MS;
  return isLoop ? [{ from: first.from, until: second.until }, ...later] : short;
}

export function wasAbsentDuring(status: DeviceStatus | undefined, { closesMs, opensMs }: Opening): boolean {
  if (status === undefined) return false;
  if (status.liveness !== "Online" && Date.parse(status.livenessSince) <= opensMs) return true;
  const { absences = [] } = status;
  return absences.some(({ from, until }) => Date.parse(from) <= opensMs && Date.parse(until) >= closesMs);
}
