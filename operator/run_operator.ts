/**
 * Runs the operator, with a new connection whenever the client gives one up.
 *
 * @module
 */
import { BUCKET_SPECS, BUCKETS } from "../contracts/buckets.ts";
import { BUILD_FORM, BUILD_VERSION } from "../contracts/build_info.ts";
import { errorText, isFleetError } from "../contracts/errors.ts";
import { OPERATOR_INFO_KEY, type OperatorInfo } from "../contracts/operator_info.ts";
import { ACTIVE_STORE_POLL_MS } from "../contracts/limits.ts";
import { claimStore, readActiveStore, type StoreId, storeName } from "../fleet/stores/active_store.ts";
import type { ClusterAccess } from "../fleet/stores/kubernetes/kubeconfig.ts";
import { openStore } from "../fleet/stores/open_store.ts";
import type { ResourceStore } from "../fleet/stores/port.ts";
import type { Bus, BusAdmin } from "../lib/bus/port.ts";
import { backoffMs, systemClock } from "../lib/deadline.ts";
import type { Logger } from "../lib/log.ts";
import type { OperatorConfig } from "./config.ts";
import { BucketGroupSource, deviceSpecGroups } from "./devices/group_source.ts";
import { listen } from "./metrics/listener.ts";
import { Monitor } from "./metrics/monitor.ts";
import { Operator } from "./operator.ts";
import { BrokerTime } from "./runtime/connection_keeper.ts";
import { observing } from "./runtime/observe.ts";
import { untilHeld, waitOutHold } from "./runtime/restore_hold.ts";
import { PACING } from "./runtime/work_queue.ts";

/** The program's dependencies and settings. */
export interface RunOptions {
  readonly config: Pick<OperatorConfig, "bounds" | "fleetSize" | "groups" | "metrics" | "replicas">;
  /** Selects the Kubernetes store. */
  readonly cluster?: ClusterAccess | undefined;
  /** Turns on observe mode, and receives each write instead of NATS. */
  readonly observe?: ((line: string) => void) | undefined;
  /** Receives each write while a restore keeps the operator in observe mode. */
  readonly observeOnHold?: (line: string) => void;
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
      await serveOrHold(bus, options, monitor, AbortSignal.any([signal, lifetime.signal]));
    } catch (error) {
      if (signal.aborted || !lifetime.signal.aborted) throw error;
    } finally {
      unlisten();
      await bus.close();
    }
    if (!signal.aborted) options.log.warn("the NATS connection was closed, opening a new one");
  }
}

/** Starts over whenever a restore puts the operator on hold, the hold ends, or the fleet moves to another store. */
async function serveOrHold(
  bus: Bus & BusAdmin,
  options: RunOptions,
  monitor: Monitor,
  signal: AbortSignal,
): Promise<void> {
  const { config: { fleetSize, replicas }, log, observeOnHold = () => {} } = options;
  if (options.observe !== undefined) return await serve(bus, bus, options, monitor, signal);
  while (!signal.aborted) {
    const hold = await untilDone("reach JetStream", () => bus.restoreHold(), log, signal);
    const changed = new AbortController();
    const until = AbortSignal.any([signal, changed.signal]);
    const unlessChanged = (error: unknown) => {
      if (error !== changed.signal.reason) throw error;
    };
    monitor.isOnHold = hold !== "none";
    monitor.bus = monitor.isOnHold ? bus : undefined;
    if (hold === "none") {
      await serveOrStandBy(bus, untilHeld(bus, () => changed.abort()), options, monitor, until).catch(unlessChanged);
      continue;
    }
    log.warn("NATS was restored from a backup: only observing until 'fleetctl nats resume'", { hold });
    await Promise.all([
      waitOutHold(bus, hold, () => bus.ensureBuckets(BUCKET_SPECS, fleetSize, replicas), until).finally(() =>
        changed.abort()
      ),
      // With a monitor of its own, so that an operator on hold does not report itself ready.
      hold === "restored" &&
      serve(bus, bus, { ...options, observe: observeOnHold }, new Monitor(), until).catch(unlessChanged),
    ]).finally(() => changed.abort());
  }
}

/** Serves only if the operator's store is the active one. Returns when that changes. */
async function serveOrStandBy(
  bus: Bus,
  admin: BusAdmin,
  options: RunOptions,
  monitor: Monitor,
  signal: AbortSignal,
): Promise<void> {
  const { cluster, config: { fleetSize, replicas }, log } = options;
  const own: StoreId = { namespace: cluster?.namespace };
  const active = await untilDone(
    "create the buckets",
    async () => {
      await admin.ensureBuckets(BUCKET_SPECS, fleetSize, replicas);
      return await claimStore(bus, own);
    },
    log,
    signal,
  );
  const ended = new AbortController();
  const until = AbortSignal.any([signal, ended.signal]);
  const moved = untilMoved(bus, active, until).finally(() => ended.abort());
  try {
    if (active.namespace === own.namespace) return await serve(bus, admin, options, monitor, until);
    monitor.bus = bus;
    monitor.standby = `standing by: the fleet is in ${storeName(active)}`;
    log.warn(`${monitor.standby}; stop this operator, or move the fleet with 'fleetctl export' and 'import'`);
    await moved;
  } catch (error) {
    if (error !== ended.signal.reason) throw error;
  } finally {
    monitor.standby = undefined;
    ended.abort();
  }
}

/** Also returns when the signal aborts, or NATS has lost a namespace's claim. */
async function untilMoved(bus: Bus, from: StoreId, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      await systemClock.sleep(ACTIVE_STORE_POLL_MS, signal);
      if (bus.connected && (await readActiveStore(bus))?.namespace !== from.namespace) return;
    } catch (error) {
      if (!signal.aborted && !isFleetError(error)) throw error;
    }
  }
}

async function serve(
  bus: Bus,
  admin: BusAdmin,
  options: RunOptions,
  monitor: Monitor,
  signal: AbortSignal,
): Promise<void> {
  const { config: { bounds, fleetSize, groups, replicas }, log, observe } = options;
  const buckets = { specs: BUCKET_SPECS, fleetSize, replicas };
  if (observe === undefined) {
    await recordVersion(bus).catch((error) => log.warn("cannot record the version", { error: errorText(error) }));
  }
  monitor.bus = bus;
  // A scheduled run's deadline counts from its creation time, which must not depend on this machine's clock.
  const time = new BrokerTime(bus);
  const store = await untilDone("open the resource store", () => openOperatorStore(bus, time, options), log, signal);
  using _store = { [Symbol.dispose]: () => store.close?.() };
  const operator = new Operator({
    ...(observe === undefined ? { bus, store, admin } : observing({ bus, store }, observe, fleetSize)),
    buckets,
    time,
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
    namespace: store.namespace,
  });
  using _ = monitor.follow(() => operator.state);
  await operator.run(signal);
  log.info("operator stopped");
}

/** For `fleetctl version`. A mere restart writes nothing, so the entry's time is that of the upgrade. */
async function recordVersion(bus: Bus): Promise<void> {
  const bucket = await bus.bucket(BUCKETS.resources);
  const text = JSON.stringify({ version: BUILD_VERSION, form: BUILD_FORM } satisfies OperatorInfo);
  const stored = await bucket.get(OPERATOR_INFO_KEY);
  if (new TextDecoder().decode(stored?.value) === text) return;
  await bucket.put(OPERATOR_INFO_KEY, new TextEncoder().encode(text));
}

function openOperatorStore(bus: Bus, time: BrokerTime, { cluster, log, observe }: RunOptions): Promise<ResourceStore> {
  return openStore({
    bus,
    nowMs: () => time.nowMs(),
    cluster,
    role: observe === undefined ? "operator" : "observer",
    clusterOptions: {
      onWatchState: (watch, error) =>
        error === undefined
          ? log.state(`watch ${watch}`, "watching again", { watch })
          : log.state(`watch ${watch}`, "cannot watch", { watch, code: error.code, error: errorText(error) }, "warn"),
    },
  });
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
