/**
 * Runs commands in containers through Podman's API.
 *
 * Closing a command's connection looks to the command like the regular end of its input, at which a restore commits what
 * it has got. So the connection of an interrupted command stays open until the command has ended, however long
 * that takes.
 *
 * Its output is discarded meanwhile. While output is unread, Podman's monitor process is blocked and does not reap the
 * command, and the container cannot finish stopping.
 *
 * @module
 */
import { flag, integer, object } from "../../../contracts/core/codec.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { TerminalSize } from "../../../contracts/support/documents.ts";
import { onAbort, pause, untilAborted } from "../../../lib/async.ts";
import { writeAll } from "../../../lib/byte_io.ts";
import { systemClock, withDeadline } from "../../../lib/deadline.ts";
import { containerPath, PodmanApi } from "../api/podman_api.ts";
import { PODMAN_REQUEST_TIMEOUT_MS } from "../api/podman_http.ts";
import { isAttachBroken } from "../engine_error.ts";
import { copyOutput, createExec, upgrade } from "./exec_socket.ts";
import { HangUp } from "./hang_up.ts";
import { type CommandSpec, type ContainerExec, HANG_UP_MS, type OutputSink, type RunningCommand } from "./port.ts";

/** A key sequence that nobody types. Podman cannot turn detaching off, and would do it at Ctrl-P Ctrl-Q in any input. */
const DETACH_KEYS = ["ctrl-^", ..."qzjxkvwqpzfjxgkqvzbwjxyq"].join(",");
/** The environment variable that marks a command, so that the hang-up finds it. */
const MARK_VARIABLE = "FLEET_EXEC_ID";
/** How long Podman may take to record a command's exit after its output has ended, in ms. */
const EXIT_RECORD_MS = 2_000;
const EXIT_POLL_MS = 100;
/** How often a command with a slow or stalled reader checks whether its container is exiting, in ms. */
const STALL_CHECK_MS = 5_000;
/** How much of the end of the error output is kept to find an error of Podman itself, in bytes. */
const TAIL_BYTES = 256;

const START = "start the command";
const STOPPING = "the container is being stopped";
const execState = object({ Running: flag, ExitCode: integer(Number.MIN_SAFE_INTEGER) });

function interruption(message: string): FleetError {
  return new FleetError(message, { code: "E_EXEC_INTERRUPTED", failureClass: "environment" });
}

function tailOf(earlier: string, bytes: Uint8Array): string {
  return earlier.slice(-TAIL_BYTES) + String.fromCharCode(...bytes.subarray(-TAIL_BYTES));
}

export class PodmanExec implements ContainerExec {
  readonly #socketPath: string;
  readonly #commands = new Set<PodmanCommand>();
  /** The IDs of the containers that the agent is stopping. */
  readonly #stopping = new Set<string>();

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  async start(containerId: string, spec: CommandSpec, signal: AbortSignal): Promise<RunningCommand> {
    if (this.#stopping.has(containerId)) throw interruption(STOPPING);
    const command = new PodmanCommand(this.#socketPath, containerId, spec);
    this.#commands.add(command);
    onAbort(command.detached, () => this.#commands.delete(command));
    try {
      await withDeadline(PODMAN_REQUEST_TIMEOUT_MS, START, () => command.start(signal), { code: "E_ENGINE_TIMEOUT" });
      return command;
    } catch (error) {
      await command[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Ends a container's commands, and refuses new ones until the result is disposed. Await it before a stop. */
  async duringStop(containerId: string): Promise<Disposable> {
    this.#stopping.add(containerId);
    const commands = [...this.#commands].filter((command) => command.containerId === containerId);
    await Promise.all(commands.map((command) => command.end(STOPPING)));
    return { [Symbol.dispose]: () => void this.#stopping.delete(containerId) };
  }
}

class PodmanCommand implements RunningCommand {
  readonly containerId: string;
  readonly #socketPath: string;
  readonly #api: PodmanApi;
  readonly #spec: CommandSpec;
  readonly #mark = `${MARK_VARIABLE}=${crypto.randomUUID()}`;
  /** Aborts when no more input or output may pass. */
  readonly #interrupting = new AbortController();
  readonly #detaching = new AbortController();
  #socket!: Deno.Conn;
  /** The command's path in Podman's API. */
  #path = "";
  #needsHangUp = false;
  #hangingUp: Promise<void> | undefined;
  /** Whether the client has sent all of the input. */
  #isInputComplete: boolean;
  /** Resolves when Podman has closed the connection, as it does when the command ends. */
  #outputEnded: Promise<unknown> = Promise.resolve();
  #isWaitingForSink = false;

  constructor(socketPath: string, containerId: string, spec: CommandSpec) {
    this.containerId = containerId;
    this.#socketPath = socketPath;
    this.#api = new PodmanApi(socketPath);
    this.#spec = spec;
    this.#isInputComplete = !spec.stdin;
  }

  /** Aborts when the agent closes the command's connection. */
  get detached(): AbortSignal {
    return this.#detaching.signal;
  }

  async start(signal: AbortSignal): Promise<void> {
    const { command, stdin, terminal, user } = this.#spec;
    const Tty = terminal !== undefined;
    this.#path = await createExec(this.#api, START, this.containerId, {
      User: user,
      Cmd: command,
      Env: [this.#mark, ...Tty ? ["TERM=xterm"] : []],
      AttachStdin: stdin,
      AttachStdout: true,
      AttachStderr: true,
      DetachKeys: DETACH_KEYS,
      Tty,
    });
    signal.throwIfAborted();
    this.#socket = await Deno.connect({ transport: "unix", path: this.#socketPath });
    onAbort(this.detached, () => this.#socket.close());
    this.#interrupting.signal.throwIfAborted();
    this.#needsHangUp = true;
    const settings = { Tty, h: terminal?.rows, w: terminal?.columns };
    await untilAborted(upgrade(this.#socket, START, `${this.#path}/start`, settings), this.detached);
  }

  async write(bytes: Uint8Array): Promise<void> {
    if (!this.#interrupting.signal.aborted) await writeAll(this.#socket, bytes).catch(() => {});
  }

  async endInput(): Promise<void> {
    if (this.#interrupting.signal.aborted) return;
    this.#isInputComplete = true;
    await this.#socket.closeWrite().catch(() => {});
  }

  async resize({ columns, rows }: TerminalSize): Promise<void> {
    const query = { h: String(rows), w: String(columns) };
    const path = `${this.#path}/resize`;
    // A terminal of the wrong size is no reason to end the command.
    await this.#api.ask({ what: "resize the terminal", method: "POST", path, query, signal: this.detached }).catch(
      () => {},
    );
  }

  async wait(sink: OutputSink): Promise<number> {
    void this.#watchWhileStalled();
    const { signal: interrupted } = this.#interrupting;
    let stderrTail = "";
    const copying = copyOutput(this.#socket, this.#spec.terminal !== undefined, async (kind, bytes) => {
      if (interrupted.aborted) return;
      if (kind === "stderr") stderrTail = tailOf(stderrTail, bytes);
      this.#isWaitingForSink = true;
      await untilAborted(sink(kind, bytes), interrupted).catch((error) => this.#interrupting.abort(error));
      this.#isWaitingForSink = false;
    });
    this.#outputEnded = copying.catch(() => {});
    await untilAborted(copying, interrupted);
    const isComplete = await copying;
    const code = isComplete ? await this.#exitCode().catch(() => null) : null;
    if (code === null) throw interruption("Podman closed the connection before the command had ended");
    this.#needsHangUp = false;
    if (code === 0 && isAttachBroken(stderrTail)) {
      throw interruption("the command exited with 0 but left input unread, so Podman may have cut its output");
    }
    return code;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end("the command was abandoned");
    const detach = () => this.#detaching.abort(this.#interrupting.signal.reason);
    if (this.#isInputComplete) detach();
    else void this.#outputEnded.then(detach);
  }

  /** Interrupts the command's input and output, and tries to end the command. */
  async end(why: string): Promise<void> {
    this.#interrupting.abort(interruption(why));
    if (!this.#needsHangUp) return;
    // The hang-up fails if the container has no shell, or has stopped. Nothing else can be done in either case.
    await (this.#hangingUp ??= this.#hangUp().catch(() => {}));
  }

  /** Reads the exit code. Returns null if the command still runs, for which Podman reports the code 0. */
  async #exitCode(): Promise<number | null> {
    const request = { what: "read the exit code", path: `${this.#path}/json` };
    const untilMs = systemClock.monotonicMs() + EXIT_RECORD_MS;
    while (true) {
      const { ExitCode, Running } = await this.#api.get(request, execState, this.detached);
      if (!Running) return ExitCode >= 0 && ExitCode <= 255 ? ExitCode : null;
      if (systemClock.monotonicMs() >= untilMs) return null;
      await systemClock.sleep(EXIT_POLL_MS, this.detached);
    }
  }

  /** Keeps a stalled reader from blocking the restart of a container that has crashed. */
  async #watchWhileStalled(): Promise<void> {
    const { signal: interrupted } = this.#interrupting;
    while (!interrupted.aborted) {
      if (this.#isWaitingForSink && await this.#isContainerExiting()) {
        // The command needs no signal, because it ends with its container.
        this.#needsHangUp = false;
        return await this.end("the container has exited");
      }
      await pause(systemClock, STALL_CHECK_MS, interrupted);
    }
  }

  /** Whether the main process is exiting. Podman still calls such a container running, but cannot see its files. */
  async #isContainerExiting(): Promise<boolean> {
    const path = `${containerPath(this.containerId)}/archive`;
    const request = { what: "check the container", method: "HEAD", path, query: { path: "/" } } as const;
    const answer = await this.#api.ask({ ...request, signal: this.detached }).catch(() => null);
    return answer !== null && answer.status !== 200;
  }

  /** Waits for the hang-up for a limited time, after which it goes on for as long as the command is attached. */
  #hangUp(): Promise<void> {
    const command = { containerId: this.containerId, user: this.#spec.user, mark: this.#mark };
    const ended = new HangUp(this.#socketPath, command, this.detached).run();
    return withDeadline(HANG_UP_MS, "end the command", (signal) => untilAborted(ended, signal));
  }
}
