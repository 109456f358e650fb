/**
 * Wires together the parts of an agent that is connected to NATS.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import type { WorkloadSupport } from "../../contracts/devices/device.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError } from "../../contracts/core/errors.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { deviceSecretKey } from "../../contracts/containers/secrets.ts";
import type { Bus, BusStatus, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { ProcessLock } from "../../lib/durable/process_lock.ts";
import { digestFile } from "../../lib/durable/sha256_stream.ts";
import type { Logger } from "../../lib/log.ts";
import { memoize } from "../../lib/memoize.ts";
import type { Notifier } from "../../lib/systemd/notify.ts";
import type { AgentConfig } from "../config.ts";
import type { LogService } from "../logs/log_service.ts";
import { MoveFollower, type MovePorts } from "../moving/move_follower.ts";
import type { PodmanSpace } from "../podman/disk/podman_space.ts";
import type { ContainerEngine } from "../podman/port.ts";
import { AcknowledgedFile } from "../reporting/acknowledged_file.ts";
import { ClockSkew } from "../reporting/clock_skew.ts";
import { type DeviceFacts, DeviceInfoPublisher } from "../reporting/device_info.ts";
import { fullerDisk, measureDiskUse, separateStorage } from "../reporting/disk_use.ts";
import { DiskWatch } from "../reporting/disk_watch.ts";
import { Blockers, HeartbeatLoop } from "../reporting/heartbeat.ts";
import { readHostSettings } from "../reporting/host_settings.ts";
import { Metering } from "../reporting/metering.ts";
import { OutageReporter } from "../reporting/outage_reporter.ts";
import { PackagePublisher } from "../reporting/package_publisher.ts";
import { Rereads } from "../reporting/rereads.ts";
import { RewindGuard } from "../reporting/rewind_guard.ts";
import { credentialsExpireAt, diskProblem, freeBytes, gatherVitals } from "../reporting/vitals.ts";
import { SupportProbe } from "../reporting/workload_support.ts";
import type { LastDrain } from "../upgrade/agent_rules.ts";
import { AgentUpgrades, InstallSpace } from "../upgrade/agent_upgrades.ts";
import { IntentLoop } from "../upgrade/intent_loop.ts";
import { SystemUpgrades } from "../upgrade/system_upgrades.ts";
import { type UpdaterClient, UpdaterMonitor } from "../upgrade/updater_client.ts";
import type { SupportService } from "../support/support_service.ts";
import { readUptimeMs } from "../upgrade/uptime.ts";
import { measureUsage } from "../usage/measure_usage.ts";
import { serveUsage } from "../usage/usage_service.ts";
import { viewsWithoutEngine } from "../workloads/report/deployment_view.ts";
import { type DesiredState, NO_DESIRED_STATE } from "../workloads/desired_state.ts";
import { DesiredStateFollower } from "../workloads/desired/desired_state_follower.ts";
import { newSchemaInUse, ObservedRecords, withoutNewSchemas } from "../workloads/desired/new_schemas.ts";
import type { FormerIds } from "../workloads/former_ids.ts";
import { MutationGate } from "../workloads/mutation_gate.ts";
import { plainState } from "../workloads/desired/plain_workload.ts";
import { StatusPublisher } from "../workloads/report/status_publisher.ts";
import { WorkloadLoop } from "../workloads/loop/workload_loop.ts";
import type { AgentBuckets, Connector } from "./connect_nats.ts";
import type { GuardStatusFile } from "./guard_status.ts";
import { deviceOptions } from "./offline_workloads.ts";
import type { ReadinessReporter } from "./readiness.ts";
import type { TokenKeeper } from "./token_keeper.ts";
import { LoopProgress } from "./watchdog.ts";

/**
 * How long to wait for the updater to accept a pending agent upgrade, in ms. It normally accepts at once. This applies
 * to an agent that seems to be crashing, which hands the upgrade over before it starts its loops.
 */
const HANDOVER_MS = 10_000;

/** The agent's connections to the outside: `main.ts` creates the real ones, tests pass fakes. */
export interface AgentPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly notifier: Notifier;
  /** Absent on a device that has no guards, such as a simulated one. */
  readonly guardStatus?: Pick<GuardStatusFile, "update">;
  readonly connect: Connector;
  /**
   * What the agent needs to follow the fleet to a new server address. If absent, it only uses the configured servers.
   */
  readonly moves?: MovePorts;
  /**
   * Provides the access token's expiry time while renewals keep failing, so that heartbeats can warn that the device
   * will be unable to log in to NATS. Set only if the agent fetches its own access tokens.
   */
  readonly tokens?: Pick<TokenKeeper, "lockoutMs"> | null;
  readonly client: UpdaterClient;
  /** The container engine. Null when the agent manages no workloads. */
  readonly engine: ContainerEngine | null;
  /** Measures Podman's disk use. If absent, the report on a nearly full disk counts Podman's files as "other". */
  readonly podmanSpace?: (() => Promise<PodmanSpace>) | undefined;
  /** The device's earlier IDs. If absent, the agent takes over nothing that was created under an earlier ID. */
  readonly formerIds?: FormerIds;
  /** Answers requests for logs. Absent if the device serves no logs. */
  readonly logs?: Pick<LogService, "serve"> | undefined;
  /** Serves remote commands and forwarded ports. */
  readonly supportService?: SupportService;
  /** Takes the single-agent lock without waiting; null if another process holds it. */
  readonly lock: (path: string) => Promise<ProcessLock | null>;
  readonly fileSystem: FileSystem;
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  /** The watchdog's interval, in ms. Null if the service manager has no watchdog for this process. */
  readonly watchdogMs: number | null;
  /** How many times the agent has started since boot, if the service manager reports it. */
  readonly restarts: number | undefined;
}

interface SessionOptions {
  readonly config: AgentConfig;
  readonly facts: DeviceFacts;
  readonly ports: AgentPorts;
  readonly bus: Bus;
  readonly buckets: AgentBuckets;
  readonly reporter: ReadinessReporter;
  readonly lastDrain: LastDrain | null;
  /** How many times the agent has started since boot, by its own count. Used if `ports.restarts` is undefined. */
  readonly starts: number | undefined;
}

function reconnectsEndedError(): FleetError {
  return new FleetError("Cannot continue: the NATS client has stopped reconnecting", {
    code: "E_BUS_CLOSED",
    retry: "transient",
    failureClass: "environment",
  });
}

export class Session {
  readonly bus: Bus;
  readonly gate = new MutationGate();
  readonly guard: RewindGuard;
  readonly progress: LoopProgress;
  readonly desired: DesiredStateFollower;
  readonly updater: UpdaterMonitor;
  readonly agentUpgrades: AgentUpgrades;
  readonly upgrades: IntentLoop;
  readonly heartbeats: HeartbeatLoop;
  readonly statuses: StatusPublisher;
  /** The loop that manages the containers. Null when the agent manages no workloads. */
  readonly workloads: WorkloadLoop | null;
  readonly moves: MoveFollower | null;
  readonly #options: SessionOptions;
  readonly #blockers = new Blockers(() => this.heartbeats.wake());
  readonly #deviceInfo: DeviceInfoPublisher;
  readonly #packages: PackagePublisher;
  readonly #clockSkew: ClockSkew;
  readonly #rereads: Rereads;
  readonly #metering: Metering;
  readonly #outage: OutageReporter;
  readonly #closed = Promise.withResolvers<never>();
  readonly #probe: SupportProbe;
  #support: WorkloadSupport | undefined;
  /** The desired state after {@link plainState} has resolved this device's variables and secrets in it. */
  #plain = NO_DESIRED_STATE;
  #kept: ObservedRecords | undefined;
  #binarySha256: string | undefined;
  #isForwardingFirst = false;

  constructor(options: SessionOptions) {
    const { bus, buckets, config: { bounds, deviceId, paths, root }, facts, lastDrain, ports } = options;
    const { client, clock, log } = ports;
    const metering = this.#metering = new Metering(log, (isOn) => {
      bus.setMetered?.(isOn);
      this.heartbeats.wake();
    });
    const rereads = this.#rereads = new Rereads({
      intervalMs: bounds.statusRereadMs,
      clock,
      isMetered: () => metering.isOn,
    });
    const shared = { deviceId, bus, blockers: this.#blockers, clock, log, metering, rereads };
    const guard = this.guard = new RewindGuard({
      ...shared,
      file: new AcknowledgedFile({ ...ports, deviceId, path: `${paths.agentStateDirectory}/acknowledged.json` }),
      publishInfo: () => this.#deviceInfo.publishAgain(),
      onProblem: (problem) => {
        this.#blockers.set("server-went-back", problem);
        this.statuses.setServerBehind(problem !== null);
      },
      onFreed: () => {
        this.#rereadAll();
        this.desired.takeAgain();
      },
    });
    const common = { ...shared, guard };
    this.#options = options;
    this.bus = bus;
    this.progress = new LoopProgress(clock, bounds.loopStallMs, () => bus.isBacklogged === true);
    this.#closed.promise.catch(() => {});
    this.#outage = new OutageReporter(log, (text) => {
      if (this.gate.isOpen) void ports.notifier.notify({ status: text });
    });
    const servesLogs = ports.logs !== undefined;
    this.#probe = new SupportProbe(options.config, ports.engine);
    this.#deviceInfo = new DeviceInfoPublisher({
      ...common,
      facts,
      servesLogs,
      bucket: buckets.deviceInfo,
      onLost: () => this.#rereadAll(),
    });
    const kernel = { release: facts.os.kernel, build: facts.kernelBuild ?? "" };
    this.#packages = new PackagePublisher({ ...common, root, kernel });
    this.#clockSkew = new ClockSkew(common);
    this.heartbeats = this.#heartbeatLoop();

    this.desired = new DesiredStateFollower({
      ...common,
      bucket: buckets.desiredState,
      folder: { fileSystem: ports.fileSystem, directory: `${paths.agentStateDirectory}/desired-state` },
      onProgress: () => this.progress.record("desired-state"),
      onChange: () => {
        this.#onNewOrders();
        this.#onDesiredStateChange();
      },
    });
    this.statuses = new StatusPublisher({
      ...common,
      bootId: facts.bootId,
      bind: () => bus.bucket(BUCKETS.deploymentStatus),
      random: ports.random,
      onProgress: () => this.progress.record("deployment-status"),
    });
    this.workloads = this.#workloadLoop();
    this.moves = ports.moves === undefined ? null : new MoveFollower({
      ...common,
      ...ports.moves,
      onProblem: (problem) => this.#blockers.set("move", problem),
      onAdopted: () => this.heartbeats.wake(),
    });

    const isReady = () => this.#isForwardingFirst || options.reporter.state.step === "ready";
    const upgrading = {
      ...common,
      bounds,
      client,
      isReady,
      wake: () => this.upgrades.wake(),
      onIntent: () => this.#onNewOrders(),
    };
    const space = new InstallSpace(ports.fileSystem, paths);
    this.updater = new UpdaterMonitor({
      ...common,
      client,
      awayAfterMs: bounds.updaterAwayAfterMs,
      onSettled: () => this.workloads?.wake(),
    });
    this.agentUpgrades = new AgentUpgrades({ ...upgrading, facts, buckets, lastDrain, space });
    const systemUpgrades = new SystemUpgrades({
      ...upgrading,
      heartbeats: this.heartbeats,
      bootId: facts.bootId,
      uptimeMs: () => readUptimeMs(root),
      freeBytes: async () => ({ usr: freeBytes(`${root}/usr`), var: freeBytes(`${root}/var`) }),
    });
    this.upgrades = new IntentLoop({
      reconcilers: [this.agentUpgrades, systemUpgrades],
      updater: this.updater,
      bounds,
      clock,
      onChange: () => this.heartbeats.wake(),
      onProgress: () => this.progress.record("upgrade"),
    });
  }

  /**
   * Gathers the device info and publishes it.
   *
   * @throws {FleetError} `E_BUS_*`
   */
  async publishInfo(): Promise<void> {
    await this.#readSupport();
    const support = await this.#options.ports.supportService?.enforcePermissions();
    // The container loop reads the records only once the agent is ready.
    const records = this.#kept?.records ?? (await this.#kept?.read())?.deployments ?? [];
    await this.#deviceInfo.publish({
      workloads: this.#support && defined({ ...this.#support, schemaInUse: newSchemaInUse(records) }),
      step: this.#options.reporter.state.step,
      blocked: this.#blockedReason(),
      binarySha256: this.#binarySha256,
      updater: this.updater.summary,
      hold: this.updater.hold,
      support,
      inventory: readHostSettings(this.#options.config.root, this.#options.facts.hostName),
      machine: this.updater.inventory,
      serverMove: this.#options.ports.moves?.book.adopted.generation,
      serverTrust: this.#options.ports.moves?.book.trust,
    });
  }

  /**
   * Hands a pending agent upgrade request (an *intent*) to the updater. An agent that seems to be crashing calls this
   * before it starts its loops, because one of them might cause the crash. Once the updater has accepted the upgrade,
   * it needs no agent to finish.
   */
  async forwardIntentFirst(signal: AbortSignal): Promise<void> {
    const { config: { bounds }, ports: { clock } } = this.#options;
    const untilMs = clock.monotonicMs() + HANDOVER_MS;
    this.#isForwardingFirst = true;
    try {
      while (clock.monotonicMs() < untilMs) {
        const state = await this.updater.poll(signal);
        if (state === null || state.busy) return;
        await this.agentUpgrades.reconcile(state, signal);
        if (!this.agentUpgrades.isActive) return;
        await clock.sleep(bounds.updaterPollActiveMs, signal);
      }
    } finally {
      this.#isForwardingFirst = false;
    }
  }

  /** Answers requests for the device's usage until the signal aborts. */
  serveUsage(signal: AbortSignal): Promise<void> {
    const { bus, config: { deviceId, root }, ports } = this.#options;
    const measure = (ending: AbortSignal) =>
      measureUsage({ ...ports, deviceId, root, memoryTotalBytes: this.updater.inventory?.memoryBytes }, ending);
    return serveUsage({ deviceId, bus, measure, clock: ports.clock, log: ports.log }, signal);
  }

  /** Hashes the running binary for the device info: a version number alone does not identify a build. */
  async readBinary(): Promise<void> {
    const { config: { paths }, facts, ports: { fileSystem, log } } = this.#options;
    if (facts.form === "source") return;
    try {
      const digest = await digestFile(fileSystem, paths.agentLink, { maxBytes: ARTIFACT_MAX_BYTES });
      this.#binarySha256 = digest?.sha256;
    } catch (error) {
      log.warn("cannot read the agent's binary", { path: paths.agentLink, error: errorText(error) });
    }
  }

  /** A promise that rejects if the NATS client gives up reconnecting. */
  get closed(): Promise<never> {
    return this.#closed.promise;
  }

  onBusStatus(status: BusStatus): void {
    this.#outage.onStatus(status);
    if (status.kind === "closed") this.#closed.reject(reconnectsEndedError());
    if (status.kind === "disconnected") this.#rereads.onDisconnected();
    if (status.kind === "disconnected" || status.kind === "connected") {
      // The server might lose data or go back during the outage. The device info is reread first, as a test: if the
      // server has lost it, this device's other documents must be restored too.
      this.#deviceInfo.invalidate();
      this.guard.onConnectionChange();
    }
    if (status.kind !== "connected") return;
    this.#rereads.onReconnected(this.#options.ports.random());
    this.statuses.scheduleRelist();
    this.upgrades.wake();
    this.heartbeats.wake();
  }

  #rereadAll(): void {
    for (const part of [this.desired, this.statuses, this.upgrades, this.#packages]) part.invalidate();
    this.heartbeats.wake();
  }

  /** Notifies the loops that the desired state or an upgrade request has changed. */
  #onNewOrders(): void {
    this.heartbeats.onChange();
    this.#rereads.onChange();
    this.statuses.wake();
    this.upgrades.wake();
  }

  #blockedReason(): string | undefined {
    return this.#options.reporter.state.blocked ?? this.#blockers.text();
  }

  async #readSupport(): Promise<void> {
    const support = await this.#probe.read();
    if (JSON.stringify(support) === JSON.stringify(this.#support)) return;
    this.#support = support;
    if (this.desired.current !== NO_DESIRED_STATE) this.#onDesiredStateChange();
  }

  #onDesiredStateChange(): void {
    this.#plain = plainState(this.desired.current, this.#options.config.deviceId, this.#support);
    if (this.workloads === null) {
      this.statuses.show(viewsWithoutEngine(this.desired.current), this.desired.current.whole);
    } else this.workloads.wake();
  }

  #workloadLoop(): WorkloadLoop | null {
    const { bus, config, facts, ports } = this.#options;
    if (ports.engine === null) return null;
    let secrets: KvBucket | undefined;
    const options = deviceOptions(config, ports, ports.engine, facts.bootId);
    const kept = this.#kept = new ObservedRecords(options.kept);
    // The loop takes another object for a new desired state.
    const beforeCommit = memoize((desired: DesiredState) => withoutNewSchemas(desired, kept.records ?? []));
    return new WorkloadLoop({
      ...options,
      kept,
      gate: this.gate,
      desiredState: () => this.updater.mayRollBack ? beforeCommit(this.#plain) : this.#plain,
      serverNowMs: () => this.#clockSkew.serverNowMs(),
      readDelivered: async (version) => {
        secrets ??= await bus.bucket(BUCKETS.deviceSecrets);
        return (await secrets.get(deviceSecretKey(config.deviceId, version)))?.value ?? null;
      },
      statuses: this.statuses,
      blockers: this.#blockers,
      onProgress: () => this.progress.record("workloads"),
      onStartsVerdict: (containers) => void ports.guardStatus?.update({ containers }),
    });
  }

  #heartbeatLoop(): HeartbeatLoop {
    const { bus, config, facts, ports, starts } = this.#options;
    const { bounds, deviceId, paths, root } = config;
    const { clock, log, podmanSpace: podman } = ports;
    const podmanFolder = () => separateStorage(root, ports.engine?.storageFolder);
    const disk = new DiskWatch({
      read: () => fullerDisk(root, podmanFolder()),
      measure: (full) => measureDiskUse(full, { root, binariesDirectory: paths.binariesDirectory, podman, log }),
      settleMs: 2 * bounds.heartbeatIntervalMs,
      clock,
      log,
    });
    return new HeartbeatLoop({
      deviceId,
      facts,
      bus,
      bind: () => bus.bucket(BUCKETS.deviceHeartbeat),
      clock,
      log,
      intervalMs: bounds.heartbeatIntervalMs,
      random: ports.random,
      metering: this.#metering,
      isChanging: () => this.upgrades.isActive || this.statuses.isAnyUnderWay,
      vitals: async () => {
        this.#blockers.set("disk", await diskProblem(ports.fileSystem, paths));
        return gatherVitals({
          root,
          paths,
          podmanFolder: podmanFolder(),
          clockSkewMs: await this.#clockSkew.readMs(),
          restarts: ports.restarts ?? starts,
          credentialsExpireAt: await credentialsExpireAt(config, ports.tokens?.lockoutMs, ports.moves?.book.endpoints),
          loginInClear: bus.loginInClear,
          machine: { ...this.updater.machine, ...disk.takeVitals() },
          uptimeMs: readUptimeMs(root),
        });
      },
      deferred: () => this.upgrades.deferred,
      blocked: () => this.#blockedReason(),
      blockedBy: () => this.#blockers.causes(),
      publishInfo: async () => {
        await this.publishInfo();
        // Do not await the upload of the package list, because on a slow link it would delay the heartbeat.
        void this.#packages.publish();
      },
      onProgress: () => this.progress.record("heartbeat"),
    });
  }
}
