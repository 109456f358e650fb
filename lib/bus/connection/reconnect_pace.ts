/**
 * The pauses between connection attempts.
 *
 * A server restart or reload disconnects a whole fleet at once. If the devices return faster than the server can serve
 * them, their requests time out and come back as a second wave. So each device spreads its attempts over a time that
 * grows with the fleet. It needs no setting for that: between two of its own heartbeats, the bucket's revision advances
 * by the number of devices that are online.
 *
 * A device cannot tell a failure of its own link from a restart of the server, so it waits in both cases. It knows the
 * fleet's size only after its second heartbeat, so a fleet that boots at once is not spread.
 *
 * @module
 */
import { backoffMs } from "../../deadline.ts";
import type { ResolvedBusOptions } from "../nats_settings.ts";

/**
 * How much each device adds to the time over which a fleet spreads its reconnects, in ms. It is about the CPU time that
 * one reconnect costs the server.
 */
export const RECONNECT_SPREAD_PER_DEVICE_MS = 5;
/**
 * The longest time over which a fleet spreads its reconnects, in ms: a device is back before its missing heartbeats
 * make it stale.
 */
export const RECONNECT_SPREAD_MAX_MS = 45_000;
/**
 * How many times a device's pause may double while a server accepts connections but stalls. The pause is then 2 to 3
 * minutes at most.
 */
const STALLED_DOUBLINGS_MAX = 2;
/**
 * How many times a device's pause may double while no server of a cluster has a leader. The pause then reaches 5
 * minutes, or up to 17 in a large fleet.
 */
const SEARCH_DOUBLINGS_MAX = 4;

/** Why a connection or an attempt ended. `stalled`: it reached the server, and failed only after a long wait. */
export type EndCause = "refused" | "stalled" | "expired" | "other";

/**
 * The estimate of the fleet's size keeps at least this share of its value at each heartbeat. It shrinks slowly, because
 * an early heartbeat or a fleet that is still reconnecting counts too few devices.
 */
const ESTIMATE_DECAY = 0.98;

type PaceOptions = Pick<ResolvedBusOptions, "backoff" | "deviceId">;

export class ReconnectPace {
  readonly #options: PaceOptions;
  #pauses = 0;
  #stalls = 0;
  /** Connections in a row that have ended soon after their login. */
  #shortConnections = 0;
  /** The estimated number of online devices. It is 0 until the second heartbeat. */
  #devices = 0;
  #revision: number | null = null;
  /** The number of heartbeats sent since the one that was stored at `#revision`. */
  #unacknowledged = 0;

  constructor(options: PaceOptions) {
    this.#options = options;
  }

  /** The upper bound of a pause between attempts, for the current estimate of the fleet's size. */
  get longestPauseMs(): number {
    return Math.max(this.#options.backoff.maxMs, this.#spreadMs()) * 2 ** STALLED_DOUBLINGS_MAX;
  }

  onHeartbeat(revision: number): void {
    // Only devices estimate the fleet's size. An operator writes to the heartbeat bucket too, but so seldom that the
    // revisions in between say nothing about the fleet.
    if (this.#options.deviceId === undefined) return;
    const writes = revision - (this.#revision ?? revision);
    this.#devices = Math.max(this.#devices * ESTIMATE_DECAY, writes / (this.#unacknowledged + 1));
    this.#revision = revision;
    this.#unacknowledged = 0;
  }

  /**
   * Counts a heartbeat that was sent without asking for an acknowledgement. The device does not learn such a
   * heartbeat's revision.
   */
  onUnacknowledged(): void {
    this.#unacknowledged++;
  }

  /**
   * Whether a connection has lasted long enough to show that its route (direct or WebSocket) works. A login alone does
   * not show that. The threshold is the longest backoff, so that a client that then reconnects at once dials no more
   * often than during an outage.
   */
  isGood(workedForMs: number): boolean {
    return workedForMs >= this.#options.backoff.maxMs;
  }

  onDisconnected(workedForMs: number): void {
    this.#shortConnections = this.isGood(workedForMs) ? 0 : this.#shortConnections + 1;
    this.#pauses = 0;
    this.#stalls = 0;
    this.#revision = null;
  }

  /**
   * The pause before a client whose server has no leader looks for another server. Only devices back off, because the
   * other programs are few and the fleet needs them. Those programs also look sooner, so that they are already working
   * when the devices move.
   *
   * @param searches How often it has looked in vain
   */
  searchMs(leaderlessMs: number, searches: number): number {
    const { backoff, deviceId } = this.#options;
    if (deviceId === undefined) return leaderlessMs / 2;
    return (leaderlessMs + backoff.random() * this.#spreadMs()) * 2 ** Math.min(searches, SEARCH_DOUBLINGS_MAX);
  }

  /** The pause after a failed attempt. */
  retryMs(cause: EndCause): number {
    const { backoff, deviceId } = this.#options;
    const failures = this.#pauses++;
    if (deviceId === undefined) return backoffMs(failures, backoff);
    // An overloaded auth callout looks like a refusal, and quick retries would keep it overloaded.
    const usualMs = backoffMs(cause === "refused" ? Infinity : failures, backoff);
    if (cause !== "stalled") return usualMs;
    // An overloaded server wastes its time on handshakes that time out, so each stall spreads the attempts over a
    // longer time.
    const spreadMs = this.#devices === 0 ? backoff.maxMs : this.#spreadMs();
    return Math.max(usualMs, backoff.random() * spreadMs * 2 ** Math.min(++this.#stalls, STALLED_DOUBLINGS_MAX));
  }

  /** The pause before each attempt to restore a lost connection, where `servers` are tried in turn. */
  reconnectMs(cause: EndCause, servers: number): number {
    const { backoff } = this.#options;
    const spreadMs = this.#spreadMs();
    if (this.#pauses === 0) {
      this.#pauses++;
      // Back off only after several short connections in a row. After just one, the server may simply have restarted
      // soon after the login.
      const usualMs = backoffMs(this.#shortConnections - 1, backoff);
      // Delay the first attempt at random, so that the fleet does not reconnect all at once. This applies to a refused
      // login too, because a server reload logs all devices out with that error. It does not apply to an expired login,
      // which concerns this device alone.
      return Math.max(usualMs, cause === "expired" ? 0 : backoff.random() * spreadMs);
    }
    // Each time that all servers have been tried, wait for the whole time over which the fleet spreads its reconnects.
    // The devices thus stay staggered, and arrive evenly whenever the server returns.
    const keepsPlace = cause !== "refused" && this.#pauses % servers === 0;
    return Math.max(this.retryMs(cause), keepsPlace ? spreadMs : 0);
  }

  #spreadMs(): number {
    return Math.min(this.#devices * RECONNECT_SPREAD_PER_DEVICE_MS, RECONNECT_SPREAD_MAX_MS);
  }
}
