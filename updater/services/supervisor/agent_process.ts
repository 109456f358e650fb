/**
 * An agent process, spawned by this updater or adopted from an earlier one, and the notifications it has sent.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { defined } from "../../../contracts/core/defined.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Notification } from "../../../lib/systemd/notification.ts";
import type { AgentCommand } from "../agent_command.ts";
import { isAlive, type ProcessIdentity, processInfo } from "../processes.ts";

/** Interval between liveness checks of an adopted agent, which is not a child of this updater, in ms. */
const ADOPTED_POLL_MS = 250;

/** How a process exited. For an adopted process, neither the exit code nor the signal is known. */
export interface ProcessExit {
  readonly exitCode?: number;
  readonly signal?: string;
}

/** An agent process. It is always the leader of its process group. */
export interface AgentProcess extends ProcessIdentity {
  readonly exited: Promise<ProcessExit>;
  /**
   * Resolves when the process has been reaped. Absent for a process that an earlier updater started, which init reaps.
   */
  readonly reaped?: Promise<unknown>;
  /** Stops watching the process and leaves it running. */
  release(): void;
}

export class SpawnError extends Error {
  override readonly name = "SpawnError";

  /**
   * Creates the error for a process that could not be started.
   *
   * @param resources Whether the machine lacks resources, which says nothing about the program
   */
  constructor(message: string, readonly resources: boolean) {
    super(message);
  }
}

/** The errno names that mean that the machine is short of resources. */
const RESOURCES = new Set(["EAGAIN", "ENOMEM", "EMFILE", "ENFILE"]);

function spawnError(program: string, error: unknown): SpawnError {
  const code = error instanceof Error && "code" in error ? String(error.code) : "an unknown error";
  return new SpawnError(`${program} cannot be started: ${code}`, RESOURCES.has(code));
}

/**
 * Starts a process in a new session and process group, so it survives the updater and can be killed with its children.
 *
 * @param output Descriptor for stdout and stderr; null discards them
 * @throws {SpawnError} if it cannot be started
 */
export function spawnAgent(command: AgentCommand, output: number | null): Promise<AgentProcess> {
  const { program, args, environment, uid, gid } = command;
  const sink = output ?? "ignore";
  return new Promise((resolve, reject) => {
    let child: ReturnType<typeof spawn>;
    try {
      child = spawn(program, [...args], {
        stdio: ["ignore", sink, sink],
        detached: true,
        env: { ...environment },
        cwd: "/",
        ...defined({ uid, gid }),
      });
    } catch (error) {
      return reject(spawnError(program, error));
    }
    child.on("error", (error) => reject(spawnError(program, error)));
    const exited = new Promise<ProcessExit>((ended) => {
      child.on("exit", (code, signal) => ended(signal === null ? { exitCode: code ?? 0 } : { signal }));
    });
    const { pid } = child;
    // A missing pid means that the spawn failed. The `error` event reports that later.
    if (pid === undefined) return;
    const startTicks = processInfo(pid)?.startTicks ?? 0;
    resolve({ pid, startTicks, exited, reaped: exited, release: () => release(child) });
  });
}

function release(child: { unref(): void }): void {
  try {
    child.unref();
  } catch (error) {
    // Deno refuses `unref()` between the exit of a process and its exit event.
    if (!(error instanceof Deno.errors.BadResource)) throw error;
  }
}

/** Watches, by polling, a process that this updater did not start. Returns null if it has exited. */
export function adoptAgent(identity: ProcessIdentity, clock: Clock): AgentProcess | null {
  if (!isAlive(identity)) return null;
  const { pid, startTicks } = identity;
  const watching = new AbortController();
  const exited = (async () => {
    while (isAlive(identity)) await clock.sleep(ADOPTED_POLL_MS, watching.signal);
    return {};
  })();
  // `release()` makes `exited` reject. Ignore that, because nobody is waiting for the exit by then.
  exited.catch(() => {});
  return { pid, startTicks, exited, release: () => watching.abort() };
}

/** One agent process, from its start to its exit, and the state that it has reported. */
export class AgentRun {
  readonly process: AgentProcess;
  readonly invocationId: string;
  /** When this updater started or adopted the agent's process, in ms on the monotonic clock. */
  readonly startedMs: number;
  readonly #ready = Promise.withResolvers<void>();
  #isReady: boolean;
  #statusText: string | undefined;
  #aliveMs: number;

  constructor(process: AgentProcess, invocationId: string, startedMs: number, isReady = false) {
    this.process = process;
    this.invocationId = invocationId;
    this.startedMs = startedMs;
    this.#isReady = isReady;
    this.#aliveMs = startedMs;
    if (isReady) this.#ready.resolve();
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  /** Resolves when the agent has sent READY. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** The text of the agent's last `STATUS=` notification. */
  get statusText(): string | undefined {
    return this.#statusText;
  }

  /** Monotonic time of the agent's last sign of life: its start, its READY or a watchdog message. */
  get aliveMs(): number {
    return this.#aliveMs;
  }

  /** Applies an `sd_notify` message. @returns false if it is not from this agent's main process */
  applyNotification(notification: Notification, nowMs: number): boolean {
    const { mainPid, ready, status, watchdog } = notification;
    // Ignore another pid's notification: the previous agent may still send some while it exits and this one starts.
    if (mainPid !== undefined && mainPid !== this.process.pid) return false;
    if (status !== undefined) this.#statusText = status;
    if (watchdog === true) this.#aliveMs = nowMs;
    // Deno does not expose the pid of a datagram's sender, so accept READY only with this process's pid as MAINPID.
    if (ready !== true) return true;
    if (mainPid === undefined) return false;
    this.#isReady = true;
    this.#aliveMs = nowMs;
    this.#ready.resolve();
    return true;
  }
}
