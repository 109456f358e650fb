/**
 * Dates and sums up events that devices keep naming in their reports, such as saved edits. Only its age can end a
 * finding about such an event, because the device may never report again.
 *
 * @module
 */

/** How far a device's clock may step back between an event and its report, in ms. */
const CLOCK_STEP_MAX_MS = 3_600_000;

/** The targets of a deployment on which an event has lately happened. */
export interface RecentEvents {
  readonly devices: number;
  readonly lastDevice: string;
  readonly lastAt: string;
}

/**
 * When the latest of some events happened, by the broker's clock. Undefined if none was recent when it was reported.
 *
 * @param instants The events' times. Like `updatedAt`, they are by the device's clock
 */
export function latestEventMs(
  instants: readonly string[],
  { receivedAtMs, updatedAt }: { readonly receivedAtMs: number; readonly updatedAt: string },
  recentMs: number,
): number | undefined {
  const agesMs = instants.map((at) => Date.parse(updatedAt) - Date.parse(at));
  // An event that happened while the clock was far ahead would look new in every later report.
  const ageMs = Math.min(...agesMs.filter((ageMs) => ageMs >= -CLOCK_STEP_MAX_MS));
  return ageMs < recentMs ? receivedAtMs - Math.max(0, ageMs) : undefined;
}

/** Finds the target with the latest event, and counts the targets whose events were recent at that time. */
export function summarizeEvents<Target>(
  targets: ReadonlyMap<string, Target>,
  atMsOf: (target: Target) => number | undefined,
  recentMs: number,
): RecentEvents | undefined {
  const events: { device: string; atMs: number }[] = [];
  for (const [device, target] of targets) {
    const atMs = atMsOf(target);
    if (atMs !== undefined) events.push({ device, atMs });
  }
  if (events.length === 0) return undefined;
  const last = events.reduce((latest, event) => event.atMs > latest.atMs ? event : latest);
  const devices = events.filter(({ atMs }) => last.atMs - atMs < recentMs).length;
  return { devices, lastDevice: last.device, lastAt: new Date(last.atMs).toISOString() };
}
