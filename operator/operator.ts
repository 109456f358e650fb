/**
 * Wires the controllers together and runs their informers and queues. The operator has no state of its own: it rebuilds
 * its caches on every start, and any number of operators can run at once.
 *
 * @module
 */
import type { BucketSpec } from "../contracts/buckets.ts";
import { errorText, isFleetError } from "../contracts/core/errors.ts";
import { ORPHAN_SETTLE_MS } from "../contracts/core/limits.ts";
import type { LivenessBounds } from "../fleet/liveness/liveness.ts";
import { onAbort } from "../lib/async.ts";
import type { Bus, BusAdmin } from "../lib/bus/port.ts";
import { type Clock, systemClock } from "../lib/deadline.ts";
import { Informer, type RunnableInformer } from "../lib/informer.ts";
import { DeploymentCache } from "./cache/deployment_cache.ts";
import { FleetCache } from "./cache/fleet_cache.ts";
import { requireGroupsNotLost } from "./cache/lost_groups.ts";
import { HeartbeatCompactor } from "./cleanup/heartbeat_compactor.ts";
import { Sweeper } from "./cleanup/sweeper.ts";
import { sendHeartbeats } from "./control_plane/alarms.ts";
import type { OperatorContext } from "./controller/context.ts";
import { UnreadableResources } from "./controller/unreadable_resources.ts";
import { Deployments } from "./deployments/deployments.ts";
import { Devices } from "./devices/devices.ts";
import type { Joins } from "./devices/joins.ts";
import { Durations } from "./metrics/durations.ts";
import type { OperatorState } from "./metrics/monitor.ts";
import { Releases } from "./releases/releases.ts";
import { createRecorder } from "./history/records.ts";
import { BrokerTime } from "./runtime/broker_time.ts";
import { ConnectionKeeper } from "./runtime/connection_keeper.ts";
import { Interner, MalformedLog } from "./runtime/documents.ts";
import { bindOnce } from "./runtime/recent_reads.ts";
import { PACING, type Reconcile, RECONCILE_CONCURRENCY, WorkQueue } from "./runtime/work_queue.ts";
import { Schedules } from "./schedules/schedules.ts";
import { Tasks } from "./tasks/tasks.ts";
import { UpgradeTimes } from "./tasks/upgrade_times.ts";

/**
 * How many items each work queue processes at once when resources are stored in NATS rather than Kubernetes. A high
 * number is efficient: concurrent items share system calls, and one check tells several items that their data is up to
 * date.
 */
const NATS_CONCURRENCY = 128;

/** The dependencies and settings of an {@link Operator}. */
export interface OperatorOptions
  extends Pick<OperatorContext, "store" | "groups" | "statusWriteIntervalMs" | "foreignWriteSettleMs" | "log"> {
  readonly bus: Bus;
  /** Used to create and clean up the NATS buckets. Absent when the operator runs read-only. */
  readonly admin?: BusAdmin;
  readonly buckets: { readonly specs: readonly BucketSpec[]; readonly fleetSize: number; readonly replicas: number };
  readonly bounds: LivenessBounds;
  readonly joins?: Joins | undefined;
  /**
   * How long to wait before treating a task run's missing data, such as its plan, as lost rather than delayed, in ms.
   * Default {@link ORPHAN_SETTLE_MS}.
   */
  readonly taskSettleMs?: number;
  /**
   * An estimate of the NATS server's clock, which the operator keeps up to date. Pass one in if the resource store
   * needs the same clock.
   */
  readonly time?: BrokerTime;
  readonly clock?: Clock;
}

/** Runs the control plane's controllers. An instance uses the same NATS client (`options.bus`) all its life. */
export class Operator {
  readonly #context: OperatorContext;
  readonly #informers: RunnableInformer[] = [];
  readonly #queues = new Map<string, WorkQueue>();
  readonly #unreadable: UnreadableResources;
  readonly #durations: Durations;
  readonly #deploymentCache: DeploymentCache;
  readonly #time: BrokerTime;
  readonly #keeper: ConnectionKeeper;
  readonly #devices: Devices;
  readonly #deployments: Deployments;
  readonly #tasks: Tasks;
  readonly #upgradeTimes: UpgradeTimes;
  readonly #schedules: Schedules;
  readonly #sweeper: Sweeper;
  readonly #compactor: HeartbeatCompactor | undefined;

  constructor(options: OperatorOptions) {
    const { admin, bounds, buckets, bus, clock = systemClock, taskSettleMs = ORPHAN_SETTLE_MS, ...shared } = options;
    const { log } = shared;
    const time = this.#time = options.time ?? new BrokerTime(bus, clock, bounds.staleAfterMs);
    this.#durations = new Durations(time, clock);
    const context: OperatorContext = this.#context = {
      ...shared,
      bucket: bindOnce(bus),
      space: admin?.space,
      unavailable: admin?.unavailable,
      fleet: new FleetCache(clock),
      time,
      durations: this.#durations,
      interner: new Interner(buckets.fleetSize),
      malformed: new MalformedLog(log, buckets.fleetSize, clock),
      clock,
      inform: (source, handlers) => {
        const options = { ...PACING, clock, log };
        this.#informers.push(new Informer(this.#unreadable.track(source), handlers, options));
      },
      queue: (what, reconcile) => this.#addQueue(what, reconcile),
    };
    this.#unreadable = new UnreadableResources(context);
    const deployments = this.#deploymentCache = new DeploymentCache(clock);
    // The order of construction matters: at startup, the controllers load their caches in this order.
    const releases = new Releases(context, () => this.#devices, (id) => deployments.changesOn(id));
    const onPlacement = (id: string) => {
      this.#deployments.enqueueDevice(id);
      this.#tasks.onDevice(id);
    };
    const onPresence = (id: string) => this.#deployments.onPresence(id);
    // Detects that Kubernetes has lost a Device resource. A missing Device counts as lost if nobody deleted it and NATS
    // still has the device's desired state. The check does not apply if resources are stored in NATS, which would lose
    // the Device and its desired state together.
    const isLost = (id: string) =>
      shared.store.id.kind === "kubernetes" && deployments.desiredState(id).entries.size > 0 &&
      !context.fleet.isDeleted(id);
    const upgradeTimes = this.#upgradeTimes = new UpgradeTimes(context, (id) => {
      context.fleet.forgetRestarts(id);
      this.#devices.enqueue(id);
    });
    this.#devices = new Devices({
      ...context,
      bounds,
      releases,
      onPlacement,
      onPresence,
      isLost,
      requireGroupsNotLost: (device) => requireGroupsNotLost(context.groups, deployments, device),
      otherFacts: (id) => ({
        awaitsGeneration: deployments.awaitsGeneration(id),
        desiredSchema: deployments.desiredSchemaOf(id),
        entryAtMs: deployments.unansweredAtMs(id),
        workloadHealth: deployments.healthOf(id),
        systemUpgradedAtMs: upgradeTimes.of(id),
        keptPackages: upgradeTimes.keptPackagesOf(id),
        systemChangedAtMs: upgradeTimes.changeOf(id),
        rebootOrderedAtMs: upgradeTimes.rebootOf(id),
      }),
      joins: options.joins,
    });
    // Rechecks a device's liveness when it gets new desired state (an entry), if it has its own heartbeat interval.
    // Such a device is on a metered link and rarely sends heartbeats, but it must still respond promptly. The recheck
    // lets the operator notice a missing response before the next heartbeat is due. The entries also decide whether a
    // release that the device has yet to install is too old for it.
    const onEntry = (id: string) => {
      const { desiredReason, heartbeatIntervalMs } = context.fleet.device(id)?.device?.status ?? {};
      const awaitsRelease = desiredReason === "Pending" || desiredReason === "ReleaseTooOld";
      if (heartbeatIntervalMs !== undefined || awaitsRelease) this.#devices.enqueue(id);
    };
    this.#deployments = new Deployments(
      {
        ...context,
        heartbeatIntervalMs: bounds.heartbeatIntervalMs,
        onEntry,
        onHealth: (id) => this.#devices.enqueue(id, "low"),
        hasSeenAll: () => this.#devices.hasSeenAll,
      },
      deployments,
    );
    // A device gets no secrets while it is revoked, so it is reconciled when its revocation ends.
    if (options.joins) {
      options.joins.onUnrevoked = (id) => this.#deployments.enqueueDevice(id);
      options.joins.onJoin = (id) => this.#devices.onJoin(id);
    }
    this.#tasks = new Tasks({ ...context, ...PACING, settleMs: taskSettleMs, deployments, upgradeTimes });
    this.#schedules = new Schedules({ ...context, record: createRecorder(context, "tick") });
    const isCurrent = () => this.state.current;
    this.#sweeper = new Sweeper({ ...context, specs: buckets.specs, deployments, isCurrent });
    this.#compactor = admin && new HeartbeatCompactor(context, admin.space);
    time.onStep(({ byMs }) => {
      log.warn("the NATS server's clock has stepped, or this machine was suspended", { byMs });
      // The server's clock has jumped (stepped), so the queues' timers are wrong. The queues have already turned dates,
      // such as a task's deadline, into delays on the monotonic clock. Reconcile everything to set the timers again.
      this.#resync();
    });
    this.#keeper = new ConnectionKeeper({
      bus,
      time,
      ensureBuckets: async () => await admin?.ensureBuckets(buckets.specs, buckets.fleetSize, buckets.replicas),
      onReady: () => this.#resume(),
      onAway: () => this.#pause(),
      retry: PACING.retry,
      clock,
      log,
    });
  }

  /** The state that probes and metrics report. */
  get state(): OperatorState {
    const { fleet, time } = this.#context;
    const connected = time.watchedSinceMs !== null;
    return {
      connected,
      current: connected && this.#informers.every((informer) => informer.isCurrent),
      queues: this.#queues,
      durations: this.#durations,
      nowMs: time.nowMs(),
      fleet,
      deployments: this.#deploymentCache,
      tasks: this.#tasks,
      schedules: this.#schedules.byName,
      unreadable: this.#unreadable.size,
      buckets: this.#sweeper.usage,
    };
  }

  /** Counters for logs and measurements. */
  get figures(): Readonly<Record<"devices" | "waiting" | "failing" | "malformed", number>> {
    return {
      devices: this.#context.fleet.size,
      waiting: this.#queues.values().reduce((sum, queue) => sum + queue.size, 0),
      failing: this.#queues.values().reduce((sum, queue) => sum + queue.failing, 0),
      malformed: this.#context.malformed.count,
    };
  }

  /** Runs until the signal aborts and the reconciles in progress have finished. */
  async run(signal: AbortSignal): Promise<void> {
    const { groups, log } = this.#context;
    this.#pause();
    const unsubscribe = groups.onChange((id) => {
      this.#devices.enqueue(id);
      this.#deployments.enqueueDevice(id);
    });
    // The watches end only after the last write, because `fleetctl nats resume` takes their end as proof of that.
    const watches = new AbortController();
    let working: Promise<unknown> = Promise.resolve();
    const endWatches = () => watches.abort(signal.reason);
    onAbort(signal, () => void working.then(endWatches, endWatches));
    try {
      const watching = [this.#keeper.run(signal), this.#time.run(signal), groups.run(signal)];
      await this.#compactor?.recover(signal);
      // Fill the caches one at a time. Downloading their data all at once would overflow the broker's buffer for this
      // connection.
      for (const informer of this.#informers) {
        watching.push(informer.run(watches.signal));
        await informer.synced;
      }
      if (!signal.aborted) log.info("caches are synced", this.figures);
      // The queues start only now, because a decision based on half-filled caches would be wrong.
      working = Promise.all([
        ...this.#queues.values().map((queue) => queue.run(signal)),
        this.#sweeper.run(signal),
        this.#compactor?.run(signal),
        this.#upgradeTimes.catchUp(),
        sendHeartbeats(this.#context, () => this.state.current, signal),
      ]);
      await Promise.all([working, ...watching]);
    } finally {
      unsubscribe();
      await this.#tasks.close();
    }
  }

  #pause(): void {
    for (const queue of this.#queues.values()) queue.pause();
  }

  #resume(): void {
    for (const queue of this.#queues.values()) queue.resume();
    this.#resync();
  }

  #resync(): void {
    for (const controller of [this.#devices, this.#deployments, this.#tasks, this.#schedules]) controller.resync();
  }

  #addQueue(what: string, reconcile: Reconcile): WorkQueue {
    const { clock, log } = this.#context;
    const onError = (key: string, error: unknown) => {
      const { code, retry } = isFleetError(error) ? error : {};
      // A full bucket does not fix itself, so log it as an error. The message is the same for every queued item, so log
      // it once per queue.
      if (code === "E_BUS_FULL") {
        return log.state(`full ${what}`, "cannot reconcile", { what, code, error: errorText(error) }, "error");
      }
      if (code === "E_STORE_AUTH") {
        return log.state(`login ${what}`, "the API server refuses a request: check login and RBAC", { what }, "error");
      }
      // An outage is logged once for all keys; any other error is logged for its key.
      if (retry === "transient") return log.state(`reconcile ${what}`, "cannot reconcile now", { what, code }, "warn");
      const fields = { [what]: key, code, error: errorText(error) };
      log.state(`reconcile ${what} ${key}`, "cannot reconcile", fields, "error");
    };
    const handle = this.#durations.instrument(what, reconcile);
    const concurrency = this.#context.store.id.kind === "embedded" ? NATS_CONCURRENCY : RECONCILE_CONCURRENCY;
    const queue = new WorkQueue({ ...PACING, concurrency, handle, onError, clock });
    this.#queues.set(what, queue);
    return queue;
  }
}
