/**
 * Whether a device is alive, judged by the broker's receive times alone, because a device's clock cannot be trusted.
 *
 * Silence counts only while the operator has been connected without a gap, so an outage of NATS or the operator never
 * makes a fleet look dead. When in doubt, the previous answer stays.
 *
 * @module
 */
import type { Liveness } from "../../contracts/device_resource.ts";
import { HEARTBEAT_INTERVAL_MS, STALE_AFTER_MS } from "../../contracts/limits.ts";

/** Time that the operator has to judge a device's liveness before `fleetctl` does it by the newest heartbeat, in ms. */
export const LIVENESS_OVERDUE_MS = 10_000;

/** Time bounds of liveness, in ms. */
export interface LivenessBounds {
  readonly heartbeatIntervalMs: number;
  /** Silence after which a device is `Stale`. */
  readonly staleAfterMs: number;
  /** Age of a non-terminal phase after which a silent device is `Lost`. */
  readonly lostAfterMs: number;
}

/** What liveness is judged by; every time is the broker's, in ms since the epoch. */
export interface LivenessFacts {
  readonly nowMs: number;
  /** Start of the operator's unbroken connection; null during an outage. */
  readonly watchedSinceMs: number | null;
  /** When the newest heartbeat arrived, if there is one. */
  readonly heartbeatAtMs: number | null;
  /** When the upgrade status arrived, if its phase is not terminal. */
  readonly openPhaseAtMs: number | null;
  /** From the stored status. */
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
  const { nowMs, watchedSinceMs, heartbeatAtMs, previous } = facts;
  const unchanged = previous ?? { liveness: "Unknown" as const, sinceMs: nowMs };
  if (watchedSinceMs === null) return { ...unchanged, recheckAtMs: null };
  const silentFromMs = watchedSinceMs + bounds.staleAfterMs;
  if (heartbeatAtMs === null) {
    // The bucket is in memory: a broker that restarted has lost it, and every device gets time to be heard again.
    if (nowMs <= silentFromMs) return { ...unchanged, recheckAtMs: silentFromMs + 1 };
    // A device that was already silent keeps its time. Otherwise all such devices would seem to have stopped together.
    const sinceMs = unchanged.liveness === "Online" ? nowMs : unchanged.sinceMs;
    return { liveness: "Unknown", sinceMs, recheckAtMs: null };
  }
  const silenceMs = nowMs - heartbeatAtMs;
  // Hysteresis: a silent device needs a fresh heartbeat, so that operators with slightly different clocks agree.
  const silentBefore = previous?.liveness === "Stale" || previous?.liveness === "Lost";
  if (silenceMs <= bounds.staleAfterMs - (silentBefore ? bounds.heartbeatIntervalMs : 0)) {
    return { ...became("Online", heartbeatAtMs, previous), recheckAtMs: heartbeatAtMs + bounds.staleAfterMs + 1 };
  }
  if (nowMs <= silentFromMs) return { ...unchanged, recheckAtMs: silentFromMs + 1 };
  return judgeSilent(facts, bounds, Math.max(heartbeatAtMs, watchedSinceMs) + bounds.staleAfterMs);
}

/**
 * Corrects a stored liveness that the operator should have updated by now, because it is down or cannot write. Times
 * are the broker's.
 *
 * @returns undefined if the stored value still holds
 */
export function overdueLiveness(judged: Liveness, heartbeatAtMs: number, nowMs: number): Liveness | undefined {
  const silenceMs = nowMs - heartbeatAtMs;
  if (judged === "Online") return silenceMs > STALE_AFTER_MS + LIVENESS_OVERDUE_MS ? "Stale" : undefined;
  const isHeard = silenceMs > LIVENESS_OVERDUE_MS && silenceMs <= STALE_AFTER_MS - HEARTBEAT_INTERVAL_MS;
  return isHeard ? "Online" : undefined;
}

function judgeSilent(facts: LivenessFacts, bounds: LivenessBounds, staleAtMs: number): LivenessJudgement {
  const { nowMs, watchedSinceMs, openPhaseAtMs, previous } = facts;
  if (openPhaseAtMs === null) return { ...became("Stale", staleAtMs, previous), recheckAtMs: null };
  // A phase may have progressed unseen during an outage, so its timeout starts over.
  const lostAtMs = Math.max(openPhaseAtMs, watchedSinceMs ?? 0) + bounds.lostAfterMs;
  if (nowMs > lostAtMs || previous?.liveness === "Lost") {
    return { ...became("Lost", lostAtMs, previous), recheckAtMs: null };
  }
  return { ...became("Stale", staleAtMs, previous), recheckAtMs: lostAtMs + 1 };
}

function became(
  liveness: Liveness,
  sinceMs: number,
  previous: LivenessFacts["previous"],
): { liveness: Liveness; sinceMs: number } {
  return previous?.liveness === liveness ? previous : { liveness, sinceMs };
}
