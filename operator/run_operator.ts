/**
 * The operator's main loop. It opens a new NATS connection whenever the NATS client closes the old one for good.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../contracts/buckets.ts";
import { BUILD_FORM, BUILD_VERSION } from "../contracts/core/build_info.ts";
import { errorText, isFleetError } from "../contracts/core/errors.ts";
import { OPERATOR_CAPABILITIES, OPERATOR_INFO_KEY, type OperatorInfo } from "../contracts/resources/operator_info.ts";
import { openStore } from "../fleet/access/open_store.ts";
import { EMBEDDED_STORE, kubernetesStore, type ResourceStore } from "../fleet/ports/resource_store.ts";
import type { ClusterAccess } from "../fleet/stores/kubernetes/kubeconfig.ts";
import { ownFields } from "../fleet/resources/known_fields.ts";
import { pause } from "../lib/async.ts";
import { busError } from "../lib/bus/bus_error.ts";
import type { Bus, BusAdmin } from "../lib/bus/port.ts";
import { backoffMs, systemClock } from "../lib/deadline.ts";
import type { Logger } from "../lib/log.ts";
import { BucketGroupSource, deviceSpecGroups } from "./cache/group_source.ts";
import type { OperatorConfig } from "./config.ts";
import { followAccessRules } from "./control_plane/access_rules.ts";
import { type AlarmContext, ignoreOutage, maintainAlarm } from "./control_plane/alarms.ts";
import {
  backupCheck,
  calloutCheck,
  certificateCheck,
  diskCheck,
  handshakeCheck,
  lossCheck,
  RefusedStatuses,
  replicaCheck,
} from "./control_plane/checks.ts";
import { detectRestores, stopOnRestore, takeRole, waitOutRestoreHold } from "./control_plane/role.ts";
import { SettingsClaim } from "./control_plane/shared_settings.ts";
import { Joins } from "./devices/joins.ts";
import { listen } from "./metrics/listener.ts";
import { Monitor } from "./metrics/monitor.ts";
import { Operator } from "./operator.ts";
import { BrokerTime } from "./runtime/broker_time.ts";
import { makeReadOnly } from "./runtime/observe.ts";
import { PACING } from "./runtime/work_queue.ts";

/**
 * How often the operator checks whether the fleet has moved its resources between NATS and Kubernetes, in ms. After a
 * move, the operators of the old store and of the new store can both be active for this long.
 */
const ACTIVE_STORE_POLL_MS = 2_000;

/** The program's dependencies and settings. */
export interface RunOptions {
  readonly config: Pick<OperatorConfig, "bounds" | "fleetSize" | "groups" | "metrics" | "replicas">;
  /** If set, the operator keeps the fleet's resources in this Kubernetes cluster instead of in NATS. */
  readonly cluster?: ClusterAccess | undefined;
  /**
   * If set, the operator runs read-only. It passes a description of each write to this callback instead of performing
   * it.
   */
  readonly observe?: ((line: string) => void) | undefined;
  /**
   * After a backup is restored, the operator runs read-only. This callback gets a description of each write that it
   * skips.
   */
  readonly observeOnRestoreHold?: (line: string) => void;
  /** The path of a file whose modification time shows when the last backup was taken. */
  readonly backupStamp?: string | undefined;
  /** Connects, however long that takes. Rejects with the signal's reason when it aborts. */
  readonly connect: (signal: AbortSignal) => Promise<Bus & BusAdmin>;
  readonly log: Logger;
}

/**
 * Runs until the signal aborts and the work in progress has finished.
 *
 * @throws {FleetError} `E_BUS_BUCKET_CONFLICT` if a bucket's configuration cannot be corrected, or `E_LISTEN` if the
 * metrics port cannot be opened
 */
export async function runOperator(options: RunOptions, signal: AbortSignal): Promise<void> {
  const monitor = new Monitor();
  const claim = new SettingsClaim(options.config);
  // A read-only operator (`observe`) serves no metrics or health probes. It usually shares its configuration with a
  // real operator, and monitoring must not mistake it for that one.
  const metrics = options.observe === undefined ? options.config.metrics : undefined;
  await using _listener = metrics && listen(metrics, monitor, options.log);
  while (!signal.aborted) {
    const bus = await options.connect(signal);
    const lifetime = new AbortController();
    const unlisten = bus.onStatus(({ kind }) => {
      if (kind === "closed") lifetime.abort();
    });
    try {
      await serveInRole(bus, { ...options, monitor, claim }, AbortSignal.any([signal, lifetime.signal]));
    } catch (error) {
      if (signal.aborted || !lifetime.signal.aborted) throw error;
    } finally {
      unlisten();
      await bus.close();
    }
    if (!signal.aborted) options.log.warn("the NATS connection was closed, opening a new one");
  }
}

/** The options and state of the operator process, which are kept when its NATS connection is replaced. */
interface Process extends RunOptions {
  readonly monitor: Monitor;
  readonly claim: SettingsClaim;
}

function alarmContextOf(bus: Bus, { monitor }: Process): AlarmContext {
  return { bus, clock: systemClock, raised: monitor.alarms };
}

/**
 * Runs the operator in its current role: active, on standby, or read-only after a backup was restored. Chooses the role
 * again when read-only mode begins or ends, or when the fleet's resource store or settings change.
 */
async function serveInRole(bus: Bus & BusAdmin, process: Process, signal: AbortSignal): Promise<void> {
  if (process.observe !== undefined) return await serve(bus, bus, process, signal);
  while (!signal.aborted) {
    const changed = new AbortController();
    const end = () => changed.abort();
    const ignoreRoleChange = (error: unknown) => error === changed.signal.reason ? [] : Promise.reject(error);
    const duties = await startDuties(bus, process, end, AbortSignal.any([signal, changed.signal])).catch(
      ignoreRoleChange,
    );
    // When one background job ends or fails, stop the others. Wait for all of them before throwing, so that none is
    // still running when the operator changes its role, for example from active to standby.
    await Promise.allSettled(duties.map((duty) => duty.finally(end)));
    for (const duty of duties) await duty.catch(ignoreRoleChange);
  }
}

/**
 * Determines the operator's role and starts that role's background jobs. The operator is either active, on standby, or
 * read-only after a backup was restored.
 *
 * @returns one promise per job. The first promise resolves when the role must be determined again
 */
async function startDuties(
  bus: Bus & BusAdmin,
  process: Process,
  onRestore: () => void,
  signal: AbortSignal,
): Promise<Promise<void>[]> {
  const { claim, cluster, config: { fleetSize, replicas }, log, monitor, observeOnRestoreHold = () => {} } = process;
  const alarms = alarmContextOf(bus, process);
  const hold = await retryUntilDone("reach JetStream", () => bus.restoreHold(), log, signal);
  const followRules = () => followAccessRules(optionalBucket(bus, bus, BUCKETS.accessRules), alarms, log, signal);
  monitor.bus = hold === "none" ? undefined : bus;
  if (hold !== "none") {
    if (hold === "resuming") log.warn("pausing until 'fleetctl nats resume' has finished");
    else log.warn("NATS was restored from a backup: only observing until 'fleetctl nats resume'", { hold });
    // After a restore the operator runs read-only, and must not pass its readiness probe. So it reports to a throwaway
    // `Monitor`, which the probe does not read.
    const observer = { ...process, observe: observeOnRestoreHold, monitor: new Monitor() };
    // The backup may name an older operator. Users apply their manifests before they resume, and `fleetctl` would refuse
    // the fields which that operator lacked.
    if (hold === "restored") await recordVersion(bus, process);
    return [
      waitOutRestoreHold(bus, hold, () => bus.ensureBuckets(BUCKET_SPECS, fleetSize, replicas), signal),
      maintainAlarm(alarms, "hold", () => ({ hold }), signal),
      ...hold === "restored"
        ? [
          serve(bus, bus, observer, signal),
          followJoins(createJoins(bus, bus, undefined, log), alarms, signal),
          followRules(),
        ]
        : [],
    ];
  }
  const isRestored = await retryUntilDone("reach JetStream", () => detectRestores(bus, bus), log, signal);
  const admin = stopOnRestore(bus, isRestored, onRestore);
  const store = cluster === undefined ? EMBEDDED_STORE : kubernetesStore(cluster.namespace);
  const role = await retryUntilDone("create the buckets", () => takeRole(bus, admin, store, claim), log, signal);
  const outdated = waitUntilOutdated(async () => await isRestored() || await role.isOutdated(), signal);
  if (role.standby === undefined) {
    return [outdated, ...checkServers(alarms, bus, process, signal), followRules(), serve(bus, admin, process, signal)];
  }
  monitor.bus = bus;
  log.warn(`standing by: ${role.standby.reason}`, { remedy: role.standby.remedy });
  const alarm = { ...role.standby, since: new Date().toISOString() };
  return [outdated, maintainAlarm(alarms, "standby", () => alarm, signal)];
}

/**
 * Waits until the operator must choose between active and standby again, for example because the fleet's settings have
 * changed. Also returns when the signal aborts.
 */
async function waitUntilOutdated(isOutdated: () => Promise<boolean>, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await pause(systemClock, ACTIVE_STORE_POLL_MS, signal);
    if (!signal.aborted && await isOutdated().catch(ignoreOutage)) return;
  }
}

function* checkServers(alarms: AlarmContext, admin: BusAdmin, { backupStamp, monitor }: Process, signal: AbortSignal) {
  const { bus, clock } = alarms;
  const { servers, unavailable } = admin;
  yield maintainAlarm(
    alarms,
    "buckets",
    () => unavailable?.size ? { unavailable: [...unavailable] } : undefined,
    signal,
  );
  yield maintainAlarm(alarms, "disk", diskCheck(bus, clock, servers), signal);
  yield maintainAlarm(alarms, "backup", backupCheck(bus, backupStamp, clock), signal);
  if (servers === undefined) return;
  const heartbeatsCheck = async () => await servers.isReplicatedInMemory(BUCKETS.deviceHeartbeat) ? {} : undefined;
  yield maintainAlarm(alarms, "heartbeats", heartbeatsCheck, signal);
  yield maintainAlarm(alarms, "replicas", replicaCheck(servers, clock), signal);
  const expectsCallout = () => servers.expectsCallout && !unavailable?.has(BUCKETS.logins);
  yield maintainAlarm(alarms, "callout", calloutCheck(bus, clock, expectsCallout), signal);
  yield maintainAlarm(alarms, "handshake", handshakeCheck(servers, clock, signal), signal);
  const onExpiry = (atMs: number | undefined) => monitor.certificateExpiresAtMs = atMs;
  yield maintainAlarm(alarms, "certificate", certificateCheck(servers, clock, onExpiry, signal), signal)
    .finally(() => onExpiry(undefined));
}

async function serve(bus: Bus, admin: BusAdmin, options: Process, signal: AbortSignal): Promise<void> {
  const { config: { bounds, fleetSize, groups, replicas }, log, monitor, observe } = options;
  const buckets = { specs: BUCKET_SPECS, fleetSize, replicas };
  if (observe === undefined) await recordVersion(bus, options);
  monitor.bus = bus;
  // The store timestamps new resources with the NATS server's clock. A scheduled task's deadline is computed from that
  // timestamp, so a wrong local clock must not affect it.
  const time = new BrokerTime(bus, systemClock, bounds.staleAfterMs);
  const refused = new RefusedStatuses(systemClock);
  const store = await retryUntilDone(
    "open the resource store",
    () => openOperatorStore(bus, admin, time, refused, options),
    log,
    signal,
  );
  using _store = { [Symbol.dispose]: () => store.close?.() };
  const joins = observe === undefined ? createJoins(bus, admin, store, log) : undefined;
  const operator = new Operator({
    ...(observe === undefined ? { bus, store, admin } : makeReadOnly({ bus, store }, observe, fleetSize)),
    buckets,
    time,
    joins,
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
    namespace: store.id.kind === "kubernetes" ? store.id.namespace : undefined,
  });
  using _ = monitor.follow(() => operator.state);
  await Promise.all([
    operator.run(signal),
    observe === undefined &&
    maintainAlarm(alarmContextOf(bus, options), "lost", lossCheck(store, () => operator.state), signal),
    observe === undefined && maintainAlarm(alarmContextOf(bus, options), "statuses", () => refused.alarm(), signal),
    joins && followJoins(joins, alarmContextOf(bus, options), signal),
  ]);
  log.info("operator stopped");
}

/** Opens a bucket. If it is known to be unavailable, that fails without asking NATS, which logs each denied request. */
function optionalBucket(bus: Bus, admin: BusAdmin, name: BucketName) {
  return () =>
    admin.unavailable?.has(name) ? Promise.reject(busError("E_BUS_NO_BUCKET", `Cannot use ${name}`)) : bus.bucket(name);
}

function createJoins(bus: Bus, admin: BusAdmin, store: ResourceStore | undefined, log: Logger): Joins {
  return new Joins({ bucket: optionalBucket(bus, admin, BUCKETS.logins), store, clock: systemClock, log });
}

async function followJoins(joins: Joins, alarms: AlarmContext, signal: AbortSignal): Promise<void> {
  await Promise.all([joins.run(signal), maintainAlarm(alarms, "joins", () => joins.alarm(), signal)]);
}

/**
 * Stores the operator's version and known fields for `fleetctl`. Nothing is written if they are unchanged, so the
 * entry's timestamp shows the last upgrade rather than the last restart.
 */
async function recordVersion(bus: Bus, { config, log }: RunOptions): Promise<void> {
  const abilities = { capabilities: OPERATOR_CAPABILITIES, ...ownFields() };
  const groupSource = config.groups.source;
  const info: OperatorInfo = { version: BUILD_VERSION, form: BUILD_FORM, groupSource, ...abilities };
  const text = JSON.stringify(info);
  try {
    const bucket = await bus.bucket(BUCKETS.resources);
    const stored = await bucket.get(OPERATOR_INFO_KEY);
    if (new TextDecoder().decode(stored?.value) === text) return;
    await bucket.put(OPERATOR_INFO_KEY, new TextEncoder().encode(text));
  } catch (error) {
    log.warn("cannot record the version", { error: errorText(error) });
  }
}

function openOperatorStore(
  bus: Bus,
  { space }: BusAdmin,
  time: BrokerTime,
  refused: RefusedStatuses,
  { cluster, log, observe }: RunOptions,
): Promise<ResourceStore> {
  return openStore({
    bus,
    space,
    nowMs: () => time.nowMs(),
    cluster,
    role: observe === undefined ? "operator" : "observer",
    clusterOptions: {
      onStatusRefused: (error) => refused.add(errorText(error), time.nowMs()),
      onWatchState: (watch, error) =>
        error === undefined
          ? log.state(`watch ${watch}`, "watching again", { watch })
          : log.state(`watch ${watch}`, "cannot watch", { watch, code: error.code, error: errorText(error) }, "warn"),
    },
  });
}

/**
 * Retries `work` with backoff, for example while NATS is unreachable. Bucket conflicts and bugs are not retried.
 * Rejects with the signal's reason if the signal aborts.
 */
async function retryUntilDone<T>(what: string, work: () => Promise<T>, log: Logger, signal: AbortSignal): Promise<T> {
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
