/**
 * Decides whether a device is online. Only the times at which the broker received heartbeats are used, because a
 * device's clock cannot be trusted.
 *
 * The offline timeout restarts whenever the operator reconnects, so an outage of NATS or the operator never makes a
 * fleet look dead. It also restarts when the broker's clock jumps. If the evidence is unclear, a device keeps its
 * previous state.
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
  /** When the broker's clock jumped, if it did so after this heartbeat arrived. */
  readonly steppedAtMs?: number | undefined;
}

/**
 * How much longer a device's heartbeat interval is than the usual one, in ms. This is added to the device's offline
 * timeouts, so that a device that reports rarely gets the same grace period for a late heartbeat.
 */
export function extraSilenceMs(pace: HeartbeatInterval | undefined, usualMs = HEARTBEAT_INTERVAL_MS): number {
  return Math.max(0, (pace?.heartbeatIntervalMs ?? 0) - usualMs);
}

/** When a device turns `Stale` unless another heartbeat arrives. */
export function staleAtMs(heard: HeartbeatTime): number {
  return (heard.steppedAtMs ?? heard.atMs) + extraSilenceMs(heard) + STALE_AFTER_MS;
}

/** The heartbeat interval and the timeouts that decide whether a device is online, in ms. */
export interface LivenessBounds {
  readonly heartbeatIntervalMs: number;
  /** A device becomes `Stale` when it has sent no heartbeat for this long. */
  readonly staleAfterMs: number;
  /** An offline device becomes `Lost` when its agent upgrade has made no progress for this long. */
  readonly lostAfterMs: number;
}

/** The inputs for deciding whether a device is online. Timestamps are by the broker's clock, in ms since the epoch. */
export interface LivenessFacts extends HeartbeatInterval {
  readonly nowMs: number;
  /** Since when the operator has been connected to NATS without interruption. Null during an outage. */
  readonly watchedSinceMs: number | null;
  /** When the newest heartbeat arrived, if there is one. */
  readonly heartbeatAtMs: number | null;
  /** When the broker's clock jumped. Set only if the newest heartbeat predates the jump, so that its age is unknown. */
  readonly steppedAtMs?: number | undefined;
  /**
   * When the operator last sent the device a change. A device on a metered link sends heartbeats rarely, but speeds up
   * when it gets a change. A heartbeat is therefore expected soon after this time.
   */
  readonly toldAtMs?: number | undefined;
  /**
   * When the device's unfinished agent upgrade last showed progress. The timeout for `Lost` counts from then. Null if
   * no upgrade is in progress.
   */
  readonly openPhaseAtMs: number | null;
  /** The device's previous liveness, from its stored status. */
  readonly previous: { readonly liveness: Liveness; readonly sinceMs: number } | null;
}

/** A device's liveness, and since when it has applied. */
export interface LivenessJudgement {
  readonly liveness: Liveness;
  readonly sinceMs: number;
  /**
   * When a timeout could next change the liveness, by the broker's clock. Null if only an event, such as a new
   * heartbeat, can change it.
   */
  readonly recheckAtMs: number | null;
}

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
    // The heartbeat may be missing only because a restart of the broker erased it. Leave the device's state unchanged
    // until it has had time to send another.
    if (nowMs <= silentFromMs) return { ...unchanged, recheckAtMs: silentFromMs + 1 };
    // A device that was already offline keeps its `sinceMs`. Otherwise, if the broker lost the stored heartbeats, all
    // offline devices would seem to have gone offline at the same moment.
    const sinceMs = unchanged.liveness === "Online" ? nowMs : unchanged.sinceMs;
    return { liveness: "Unknown", sinceMs, recheckAtMs: null };
  }
  const silenceMs = nowMs - quietUntilMs;
  // Coming back online takes a more recent heartbeat than staying online. Otherwise operator processes whose clocks
  // differ slightly would flip the device between `Online` and `Stale`.
  const silentBefore = previous?.liveness === "Stale" || previous?.liveness === "Lost";
  const isFresh = silenceMs <= bounds.staleAfterMs - (silentBefore ? bounds.heartbeatIntervalMs : 0);
  // If the broker's clock jumped after the last heartbeat, that heartbeat's age is unknown. Such a heartbeat can keep a
  // device `Online`, but cannot bring it back online.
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
 * Works out a device's real liveness when its status is out of date, as happens while the operator is down or cannot
 * write. All times are by the broker's clock.
 *
 * @returns undefined if the status is still right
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
 * Whether the operator already knew a device's latest heartbeat when it marked the device as offline. If so, that
 * heartbeat must not turn the device `Online` again.
 *
 * This applies only to metered links, where heartbeats are rare. When the operator sends a metered device a change, it
 * expects a heartbeat soon. If none comes, it marks the device as offline before the next routine heartbeat is due. Its
 * last heartbeat then still looks recent enough.
 *
 * @param knownAtMs The time by which even a lagging operator process has seen the heartbeat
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
