/**
 * The agent's startup steps, in order. The first takes the lock that keeps a second agent out. After the last, the
 * agent can tell systemd that it is READY.
 *
 * @module
 */
import { isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { type ManagedPaths, versionOfBinary } from "../../contracts/core/managed_paths.ts";
import type { TransactionView, UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import { untilAborted } from "../../lib/async.ts";
import { warnOfClearLogin } from "../../lib/bus/transport/clear_login.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { withDeadline } from "../../lib/deadline.ts";
import type { ProcessLock } from "../../lib/durable/process_lock.ts";
import type { AgentConfig } from "../config.ts";
import { readLastDrain } from "./drain.ts";
import type { DeviceFacts } from "../reporting/device_info.ts";
import { type AgentPorts, Session } from "./session.ts";
import { clockProblem, connectNats, openBuckets } from "./connect_nats.ts";
import { OfflineWorkloads } from "./offline_workloads.ts";
import { type ReadinessReporter, RetryWindow, StartupError } from "./readiness.ts";
import type { Starts } from "./starts.ts";

interface StartupOptions {
  readonly config: AgentConfig;
  readonly facts: DeviceFacts;
  readonly ports: AgentPorts;
  readonly reporter: ReadinessReporter;
  readonly starts: Starts;
  /** Called with the new NATS connection, so that the caller can close it even if a later startup step fails. */
  readonly onBus: (bus: Bus) => void;
  /** Called once the agent has published its device info document, from which the operator learns of the device. */
  readonly onVisible: (session: Session) => void;
  /**
   * Called if Podman does not answer, so that the caller can start handling upgrades while startup waits. A system
   * upgrade may have broken Podman, and the next system upgrade may fix it.
   */
  readonly onPodmanWait: (session: Session) => void;
}

/** Runs the steps that follow {@link takeLock}. @throws {StartupError} naming the failed step */
export async function runStartup(options: StartupOptions, signal: AbortSignal): Promise<Session> {
  const { config, facts, onVisible, ports, reporter } = options;
  const window = new RetryWindow({
    windowMs: config.bounds.natsRetryWindowMs,
    pauseMs: config.bounds.startupRetryMs,
    clock: ports.clock,
    reporter,
  });
  await using offline = new OfflineWorkloads(config, ports, ports.engine, facts.bootId);
  reporter.onWait = (step) => {
    if (step !== "podman") offline.start();
  };
  const podmanError = await podmanProblem(options, signal);
  await reporter.enter("clock", "checking the clock");
  const clockError = clockProblem(ports.clock.nowMs());
  if (clockError !== null) ports.log.warn("the clock is not set", { error: clockError.message });
  const session = await openSession(options, window, signal);
  await reporter.enter("device-info", "publishing device info");
  await askUpdaterOnce(options, session, signal);
  await window.retry("device-info", () => session.publishInfo(), signal);
  // An agent that keeps crashing passes any pending agent upgrade to the updater now, before it can crash again. This
  // step is skipped if Podman is down: the new agent would fail to start too, and its release would be blamed.
  //
  // Known limitation: if Podman breaks in the middle of an agent upgrade, the rollback waits for Podman. That blocks
  // the system upgrades that could fix Podman, so an administrator must repair the device by hand.
  if (options.starts.mayBeCrashing && podmanError === null) await session.forwardIntentFirst(signal);
  onVisible(session);
  if (podmanError !== null) await awaitPodman(options, window, session, podmanError, signal);
  const state = await awaitUpdater(options, session, signal);
  await reporter.enter("version", `this agent is ${facts.version}`);
  requireVersion(options, state);
  await reporter.enter("snapshot", "loading the desired state");
  // Loading the desired state can take minutes on a slow link, so it is abandoned if the agent is told to stop.
  await window.retry("snapshot", () => untilAborted(session.desired.take(), signal), signal);
  await reporter.enter("status", "publishing the transaction's status");
  await window.retry("status", () => publishActive(session, state), signal);
  return session;
}

/**
 * Tries Podman once and returns the error, if any. The agent retries only after it has connected to NATS, so that a
 * device waiting for Podman does not look offline.
 */
async function podmanProblem({ ports, reporter }: StartupOptions, signal: AbortSignal): Promise<FleetError | null> {
  const { engine, log } = ports;
  await reporter.enter("podman", engine === null ? "Podman is not enabled" : "connecting to Podman");
  if (engine === null) return null;
  try {
    log.debug("Podman is reachable", { version: await engine.version(signal) });
    return null;
  } catch (error) {
    signal.throwIfAborted();
    if (!isFleetError(error)) throw error;
    return error;
  }
}

async function awaitPodman(
  { onPodmanWait, ports, reporter }: StartupOptions,
  window: RetryWindow,
  session: Session,
  problem: FleetError,
  signal: AbortSignal,
): Promise<void> {
  await reporter.enter("podman", "connecting to Podman");
  await reporter.wait("podman", problem, window.leftMs);
  session.heartbeats.wake();
  onPodmanWait(session);
  await window.retry("podman", async () => void await ports.engine?.version(signal), signal);
}

async function openSession(options: StartupOptions, window: RetryWindow, signal: AbortSignal): Promise<Session> {
  const { config, facts, onBus, ports, reporter, starts } = options;
  const { clock, connect, fileSystem, log } = ports;
  const bus = await connectNats({ connect, window, reporter, clock }, signal);
  onBus(bus);
  await ports.guardStatus?.update({ hasReachedNats: true });
  warnOfClearLogin(bus, log);
  await reporter.enter("buckets", "opening buckets");
  const buckets = await window.retry("buckets", () => openBuckets(bus), signal);
  const lastDrain = await readLastDrain(fileSystem, config.paths.lastDrain, log);
  const session = new Session({ config, facts, ports, bus, buckets, reporter, lastDrain, starts: starts.sinceBoot });
  bus.onStatus((status) => session.onBusStatus(status));
  return session;
}

/**
 * Asks the updater for its state once, with a short timeout. Without the answer, the first device info document that
 * the agent publishes would list none of the updater's capabilities. A later startup step waits for a slow updater.
 */
async function askUpdaterOnce({ config, ports }: StartupOptions, session: Session, signal: AbortSignal): Promise<void> {
  const { clock } = ports;
  try {
    const { startupRetryMs } = config.bounds;
    await withDeadline(startupRetryMs, "ask the updater", (asking) => session.updater.ask(asking), { clock, signal });
  } catch (error) {
    signal.throwIfAborted();
    if (!isFleetError(error)) throw error;
  }
}

function requireVersion({ config, facts, ports }: StartupOptions, { transaction }: UpdaterState): void {
  const verdict = judgeVersion(facts.version, transaction, config.paths);
  if (verdict.kind === "wrong") throw new StartupError("version", verdict.message, "version");
  if (verdict.kind === "differs") ports.log.warn("unexpected version", { detail: verdict.message });
}

/**
 * Publishes the status of an agent upgrade that is still in progress. Does nothing for a finished upgrade, because the
 * upgrade loop publishes that status later.
 */
async function publishActive({ agentUpgrades }: Session, state: UpdaterState): Promise<void> {
  if (state.transaction === null || isTerminalPhase(state.transaction.status.phase)) return;
  if (await agentUpgrades.mirror(state)) return;
  throw new FleetError("Cannot publish the status: another writer changed it", {
    code: "E_BUS_CONFLICT",
    retry: "transient",
    failureClass: "environment",
  });
}

/**
 * Asks the updater for its state until it answers, because the agent cannot finish starting without that state.
 * Meanwhile, heartbeats and device info report that the agent is waiting. This loop has no time limit, but systemd's
 * start timeout eventually restarts the agent.
 */
async function awaitUpdater(
  { config, ports, reporter }: StartupOptions,
  { heartbeats, updater }: Session,
  signal: AbortSignal,
): Promise<UpdaterState> {
  await reporter.enter("updater", "reading the updater's transaction");
  while (true) {
    signal.throwIfAborted();
    try {
      return await updater.ask(signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!isFleetError(error)) throw error;
      await reporter.wait("updater", error, null);
      heartbeats.wake();
      await ports.clock.sleep(config.bounds.startupRetryMs, signal);
    }
  }
}

type VersionVerdict =
  | { readonly kind: "fits" }
  /** The updater's record of the last upgrade expects another agent version. This agent is still allowed to run. */
  | { readonly kind: "differs"; readonly message: string }
  /** The updater meant to start another version during an upgrade, so this agent must not become READY. */
  | { readonly kind: "wrong"; readonly message: string };

function previousVersion(paths: ManagedPaths, previousPath: string): string | undefined {
  try {
    return versionOfBinary(paths, previousPath);
  } catch {
    // After a repair of the installation, the previous binary can lie outside the managed directory. Its path then
    // contains no version.
    return undefined;
  }
}

/**
 * Checks this agent's version against the updater's record of the latest upgrade. In the phase `activating`, when the
 * updater starts the new agent, the version must be the upgrade's target. In other phases a mismatch is only logged.
 */
export function judgeVersion(
  compiled: string,
  transaction: TransactionView | null,
  paths: ManagedPaths,
): VersionVerdict {
  if (transaction === null) return { kind: "fits" };
  const { phase, targetVersion, previousPath } = transaction;
  if (phase === "activating") {
    if (compiled === targetVersion) return { kind: "fits" };
    return { kind: "wrong", message: `this agent is ${compiled}, but the updater is activating ${targetVersion}` };
  }
  const expected = phase === "committed" ? targetVersion : previousVersion(paths, previousPath);
  if (expected === undefined || expected === compiled) return { kind: "fits" };
  return { kind: "differs", message: `this agent is ${compiled}, but the journal (${phase}) expects ${expected}` };
}

const STATE_DIRECTORY_MODE = 0o750;

/**
 * Takes the lock that allows only one agent per device. Call this before changing anything else on the device.
 *
 * @throws {StartupError} if another agent holds the lock. The error blames the device (`environment`), and not this
 * agent release
 */
export async function takeLock(
  ports: Pick<AgentPorts, "fileSystem" | "lock">,
  paths: Pick<ManagedPaths, "agentLock" | "agentStateDirectory">,
): Promise<ProcessLock> {
  await ports.fileSystem.makeDirectory(paths.agentStateDirectory, STATE_DIRECTORY_MODE);
  const lock = await ports.lock(paths.agentLock);
  if (lock !== null) return lock;
  throw new StartupError("lock", `Cannot start: another agent holds the lock ${paths.agentLock}`, "environment");
}
