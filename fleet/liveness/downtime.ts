/**
 * Decides when an application's outage is urgent, for a deployment or for one device.
 *
 * Downtime adds up until the application has been up for 15 minutes in a row, and is urgent at 15 minutes in total. So
 * an application that crashes every few minutes becomes urgent too. Such a repeated outage stays urgent between its
 * periods of downtime, while a single period stops being urgent when it ends.
 *
 * @module
 */
import { instantAt } from "../../contracts/core/formats.ts";
import type { LastOutage } from "../../contracts/resources/last_outage.ts";

/** How much downtime makes an outage urgent, in ms. The delay gives the devices' own retries a chance. */
export const DOWN_URGENT_AFTER_MS = 15 * 60_000;
/** How long an application must stay up for its outage to be over, in ms. */
export const RECOVERED_AFTER_MS = 15 * 60_000;

/** What a status records about downtime. */
export interface Downtime {
  /** When the current period of downtime began. Undefined while the application is up. */
  readonly outageSince?: string | undefined;
  readonly lastOutage?: LastOutage | undefined;
}

/** When an outage began, and during which time it is urgent if nothing changes. */
export interface OutageTimes {
  readonly since: string;
  readonly urgentFromMs: number;
  readonly urgentUntilMs: number;
}

/**
 * Returns `lastOutage` for the next status. It changes only when a period of downtime ends, which changes the status
 * anyway, so it costs no write and needs no timer.
 */
export function nextLastOutage(previous: Downtime, isDown: boolean, nowMs: number): LastOutage | undefined {
  const { lastOutage, outageSince } = previous;
  if (isDown || outageSince === undefined) return lastOutage;
  const { downMs = 0, from = outageSince, periods = 0 } = continuedOutage(previous) ?? {};
  const periodMs = Math.max(0, Math.floor(nowMs - Date.parse(outageSince)));
  return { from, until: instantAt(nowMs), periods: periods + 1, downMs: downMs + periodMs };
}

/** Returns the last outage if the application has gone down again before that outage was over. */
export function continuedOutage({ lastOutage, outageSince }: Downtime): LastOutage | undefined {
  if (lastOutage === undefined || outageSince === undefined) return undefined;
  // The difference is negative if the NATS server's clock was set back.
  const upMs = Math.abs(Date.parse(outageSince) - Date.parse(lastOutage.until));
  return upMs < RECOVERED_AFTER_MS ? lastOutage : undefined;
}

/** Returns the times of the current outage, or else those of the last one if it stays urgent after its downtime. */
export function outageTimes(downtime: Downtime): OutageTimes | undefined {
  const { lastOutage, outageSince } = downtime;
  if (outageSince !== undefined) {
    const { downMs = 0, from = outageSince } = continuedOutage(downtime) ?? {};
    const remainingMs = DOWN_URGENT_AFTER_MS - downMs;
    // The alerts name the sites that became urgent last, so another crash must not make an urgent outage look new.
    const urgentFromMs = remainingMs > 0 ? Date.parse(outageSince) + remainingMs : Date.parse(from);
    return { since: from, urgentFromMs, urgentUntilMs: Infinity };
  }
  if (lastOutage === undefined || lastOutage.periods === 1 || lastOutage.downMs < DOWN_URGENT_AFTER_MS) {
    return undefined;
  }
  const { from, until } = lastOutage;
  return { since: from, urgentFromMs: Date.parse(from), urgentUntilMs: Date.parse(until) + RECOVERED_AFTER_MS };
}

export function isOutageUrgent(downtime: Downtime, nowMs: number): boolean {
  const times = outageTimes(downtime);
  return times !== undefined && times.urgentFromMs <= nowMs && nowMs < times.urgentUntilMs;
}
