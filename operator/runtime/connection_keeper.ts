/**
 * Tracks the connection to the broker (the NATS servers), and the broker's clock.
 *
 * Missing buckets are created on every connect and once a minute, because a broker loses its in-memory buckets when it
 * restarts, and only the operator creates them. Reconciliation pauses while the broker is unreachable, because every
 * write would fail.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { Backoff, WakeUp } from "../../lib/async.ts";
import { warnOfClearLogin } from "../../lib/bus/transport/clear_login.ts";
import type { Bus } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { BrokerTime } from "./broker_time.ts";

/** How often the operator creates any missing NATS buckets and reads the NATS server's clock, in ms. */
export const CONNECTION_CHECK_INTERVAL_MS = 60_000;

interface ConnectionKeeperOptions {
  readonly bus: Pick<Bus, "bucket" | "connected" | "loginInClear" | "onStatus">;
  readonly time: BrokerTime;
  readonly ensureBuckets: () => Promise<void>;
  /** Called when NATS is available, so that the operator starts or resumes its work. */
  readonly onReady: () => void;
  /** Called when NATS becomes unavailable, so that the operator pauses its work. */
  readonly onAway: () => void;
  readonly retry: { readonly minMs: number; readonly maxMs: number };
  readonly clock: Clock;
  readonly log: Logger;
}

/** Creates missing NATS buckets, tracks the NATS server's clock, and reports when NATS is unavailable. */
export class ConnectionKeeper {
  readonly #options: ConnectionKeeperOptions;
  readonly #wakeUp: WakeUp;

  constructor(options: ConnectionKeeperOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
  }

  async run(signal: AbortSignal): Promise<void> {
    const { bus, clock, log, retry } = this.#options;
    const unlisten = [this.#listen(), warnOfClearLogin(bus, log)];
    const backoff = new Backoff(clock, retry);
    try {
      while (!signal.aborted) {
        const isReady = await this.#checkConnection();
        if (isReady) backoff.reset();
        await this.#wakeUp.pause(isReady ? CONNECTION_CHECK_INTERVAL_MS : backoff.nextMs(), signal);
      }
    } finally {
      for (const end of unlisten) end();
    }
  }

  #listen(): () => void {
    const { bus, log, onAway, time } = this.#options;
    return bus.onStatus((status) => {
      switch (status.kind) {
        case "connected":
          log.state("nats", "connected to NATS", { server: status.server });
          this.#wakeUp.wake();
          return;
        case "disconnected":
          log.state("nats", "the connection to NATS is lost", {}, "warn");
          time.interrupt();
          onAway();
          return;
        case "reconnecting":
          return;
        case "closed":
          log.state("nats", "the NATS client has stopped reconnecting", {}, "error");
          return;
        case "auth-error":
        case "error":
          log.state(`nats ${status.kind}`, "NATS reports an error", { error: status.message }, "warn");
      }
    });
  }

  async #checkConnection(): Promise<boolean> {
    const { bus, ensureBuckets, log, onAway, onReady, time } = this.#options;
    if (!bus.connected) return false;
    try {
      // Open a bucket to test that the NATS cluster has a leader: opening reads from the bucket, which fails without
      // one. `ensureBuckets` is no such test, because servers report a bucket's configuration even without a leader.
      await bus.bucket(BUCKETS.resources).catch((error) => {
        if (isFleetError(error, "E_BUS_NO_LEADER")) throw error;
      });
      await ensureBuckets();
      if (!await time.measure() && bus.connected) {
        log.state("broker clock", "the broker does not report its time, using the local clock", {}, "warn");
        time.endGap();
      }
    } catch (error) {
      const code = isFleetError(error) ? error.code : undefined;
      log.state("buckets", "cannot create or update the buckets", { code, error: errorText(error) }, "warn");
      // A NATS cluster without a leader stays connected but cannot store heartbeats. Treat that as a NATS outage, so
      // that devices are not marked offline.
      if (code === "E_BUS_NO_LEADER" && time.watchedSinceMs !== null) {
        time.interrupt();
        onAway();
      }
      return false;
    }
    // The connection dropped during this check. The check runs again after reconnecting.
    if (!bus.connected) return false;
    log.state("buckets", "the buckets are up to date", {}, "debug");
    if (time.watchedSinceMs === null) {
      time.begin();
      onReady();
    }
    return true;
  }
}
