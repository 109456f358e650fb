/**
 * `fleet-updater serve`, the updater's service. It takes the updater's lock, opens the journal, restores the agent's
 * symlink, opens the sockets and sends READY. Only then does it finish recovering from an interrupted upgrade, because
 * a starting agent asks the updater about that upgrade.
 *
 * @module
 */
import { BUILD_VERSION } from "../../contracts/core/build_info.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { isActive, isQuarantined, type UpdaterRecord } from "../../contracts/updater/journal.ts";
import type { Inventory } from "../../contracts/devices/inventory.ts";
import type { MachineReadings } from "../../contracts/devices/machine_health.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { aborted, pause, WakeUp } from "../../lib/async.ts";
import { systemClock, withDeadline } from "../../lib/deadline.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { acquireLock } from "../../lib/durable/process_lock.ts";
import { artifactFetcher } from "../../lib/fetch/fetcher.ts";
import { environment as processEnvironment } from "../../lib/http/proxy.ts";
import type { Logger } from "../../lib/log.ts";
import { MEMORY_TRIM_ENVIRONMENT } from "../../lib/memory_trim.ts";
import { EXIT_CODES } from "../../lib/program.ts";
import { notifierFromEnvironment } from "../../lib/systemd/notify.ts";
import { readFleetAuthorities } from "../agent_upgrade/fleet_authorities.ts";
import { JournalStore } from "../agent_upgrade/journal_store.ts";
import { AgentUpgradeMachine } from "../agent_upgrade/machine.ts";
import { selfTestProber } from "../agent_upgrade/probe.ts";
import { UpgradeService } from "../agent_upgrade/upgrade_service.ts";
import { resolveAccounts, type UpdaterConfig } from "../config.ts";
import { proxyPasswords } from "../host_logs/entry_lines.ts";
import { HostLogService } from "../host_logs/host_log_service.ts";
import type { SystemJournal } from "../host_logs/system_journal.ts";
import { Mutex } from "../../lib/mutex.ts";
import { RebootService } from "../reboot/reboot_service.ts";
import { replaceDamagedAgent } from "../repair/damaged_agent.ts";
import { watchForFailingAgent } from "../repair/failing_agent.ts";
import { UNJOINED_ID } from "../repair/replace_records.ts";
import { RepairService, serveRepairSocket } from "../repair/repair_service.ts";
import { followProcess } from "../services/processes.ts";
import type { ManagedService } from "../services/service_manager.ts";
import { openProcessService } from "../services/supervisor/process_service.ts";
import { endTransientUnit, systemTool } from "../services/systemd/system_tool.ts";
import { systemdService } from "../services/systemd/systemd_service.ts";
import { PROBE_UNIT, transientRunner } from "../services/systemd/transient_runner.ts";
import { serveUpdaterSocket } from "../socket/server.ts";
import type { StepContext } from "../system_upgrade/step_context.ts";
import type { UpgradeHost } from "../system_upgrade/ports.ts";
import { openSystemUpgrades, type SystemUpgrades } from "../system_upgrade/system_upgrade_service.ts";
import type { BootFacts } from "../system_upgrade/transitions.ts";
import { readHold } from "./hold.ts";
import { isInstallerRunning, keepDeletingOldAgents } from "./old_agents.ts";
import { readPackageProblem, waitForSmokeTestEnd } from "./takeover.ts";

/**
 * Minimum interval between checks of the journal and the reserved disk space, in ms. Once it has passed, a request on
 * the socket triggers the next check.
 */
const STORE_CHECK_MIN_MS = 10_000;
/**
 * Interval between checks of the journal and the reserved disk space while all is well and no request arrives, in ms.
 */
const STORE_CHECK_MAX_MS = 10 * 60_000;
/** How long a stopping updater waits for work in progress, in ms; the journal makes a longer wait unnecessary. */
export const UPDATER_SHUTDOWN_MS = 5_000;

/** The operating system that the updater upgrades and reboots. */
export interface OperatingSystem {
  /** Identifies the current boot. Null if the system has no boot id. */
  readonly boot: BootFacts | null;
  /** Reboots the system. Null if this updater cannot do so. */
  readonly host: Pick<UpgradeHost, "reboot"> | null;
  /** The adapters for system upgrades. Null if the system cannot be upgraded. */
  readonly steps: StepContext | null;
  /** Reads the systemd journal. Null if the system has none. */
  readonly logs: SystemJournal | null;
  readonly readInventory?: () => Inventory;
  readonly readMachine?: () => MachineReadings;
}

interface ServeCommand {
  readonly openSystem: (paths: ManagedPaths, config: UpdaterConfig, log: Logger) => Promise<OperatingSystem>;
  readonly paths: ManagedPaths;
  readonly config: UpdaterConfig;
  readonly log: Logger;
  readonly signal: AbortSignal;
}

const UMASK = 0o022;
const STATE_DIRECTORY_MODE = 0o700;
const RUN_DIRECTORY_MODE = 0o755;
/** Only the owner and the group may use the updater's socket, because anyone who connects can request an upgrade. */
const SOCKET_MODE = 0o660;

/**
 * Serves until the signal aborts or a fatal error occurs, and returns the exit code.
 *
 * @throws {FleetError} `E_UPDATER_RUNNING`, or whatever kept the service from starting or continuing
 */
export async function serveCommand(command: ServeCommand): Promise<number> {
  const { paths, log } = command;
  // Modes are set at creation, so a stricter inherited umask would make the binaries unusable for the agent.
  Deno.umask(UMASK);
  await osFileSystem.makeDirectory(paths.stateDirectory, STATE_DIRECTORY_MODE);
  await osFileSystem.makeDirectory(paths.runDirectory, RUN_DIRECTORY_MODE);
  const lock = await acquireLock(paths.updaterLock);
  if (lock === null) {
    throw new FleetError(`Cannot start: another updater holds ${paths.updaterLock}`, {
      code: "E_UPDATER_RUNNING",
      failureClass: "environment",
    });
  }
  try {
    const opened = await openJournal(paths, log);
    if (opened !== null) return await serve(command, await recoverUpdater(command, opened.store, opened.record));
    await leaveAgent(command);
    return EXIT_CODES.configuration;
  } catch (error) {
    await leaveAgent(command);
    throw error;
  } finally {
    lock.release();
  }
}

/**
 * Starts the agent that the symlink points at, before a failing updater exits. The updater might have stopped the
 * agent, and might fail again on its next start. A running agent can at least report that it is waiting for the
 * updater.
 */
async function leaveAgent({ config, log }: ServeCommand): Promise<void> {
  if (config.services.kind !== "systemd") return;
  const services = systemdService({ log });
  await services.leaveRunning();
  await services.close();
}

/**
 * Opens the journal of agent upgrades. Returns null if it is corrupt. The updater then cannot serve, because it never
 * guesses its state.
 */
async function openJournal(
  paths: ManagedPaths,
  log: Logger,
): Promise<{ readonly store: JournalStore; readonly record: UpdaterRecord } | null> {
  try {
    return await JournalStore.open(osFileSystem, paths);
  } catch (error) {
    if (!isFleetError(error, "E_JOURNAL_CORRUPT")) throw error;
    const next = "run `fleet-updater repair` as root; see docs/troubleshooting/repair.md, JournalCorrupt";
    log.error("journal corrupt: the updater cannot start", { journal: paths.journal, error: errorText(error), next });
    return null;
  }
}

interface Updater {
  readonly machine: AgentUpgradeMachine;
  readonly store: JournalStore;
  readonly services: ManagedService;
  readonly upgrades: UpgradeService;
  readonly reboots: RebootService;
  readonly systemUpgrades: SystemUpgrades;
  readonly hostLogs: HostLogService;
  readonly readMachine: OperatingSystem["readMachine"];
  /** Finishes recovering from an interrupted agent upgrade. Call it after the updater has sent READY. */
  readonly proceed: () => void;
  readonly admissionLock: Mutex;
  readonly socketGid: number | undefined;
  /** Resolves with an error when the process must exit and recover from disk. */
  readonly failed: Promise<unknown>;
}

/**
 * Wires the state machines for agent upgrades and system upgrades to the real adapters. Then runs the part of recovery
 * that comes before READY.
 */
async function recoverUpdater(
  { openSystem, paths, config, log }: ServeCommand,
  store: JournalStore,
  record: UpdaterRecord,
): Promise<Updater> {
  const { deviceId, bounds = {} } = config;
  const { arch } = Deno.build;
  const { user, socketGid } = await resolveAccounts(config);
  const underSystemd = config.services.kind === "systemd";
  const system = await openSystem(paths, config, log);
  const bootId = system.boot?.bootId;
  const common = { fs: osFileSystem, clock: systemClock, paths, log, bounds };
  const { promise: failed, resolve: onFatal } = Promise.withResolvers<unknown>();

  const environment = defined({ FLEET_AGENT_BOOT_ID: bootId, ...MEMORY_TRIM_ENVIRONMENT });
  const services = underSystemd
    ? systemdService({ log, bounds })
    : await openProcessService(defined({ ...common, user, environment }));
  const readAuthorities = () => readFleetAuthorities(paths.agentConfig);
  const fetcher = artifactFetcher({ arch, bounds, readAuthorities, ...config.tls, ...config.oci });
  const prober = selfTestProber(defined({
    configPath: paths.agentConfig,
    user,
    runner: underSystemd ? transientRunner() : undefined,
    timeoutMs: bounds.probeTimeoutMs,
  }));
  const context = { ...common, fetcher, prober, services, bootId };
  const machine = new AgentUpgradeMachine({ record, store, context, onFatal });
  if (underSystemd && record.transaction?.phase === "preparing") {
    await endTransientUnit(systemTool(systemClock), PROBE_UNIT);
  }
  // The updater refuses upgrades unless disk space is reserved for the journal. Reserve it before the socket opens.
  if (!isActive(record)) await store.refillReserve();
  const proceed = await machine.recover();

  const admission = { lock: new Mutex(), readHold: () => readHold(common) };
  const reboots: RebootService = new RebootService({
    ...common,
    ...admission,
    host: system.host,
    bootId,
    upgrades: () => ({
      agentUpgradeActive: isActive(machine.record),
      systemUpgradeActive: systemUpgrades.active,
      quarantined: isQuarantined(machine.record),
    }),
  });
  const systemUpgrades = await openSystemUpgrades({
    ...common,
    deviceId,
    ...admission,
    onFatal,
    agentSide: () => ({ active: isActive(machine.record), quarantined: isQuarantined(machine.record) }),
    isRebooting: () => reboots.active,
    context: system.steps,
    boot: system.boot,
  });
  const upgrades = new UpgradeService({
    ...common,
    machine,
    journal: store,
    ...admission,
    systemUpgrades,
    reboots,
    deviceId,
    arch,
    bootId,
    schemes: fetcher.schemes,
    updaterVersion: BUILD_VERSION,
    journalUnit: services.journalUnit,
    readInventory: system.readInventory,
    readPackageProblem: () => readPackageProblem(paths, osFileSystem),
  });
  return {
    machine,
    store,
    services,
    upgrades,
    reboots,
    systemUpgrades,
    readMachine: system.readMachine,
    hostLogs: new HostLogService({
      journal: system.logs,
      passwords: proxyPasswords(processEnvironment),
      clock: systemClock,
    }),
    proceed,
    admissionLock: admission.lock,
    socketGid,
    failed,
  };
}

async function serve({ paths, config, log, signal }: ServeCommand, updater: Updater): Promise<number> {
  const { machine, services, upgrades, systemUpgrades } = updater;
  const closing = new AbortController();
  const smokeTestMarker = Deno.env.get("FLEET_UPDATER_TRIAL");
  if (smokeTestMarker) beginSmokeTest(smokeTestMarker, updater, closing.signal);
  const requested = new WakeUp(systemClock);
  const socket = serveUpdaterSocket({
    path: paths.updaterSocket,
    mode: SOCKET_MODE,
    gid: updater.socketGid,
    reboots: updater.reboots,
    handlers: upgrades,
    hostLogs: updater.hostLogs,
    readMachine: updater.readMachine,
    onRequest: () => requested.wake(),
    bounds: { readTimeoutMs: config.bounds?.socketReadTimeoutMs },
    log,
    signal: closing.signal,
  });
  const repairs = new RepairService({
    machine,
    services,
    fs: osFileSystem,
    paths,
    deviceId: config.deviceId ?? UNJOINED_ID,
    arch: Deno.build.arch,
    state: socket.readState,
  });
  const repairSocket = serveRepairSocket(paths.repairSocket, repairs, log, closing.signal);
  const notifier = notifierFromEnvironment();
  await machine.checkJournal();
  const { packageProblem } = await upgrades.status();
  if (packageProblem !== undefined) log.warn("running in place of the packaged updater", { problem: packageProblem });
  await notifier.notify({ ready: true, status: "serving" }, signal);
  log.info("updater ready", { version: BUILD_VERSION, deviceId: config.deviceId });

  updater.proceed();
  systemUpgrades.proceed();
  // During an unfinished upgrade, leave it to recovery to start the agent. Recovery would stop an agent started here.
  if (!isActive(machine.record)) services.ensureRunning();
  const isInstalling = () => isInstallerRunning(paths);
  const onFailing = () =>
    replaceDamagedAgent({ machine, lock: updater.admissionLock, fs: osFileSystem, paths, log }, closing.signal);
  const maintenance = Promise.all([
    maintainStores(updater, { requested, announce: socket.readState }, log, closing.signal),
    keepDeletingOldAgents({ machine, clock: systemClock, isInstalling }, closing.signal),
    watchForFailingAgent({ services, clock: systemClock, log, follow: followProcess, onFailing }, closing.signal),
  ]);
  const fatal = await Promise.race([updater.failed, aborted(signal)]);

  await notifier.notify({ stopping: true });
  closing.abort(signal.aborted ? signal.reason : fatal);
  await withDeadline(UPDATER_SHUTDOWN_MS, "stop the updater", async () => {
    // Leave the agent running. If a job to start or stop the agent ends after this point, it counts as neither a
    // success nor a failure.
    const parts = [services.close(), machine.stop(), systemUpgrades.stop(), updater.reboots.stop()];
    await Promise.all([...parts, socket.finished, repairSocket.finished, maintenance]);
  }).catch((error) => log.warn("updater stopped late", { error: errorText(error) }));
  notifier.close();
  if (fatal === undefined) return EXIT_CODES.ok;
  throw fatal;
}

/**
 * Blocks upgrades while a new updater that apt installed is in its smoke test, by holding the admission lock. A failed
 * test restores the earlier journal and ledger, which would erase the record of any upgrade started meanwhile.
 */
function beginSmokeTest(marker: string, { admissionLock, systemUpgrades }: Updater, signal: AbortSignal): void {
  if (systemUpgrades.capabilities.length === 0) {
    // This updater cannot report the system upgrade that installed it. Exit before the agent asks for the state, or the
    // agent would report that system upgrade as lost.
    const why = systemUpgrades.ledgerProblem ?? "system upgrades are unavailable";
    throw new FleetError(`Cannot take over: ${why}`, { code: "E_UNSUPPORTED_OPERATION" });
  }
  void admissionLock.runExclusive(() => waitForSmokeTestEnd(marker, osFileSystem, systemClock, signal));
}

/**
 * Between upgrades, checks that the journal is writable, and recreates the reserve slots that writes on a full disk
 * have consumed. The agent's polls trigger the checks, so that an idle updater needs no separate wakeup for them.
 */
async function maintainStores(
  { store, machine, systemUpgrades }: Updater,
  { requested, announce }: { readonly requested: WakeUp; readonly announce: () => Promise<unknown> },
  log: Logger,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      await systemUpgrades.refillReserve();
      await machine.idle(signal);
      const { problem } = store;
      await machine.checkJournal();
      if (store.problem !== problem) await announce();
      if (!store.reserveComplete) {
        const complete = await store.refillReserve();
        log.state("reserve", complete ? "journal reserve complete" : "journal reserve incomplete: the disk is full");
      }
    } catch (error) {
      if (!signal.aborted) log.state("reserve", "journal reserve not filled", { error: errorText(error) }, "warn");
    }
    await pause(systemClock, STORE_CHECK_MIN_MS, signal);
    if (store.problem === undefined && store.reserveComplete) await requested.pause(STORE_CHECK_MAX_MS, signal);
  }
}
