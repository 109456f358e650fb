/**
 * Whether a device is alive, judged by the broker's receive times alone, because a device's clock cannot be trusted.
 *
 * Silence counts only while the operator has been connected without a gap, so an outage of NATS or the operator never
 * makes a fleet look dead. Silence also starts over after a step of the broker's clock. When in doubt, the previous
 * answer stays.
 *
 * @module
 */
import type { DeviceStatus, Liveness } from "../../contracts/membership/device_resource.ts";
import { HEARTBEAT_INTERVAL_MS, STALE_AFTER_MS } from "../../contracts/core/limits.ts";
import { isAhead } from "./clock_step.ts";

/**
 * How late the operator may be in marking a device as offline, in ms. After that, `fleetctl` ignores the stored
 * liveness and derives it from the newest heartbeat.
 */
export const LIVENESS_OVERDUE_MS = 10_000;

/** A device's heartbeat interval, from its heartbeat or its status. */
export interface HeartbeatInterval {
  readonly heartbeatIntervalMs?: number | undefined;
}

/** When the broker received a device's newest heartbeat, and the interval that the heartbeat announced. */
export interface HeartbeatTime extends HeartbeatInterval {
  readonly atMs: number;
  /** See {@link LivenessFacts.steppedAtMs}. */
  readonly steppedAtMs?: number | undefined;
}

/**
 * How much longer than usual a device may be silent, in ms. Every limit on silence grows by this much, so a heartbeat
 * may be equally late at any heartbeat interval.
 */
export function extraSilenceMs(pace: HeartbeatInterval | undefined, usualMs = HEARTBEAT_INTERVAL_MS): number {
  return Math.max(0, (pace?.heartbeatIntervalMs ?? 0) - usualMs);
}

/** When a device turns `Stale` unless it is heard again. */
export function staleAtMs(heard: HeartbeatTime): number {
  return (heard.steppedAtMs ?? heard.atMs) + extraSilenceMs(heard) + STALE_AFTER_MS;
}

/** Time bounds of liveness, in ms. */
export interface LivenessBounds {
  readonly heartbeatIntervalMs: number;
  /** Silence after which a device is `Stale`. */
  readonly staleAfterMs: number;
  /** Age of a non-terminal phase after which a silent device is `Lost`. */
  readonly lostAfterMs: number;
}

/** What liveness is judged by; every time is the broker's, in ms since the epoch. */
export interface LivenessFacts extends HeartbeatInterval {
  readonly nowMs: number;
  /** Start of the operator's unbroken connection; null during an outage. */
  readonly watchedSinceMs: number | null;
  /** When the newest heartbeat arrived, if there is one. */
  readonly heartbeatAtMs: number | null;
  /** When the broker's clock stepped, if it has since that heartbeat. The heartbeat's age is then unknown. */
  readonly steppedAtMs?: number | undefined;
  /**
   * When the device was last sent a change that it has not answered. A metered device that gets a change returns to the
   * usual interval.
   */
  readonly toldAtMs?: number | undefined;
  /** From when an unfinished upgrade's timeouts count; null if there is none. */
  readonly openPhaseAtMs: number | null;
  /** The last judgement, from the stored status. */
  readonly previous: { readonly liveness: Liveness; readonly sinceMs: number } | null;
}

/** A device's liveness, and since when it has applied. */
export interface LivenessJudgement {
  readonly liveness: Liveness;
  readonly sinceMs: number;
  /** When to judge again without an event, in the broker's time; null when only an event can change it. */
  readonly recheckAtMs: number | null;
}

/** Judges the liveness of a device. */
export function judgeLiveness(facts: LivenessFacts, bounds: LivenessBounds): LivenessJudgement {
  const { nowMs, watchedSinceMs, steppedAtMs, previous } = facts;
  const heartbeatAtMs = steppedAtMs ?? facts.heartbeatAtMs;
  const unchanged = previous ?? { liveness: "Unknown" as const, sinceMs: nowMs };
  if (watchedSinceMs === null) return { ...unchanged, recheckAtMs: null };
  const extraMs = extraSilenceMs(facts, bounds.heartbeatIntervalMs);
  const { toldAtMs = -Infinity } = facts;
  const heardAtMs = heartbeatAtMs ?? watchedSinceMs;
  const quietUntilMs = Math.min(heardAtMs + extraMs, toldAtMs > heardAtMs ? toldAtMs : Infinity);
  const silentFromMs = (heartbeatAtMs === null ? quietUntilMs : watchedSinceMs) + bounds.staleAfterMs;
  if (heartbeatAtMs === null) {
    // A restart of the broker may have erased all heartbeats, so keep the liveness until the device has had time to
    // send a new one.
    if (nowMs <= silentFromMs) return { ...unchanged, recheckAtMs: silentFromMs + 1 };
    // A device that was already offline keeps its `sinceMs`. Otherwise, after the broker has lost its heartbeats, all
    // offline devices would seem to have gone offline at the same moment.
    const sinceMs = unchanged.liveness === "Online" ? nowMs : unchanged.sinceMs;
    return { liveness: "Unknown", sinceMs, recheckAtMs: null };
  }
  const silenceMs = nowMs - quietUntilMs;
  // Coming back online takes a more recent heartbeat than staying online. Otherwise operators whose clocks differ
  // slightly would flip the device between `Online` and `Stale`.
  const silentBefore = previous?.liveness === "Stale" || previous?.liveness === "Lost";
  const isFresh = silenceMs <= bounds.staleAfterMs - (silentBefore ? bounds.heartbeatIntervalMs : 0);
  // The age of a heartbeat is unknown if the broker's clock has jumped since, so it cannot bring a device back
  // `Online`.
  const mayBeOnline = steppedAtMs === undefined || previous?.liveness === "Online";
  if (
    isFresh && mayBeOnline &&
    !(silentBefore &&
      wasKnownBeforeSilence(heartbeatAtMs + bounds.heartbeatIntervalMs, extraMs, previous.sinceMs, nowMs))
  ) {
    return { ...transitionTo("Online", heartbeatAtMs, previous), recheckAtMs: quietUntilMs + bounds.staleAfterMs + 1 };
  }
  if (nowMs <= silentFromMs) return { ...unchanged, recheckAtMs: silentFromMs + 1 };
  return judgeSilent(facts, bounds, Math.max(quietUntilMs, watchedSinceMs) + bounds.staleAfterMs);
}

/**
 * Corrects a stored liveness that the operator should have updated by now, because it is down or cannot write. Times
 * are the broker's.
 *
 * @returns undefined if the stored value is still right
 */
export function overdueLiveness(
  { liveness, livenessSince }: Pick<DeviceStatus, "liveness" | "livenessSince">,
  heard: HeartbeatTime,
  nowMs: number,
): Liveness | undefined {
  if (liveness === "Online") return nowMs > staleAtMs(heard) + LIVENESS_OVERDUE_MS ? "Stale" : undefined;
  if (heard.steppedAtMs !== undefined) return undefined;
  const isHeard = nowMs > heard.atMs + LIVENESS_OVERDUE_MS && nowMs <= staleAtMs(heard) - HEARTBEAT_INTERVAL_MS;
  return isHeard &&
      !wasKnownBeforeSilence(
        heard.atMs + HEARTBEAT_INTERVAL_MS,
        extraSilenceMs(heard),
        Date.parse(livenessSince),
        nowMs,
      )
    ? "Online"
    : undefined;
}

/**
 * Whether a device on a metered link was marked as offline although its latest heartbeat was already known.
 *
 * Such a device sends heartbeats rarely, and is marked as offline early if it does not respond to a change. Its last
 * heartbeat then still looks recent enough, but only a new one may turn the device `Online` again.
 *
 * @param knownAtMs When every operator had seen the heartbeat. Until then, a lagging operator may have marked the
 *   device as offline without knowing of it
 */
function wasKnownBeforeSilence(knownAtMs: number, extraMs: number, silentSinceMs: number, nowMs: number): boolean {
  return extraMs > 0 && knownAtMs <= silentSinceMs && !isAhead(silentSinceMs, nowMs);
}

function judgeSilent(facts: LivenessFacts, bounds: LivenessBounds, sinceMs: number): LivenessJudgement {
  const { nowMs, watchedSinceMs, openPhaseAtMs, previous } = facts;
  if (openPhaseAtMs === null) return { ...transitionTo("Stale", sinceMs, previous), recheckAtMs: null };
  // The upgrade may have progressed while the operator was disconnected, so the timeout restarts when it reconnects.
  const lostAtMs = Math.max(isAhead(openPhaseAtMs, nowMs) ? 0 : openPhaseAtMs, watchedSinceMs ?? 0) +
    bounds.lostAfterMs;
  if (nowMs > lostAtMs || previous?.liveness === "Lost") {
    return { ...transitionTo("Lost", lostAtMs, previous), recheckAtMs: null };
  }
  return { ...transitionTo("Stale", sinceMs, previous), recheckAtMs: lostAtMs + 1 };
}

function transitionTo(
  liveness: Liveness,
  sinceMs: number,
  previous: LivenessFacts["previous"],
): { liveness: Liveness; sinceMs: number } {
  return previous?.liveness === liveness ? previous : { liveness, sinceMs };
}
