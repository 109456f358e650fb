/**
 * Finds a device's dead connection. The NATS client pings at a fixed rate, even right after other traffic. Here anything
 * from the server counts as a sign of life, so a device whose heartbeats are answered sends no ping at all.
 *
 * @module
 */
import { pause } from "../async.ts";
import type { Clock } from "../deadline.ts";
import type { BusBounds } from "./nats_settings.ts";

/** Silence before a ping, in ping intervals: 35 s, just above the time between two heartbeats. */
const QUIET_INTERVALS = 1.75;
/** The same on a metered link: 150 s, just above the time between the server's own pings. */
const METERED_QUIET_INTERVALS = 7.5;

export interface KeptLink {
  /** When the server last sent anything, by the monotonic clock; null while disconnected. */
  heardAtMs(): number | null;
  isMetered(): boolean;
  ping(): void;
  /** Ends the connection, which then reconnects. */
  drop(): void;
}

/** Drops a link after as long a silence as the client would: 60 s. On a metered link it is 175 s. */
export async function keepAlive(
  link: KeptLink,
  { maxPingsOut, pingIntervalMs }: Pick<BusBounds, "maxPingsOut" | "pingIntervalMs">,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const answerMs = (maxPingsOut + 1 - QUIET_INTERVALS) * pingIntervalMs;
  while (!signal.aborted) {
    const heardAtMs = link.heardAtMs();
    const quietMs = (link.isMetered() ? METERED_QUIET_INTERVALS : QUIET_INTERVALS) * pingIntervalMs;
    const leftMs = heardAtMs === null ? quietMs : heardAtMs + quietMs - clock.monotonicMs();
    if (leftMs > 0) {
      await pause(clock, leftMs, signal);
      continue;
    }
    link.ping();
    await pause(clock, answerMs, signal);
    if (!signal.aborted && link.heardAtMs() === heardAtMs) link.drop();
  }
}
