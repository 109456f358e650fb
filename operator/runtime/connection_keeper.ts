/**
 * Keeps what the operator needs of the broker as it must be: buckets, the measured clock, and the knowledge of whether
 * the broker has been watched without a gap.
 *
 * At each connection and every minute buckets are ensured, since a broker that restarted has lost those in memory, and
 * nobody else makes them. Reconciliation pauses while the broker is away: every write would fail.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { BROKER_CLOCK_REFRESH_MS } from "../../contracts/limits.ts";
import { warnOfClearLogin } from "../../lib/bus/clear_login.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { backoffMs, type Clock, systemClock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";

/** What the keeper works with. */
export interface ConnectionKeeperOptions {
  readonly bus: Pick<Bus, "connected" | "loginInClear" | "onStatus">;
  readonly time: BrokerTime;
  /** Makes the buckets what they must be. */
  readonly ensureBuckets: () => Promise<void>;
  /** Reconciliation may go on. */
  readonly onReady: () => void;
  /** Reconciliation must pause. */
  readonly onAway: () => void;
  readonly retry: { readonly minMs: number; readonly maxMs: number };
  readonly clock: Clock;
  readonly log: Logger;
}

/** Keeps the connection's surroundings. */
export class ConnectionKeeper {
  readonly #options: ConnectionKeeperOptions;
  #wake = new AbortController();

  constructor(options: ConnectionKeeperOptions) {
    this.#options = options;
  }

  /**
   * Runs until the signal aborts.
   *
   * @param signal Ends it
   */
  async run(signal: AbortSignal): Promise<void> {
    const { bus, log } = this.#options;
    const unlisten = [this.#listen(), warnOfClearLogin(bus, log)];
    const onAbort = () => this.#wake.abort();
    signal.addEventListener("abort", onAbort, { once: true });
    try {
      for (let failures = 0; !signal.aborted;) {
        this.#wake = new AbortController();
        const kept = await this.#keep();
        failures = kept ? 0 : failures + 1;
        const pauseMs = kept ? BROKER_CLOCK_REFRESH_MS : backoffMs(failures - 1, this.#options.retry);
        if (!signal.aborted) await this.#options.clock.sleep(pauseMs, this.#wake.signal).catch(() => {});
      }
    } finally {
      signal.removeEventListener("abort", onAbort);
      for (const end of unlisten) end();
    }
  }

  #listen(): () => void {
    const { bus, log, onAway, time } = this.#options;
    return bus.onStatus((status) => {
      switch (status.kind) {
        case "connected":
          log.state("nats", "connected to NATS", { server: status.server });
          this.#wake.abort();
          return;
        case "disconnected":
          log.state("nats", "the connection to NATS is lost", {}, "warn");
          time.interrupt();
          onAway();
          return;
        case "reconnecting":
          return;
        case "closed":
          log.state("nats", "the client has given the connection to NATS up", {}, "error");
          return;
        case "auth-error":
        case "error":
          log.state(`nats ${status.kind}`, "NATS reports an error", { error: status.message }, "warn");
      }
    });
  }

  async #keep(): Promise<boolean> {
    const { bus, ensureBuckets, log, onReady, time } = this.#options;
    if (!bus.connected) return false;
    try {
      await ensureBuckets();
      if (!await time.measure() && bus.connected) {
        log.state("broker clock", "the broker does not tell its time: the own clock is used", {}, "warn");
      }
    } catch (error) {
      const code = isFleetError(error) ? error.code : undefined;
      log.state("buckets", "the buckets are not as they must be", { code, error: errorText(error) }, "warn");
      return false;
    }
    // Lost while it was being looked at: the next connection begins anew.
    if (!bus.connected) return false;
    log.state("buckets", "the buckets are as they must be", {}, "debug");
    if (time.watchedSinceMs === null) {
      time.begin();
      onReady();
    }
    return true;
  }
}

/** What judgements about silence go by. */
export interface WatchedTime {
  /** The broker's clock, in ms since the epoch. */
  nowMs(): number;
  /** Since when the broker has been watched without a gap, by its own clock; null while it is not. */
  readonly watchedSinceMs: number | null;
}

/** The broker's time as the last measurement gave it, run on by the monotonic clock. */
export class BrokerTime implements WatchedTime {
  readonly #bus: Pick<Bus, "clockSkewMs">;
  readonly #clock: Clock;
  /** Broker time minus monotonic time; null before the first measurement. */
  #offsetMs: number | null = null;
  #watchedSinceMs: number | null = null;

  /**
   * @param bus The connection
   * @param clock The operator's clock, which the bus measures against. Default the system's
   */
  constructor(bus: Pick<Bus, "clockSkewMs">, clock: Clock = systemClock) {
    this.#bus = bus;
    this.#clock = clock;
  }

  get watchedSinceMs(): number | null {
    return this.#watchedSinceMs;
  }

  nowMs(): number {
    // Before the first measurement nothing is judged; a time is wanted all the same.
    return this.#offsetMs === null ? this.#clock.nowMs() : Math.round(this.#offsetMs + this.#clock.monotonicMs());
  }

  /**
   * Measures.
   *
   * @returns whether the broker answered
   */
  async measure(): Promise<boolean> {
    const skewMs = await this.#bus.clockSkewMs();
    if (skewMs === null) return false;
    this.#offsetMs = this.#clock.nowMs() - skewMs - this.#clock.monotonicMs();
    return true;
  }

  /** The watch is without a gap from now on. */
  begin(): void {
    this.#watchedSinceMs = this.nowMs();
  }

  /** The watch has a gap. */
  interrupt(): void {
    this.#watchedSinceMs = null;
  }
}
