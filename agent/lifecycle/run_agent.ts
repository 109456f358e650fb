/**
 * Runs the agent from start to exit. The agent takes its lock, runs its startup steps and reports READY to systemd. It
 * then runs its background loops, and finally shuts down gracefully (it "drains").
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { aborted } from "../../lib/async.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { withDeadline } from "../../lib/deadline.ts";
import type { AgentConfig } from "../config.ts";
import { drain, writeLastDrain } from "./drain.ts";
import type { DeviceFacts } from "../reporting/device_info.ts";
import { serveRestarts } from "../workloads/loop/restart_service.ts";
import type { AgentPorts, Session } from "./session.ts";
import { ReadinessReporter, StartupError, startupErrorOf } from "./readiness.ts";
import { runStartup, takeLock } from "./run_startup.ts";
import { countStart, type Starts } from "./starts.ts";
import { feedWatchdog } from "./watchdog.ts";

/** How long a graceful shutdown (a drain) waits for loops and connections to end, in ms. */
export const DRAIN_CLOSE_TIMEOUT_MS = 3_000;

export interface AgentOptions {
  readonly config: AgentConfig;
  readonly facts: DeviceFacts;
  readonly ports: AgentPorts;
  /**
   * The loop that watches for a change of the device's id. Only devices that joined with a token have it. It starts
   * once the agent is ready.
   */
  readonly joining?: Loop | null;
  readonly onReady?: (session: Session) => void;
}

interface Loop {
  run(signal: AbortSignal): Promise<void>;
}

/** The agent's background loops. An unexpected error in one of them stops the agent. */
class Loops {
  readonly #ending = new AbortController();
  readonly #running = new Map<Loop, Promise<void>>();
  readonly #failure = Promise.withResolvers<never>();

  constructor() {
    this.#failure.promise.catch(() => {});
  }

  /** Rejects when a loop throws. */
  get failure(): Promise<never> {
    return this.#failure.promise;
  }

  /** Starts a loop, unless it has been started before. */
  start(loop: Loop): void {
    if (this.#running.has(loop)) return;
    const running = loop.run(this.#ending.signal).catch((error) => {
      if (!this.#ending.signal.aborted) this.#failure.reject(error);
    });
    this.#running.set(loop, running);
  }

  end(): void {
    this.#ending.abort();
  }

  async waitForAll(): Promise<void> {
    await Promise.all(this.#running.values());
  }
}

/**
 * Runs the agent until the signal aborts. An abort during startup stops the agent at once. After startup, the agent
 * shuts down gracefully.
 *
 * @throws {StartupError} if startup fails. The error's failure class determines the exit code
 */
export async function runAgent(options: AgentOptions, signal: AbortSignal): Promise<void> {
  const { config, facts, ports } = options;
  const reporter = new ReadinessReporter(ports.notifier, ports.log);
  const loops = new Loops();
  let bus: Bus | undefined;
  await reporter.enter("lock", "taking the lock");
  const lock = await takeLock(ports, config.paths).catch((error) => reportStartupFailure(reporter, signal, error));
  let starts: Starts | undefined;
  let hasCrashed = false;
  try {
    starts = await countStart(ports.fileSystem, `${config.paths.agentStateDirectory}/starts.json`, facts, ports.log);
    let visible: Session | undefined;
    const session = await runStartup({
      ...options,
      reporter,
      starts,
      onBus: (connection) => bus = connection,
      onVisible: (started) => {
        visible = started;
        loops.start(started.heartbeats);
        loops.start(started.guard);
        // These are served before READY, because an administrator needs them to see why a start is stuck.
        loops.start({ run: (ending) => started.serveUsage(ending) });
        loops.start({ run: async (ending) => await ports.logs?.serve(started.bus, ending) });
        const transfers = started.workloads?.transfers;
        loops.start({ run: async (ending) => await ports.supportService?.serve(started.bus, ending, transfers) });
      },
      onPodmanWait: ({ upgrades }) => loops.start(upgrades),
    }, signal).catch((error) => reportStartupFailure(reporter, signal, error, visible));
    await serve(options, session, reporter, loops, signal);
  } catch (error) {
    // An exit that is caused by the environment, such as an outage, does not count as a crash of this binary.
    hasCrashed = !signal.aborted && !(isFleetError(error) && error.failureClass === "environment");
    if (!signal.aborted) throw error;
    ports.log.info("stopped before it was ready", { step: reporter.state.step });
  } finally {
    loops.end();
    // The agent's exit would end the input of remote commands, so they must have ended first. The support service limits
    // this wait, which runs beside the drain.
    await ports.supportService?.sessionsEnded;
    await closeAll(options, loops, bus);
    if (!hasCrashed) await starts?.endInOrder();
    lock.release();
  }
}

/** Reports a failed startup step to the service manager and, if connected, to NATS. */
async function reportStartupFailure(
  reporter: ReadinessReporter,
  signal: AbortSignal,
  error: unknown,
  visible?: Session,
): Promise<never> {
  const failure = startupErrorOf(reporter.state.step, error);
  if (failure instanceof StartupError && !signal.aborted) {
    await reporter.fail(failure.step, failure);
    if (visible?.bus.connected === true) await visible.publishInfo().catch(() => {});
  }
  throw failure;
}

async function serve(
  { config, facts, joining, onReady, ports }: AgentOptions,
  session: Session,
  reporter: ReadinessReporter,
  loops: Loops,
  signal: AbortSignal,
): Promise<void> {
  const { clock, log, notifier } = ports;
  await ports.guardStatus?.update({ isReady: true, ...ports.engine === null && { containers: { kind: "unknown" } } });
  await notifier.notify({ ready: true, mainPid: Deno.pid, status: `agent ${facts.version} is ready` }, signal);
  reporter.ready();
  session.gate.open();
  loops.start({ run: () => session.readBinary() });
  startLoops(ports, session, loops);
  const { bus, workloads } = session;
  const { deviceId } = config;
  if (workloads) loops.start({ run: (ending) => serveRestarts({ deviceId, bus, workloads, clock, log }, ending) });
  if (joining) loops.start(joining);
  session.upgrades.wake();
  session.heartbeats.wake();
  log.info("ready", { deviceId: config.deviceId, version: facts.version });
  onReady?.(session);
  const defect: unknown = await Promise.race([aborted(signal), loops.failure, session.closed]).catch((error) => error);
  loops.end();
  await drain({
    deviceId: config.deviceId,
    gate: session.gate,
    client: ports.client,
    bus: session.bus,
    status: session.agentUpgrades.status,
    record: (last) => writeLastDrain(ports.fileSystem, config.paths.lastDrain, last),
    notifier,
    mutationTimeoutMs: config.bounds.drainMutationTimeoutMs,
    clock,
    log,
  });
  if (defect !== undefined) throw defect;
}

function startLoops({ clock, log, notifier, watchdogMs }: AgentPorts, session: Session, loops: Loops): void {
  const { desired, moves, progress, statuses, upgrades, workloads } = session;
  for (const loop of [upgrades, desired, statuses, workloads, moves]) {
    if (loop !== null) loops.start(loop);
  }
  if (watchdogMs === null) return;
  loops.start({ run: (ending) => feedWatchdog({ intervalMs: watchdogMs, notifier, progress, clock, log }, ending) });
}

async function closeAll({ ports }: AgentOptions, loops: Loops, bus: Bus | undefined): Promise<void> {
  const { clock, log } = ports;
  try {
    await withDeadline(DRAIN_CLOSE_TIMEOUT_MS, "close connections", async () => {
      await loops.waitForAll();
      await bus?.close();
    }, { clock });
  } catch (error) {
    // A warning is enough. The process is about to exit, which closes any remaining connections.
    log.warn("cannot close a connection", { error: errorText(error) });
  }
}
