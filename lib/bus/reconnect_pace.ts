/**
 * The pauses between connection attempts.
 *
 * A server restart or reload disconnects a whole fleet at once. If the devices return faster than the server can serve
 * them, their requests time out and come back as a second wave. So each device spreads its attempts over a time that
 * grows with the fleet. It needs no setting for that: between two of its own heartbeats, the bucket's revision advances
 * by the number of devices that are online.
 *
 * @module
 */
import { RECONNECT_SPREAD_MAX_MS, RECONNECT_SPREAD_PER_DEVICE_MS } from "../../contracts/limits.ts";
import { backoffMs } from "../deadline.ts";
import type { ResolvedBusOptions } from "./nats_settings.ts";

/** Why a connection or an attempt ended. */
export type EndCause = "refused" | "expired" | "other";

/** The estimate shrinks slowly, because an early heartbeat or a fleet that is still returning counts too few. */
const ESTIMATE_DECAY = 0.98;

type PaceOptions = Pick<ResolvedBusOptions, "backoff" | "deviceId">;

export class ReconnectPace {
  readonly #options: PaceOptions;
  #pauses = 0;
  #devices = 0;
  #revision: number | null = null;

  constructor(options: PaceOptions) {
    this.#options = options;
  }

  onHeartbeat(revision: number): void {
    this.#devices = Math.max(this.#devices * ESTIMATE_DECAY, revision - (this.#revision ?? revision));
    this.#revision = revision;
  }

  onConnected(): void {
    this.#pauses = 0;
  }

  /** The pause after a failed attempt. */
  retryMs(cause: EndCause): number {
    const { backoff, deviceId } = this.#options;
    const failures = this.#pauses++;
    // An overloaded auth callout looks like a refusal, and quick retries would keep it overloaded.
    return backoffMs(cause === "refused" && deviceId !== undefined ? Infinity : failures, backoff);
  }

  /** The pause before each attempt to restore a lost connection, where `servers` are tried in turn. */
  reconnectMs(cause: EndCause, servers: number): number {
    this.#revision = null;
    const spreadMs = Math.min(this.#devices * RECONNECT_SPREAD_PER_DEVICE_MS, RECONNECT_SPREAD_MAX_MS);
    if (this.#pauses === 0) {
      // A reload logs devices out with the error of a refusal. An expired login concerns this device alone.
      return Math.max(this.retryMs("other"), cause === "expired" ? 0 : this.#options.backoff.random() * spreadMs);
    }
    // Waiting the whole spread keeps each device's place in it, so arrivals are even whenever the server returns.
    const keepsPlace = cause !== "refused" && this.#pauses % servers === 0;
    return Math.max(this.retryMs(cause), keepsPlace ? spreadMs : 0);
  }
}
