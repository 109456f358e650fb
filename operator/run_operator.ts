/**
 * Runs the operator, with a new connection whenever the client gives one up.
 *
 * @module
 */
import { BUCKET_SPECS } from "../contracts/buckets.ts";
import { BUILD_VERSION } from "../contracts/build_info.ts";
import { errorText, isFleetError } from "../contracts/errors.ts";
import { openStore } from "../fleet/stores/open_store.ts";
import type { Bus, BusAdmin } from "../lib/bus/port.ts";
import { backoffMs, systemClock } from "../lib/deadline.ts";
import type { Logger } from "../lib/log.ts";
import type { OperatorConfig } from "./config.ts";
import { BucketGroupSource, deviceSpecGroups } from "./devices/group_source.ts";
import { listen } from "./metrics/listener.ts";
import { Monitor } from "./metrics/monitor.ts";
import { Operator } from "./operator.ts";
import { observing } from "./runtime/observe.ts";
import { PACING } from "./runtime/work_queue.ts";

/** The program's dependencies and settings. */
export interface RunOptions {
  readonly config: Pick<OperatorConfig, "bounds" | "fleetSize" | "groups" | "metrics" | "replicas">;
  /** Turns on observe mode, and receives each write instead of NATS. */
  readonly observe?: ((line: string) => void) | undefined;
  /** Connects, however long that takes. Rejects with the signal's reason when it aborts. */
  readonly connect: (signal: AbortSignal) => Promise<Bus & BusAdmin>;
  readonly log: Logger;
}

/**
 * Runs until the signal aborts and the work in progress has finished.
 *
 * @throws {FleetError} `E_BUS_BUCKET_CONFLICT` if a bucket's configuration cannot be corrected, `E_LISTEN`
 */
export async function runOperator(options: RunOptions, signal: AbortSignal): Promise<void> {
  const monitor = new Monitor();
  // Observe mode runs beside a real operator, usually with the same configuration, and must not pass for one.
  const metrics = options.observe === undefined ? options.config.metrics : undefined;
  await using _listener = metrics && listen(metrics, monitor, options.log);
  while (!signal.aborted) {
    const bus = await options.connect(signal);
    const lifetime = new AbortController();
    const unlisten = bus.onStatus(({ kind }) => {
      if (kind === "closed") lifetime.abort();
    });
    try {
      await serve(bus, options, monitor, AbortSignal.any([signal, lifetime.signal]));
    } catch (error) {
      if (signal.aborted || !lifetime.signal.aborted) throw error;
    } finally {
      unlisten();
      await bus.close();
    }
    if (!signal.aborted) options.log.warn("the NATS connection was closed, opening a new one");
  }
}

async function serve(bus: Bus & BusAdmin, options: RunOptions, monitor: Monitor, signal: AbortSignal): Promise<void> {
  const { config: { bounds, fleetSize, groups, replicas }, log, observe } = options;
  const buckets = { specs: BUCKET_SPECS, fleetSize, replicas };
  if (observe === undefined) {
    const ensure = () => bus.ensureBuckets(buckets.specs, fleetSize, replicas);
    await untilDone("create the buckets", ensure, log, signal);
  }
  monitor.bus = bus;
  const store = await untilDone("open the resource store", () => openStore({ bus }), log, signal);
  const operator = new Operator({
    ...(observe === undefined ? { bus, store, admin: bus } : observing({ bus, store }, observe, fleetSize)),
    buckets,
    groups: groups.source === "bucket" ? new BucketGroupSource({ bus, fleetSize, log }) : deviceSpecGroups,
    bounds,
    statusWriteIntervalMs: bounds.statusWriteIntervalMs,
    foreignWriteSettleMs: bounds.foreignWriteSettleMs,
    log,
  });
  log.info("operator started", {
    version: BUILD_VERSION,
    observe: observe !== undefined,
    fleetSize,
    groups: groups.source,
  });
  using _ = monitor.follow(() => operator.state);
  await operator.run(signal);
  log.info("operator stopped");
}

/** Retries work that needs the broker. Rejects with the signal's reason if it aborts. */
async function untilDone<T>(what: string, work: () => Promise<T>, log: Logger, signal: AbortSignal): Promise<T> {
  for (let failures = 0;; failures++) {
    try {
      return await work();
    } catch (error) {
      if (!isFleetError(error) || error.code === "E_BUS_BUCKET_CONFLICT") throw error;
      log.state(what, `cannot ${what} yet`, { code: error.code, error: errorText(error) }, "warn");
      const pauseMs = backoffMs(failures, PACING.retry);
      await systemClock.sleep(pauseMs, signal);
    }
  }
}
