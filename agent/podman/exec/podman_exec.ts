/**
 * Runs commands in containers through Podman's API.
 *
 * A container cannot finish stopping while a command's output is unread, because Podman's monitor process is then
 * blocked and does not reap the command. So a command's connection is closed as soon as its container begins to stop.
 *
 * @module
 */
import { flag, integer, object } from "../../../contracts/core/codec.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { TerminalSize } from "../../../contracts/support/documents.ts";
import { onAbort, pause, untilAborted } from "../../../lib/async.ts";
import { writeAll } from "../../../lib/byte_io.ts";
import { systemClock, withDeadline } from "../../../lib/deadline.ts";
import { anyString } from "../api/podman_answers.ts";
import { containerPath, decodeAnswer, PodmanApi } from "../api/podman_api.ts";
import { PODMAN_REQUEST_TIMEOUT_MS } from "../api/podman_http.ts";
import { isAttachBroken } from "../engine_error.ts";
import { copyOutput, upgrade } from "./exec_socket.ts";
import type { CommandSpec, ContainerExec, OutputSink, RunningCommand } from "./port.ts";

/** A key sequence that nobody types. Podman cannot turn detaching off, and would do it at Ctrl-P Ctrl-Q in any input. */
const DETACH_KEYS = ["ctrl-^", ..."qzjxkvwqpzfjxgkqvzbwjxyq"].join(",");
/** The environment variable that marks a command and its children. */
const MARK_VARIABLE = "FLEET_EXEC_ID";
/**
 * A script that ends the processes whose environment contains its argument. Podman's API cannot signal a command, and
 * closing the connection only ends its input. The script uses no `grep`, which small images lack.
 */
const HANG_UP_SCRIPT = `
for signal in HUP KILL; do
  for process in /proc/[0-9]*; do
    while read -r line || [ -n "$line" ]; do
      case $line in *"$1"*) kill -s $signal "\${process#/proc/}" ;; esac
      line=
    done <"$process/environ"
  done
  [ $signal = KILL ] || sleep 5
done`;
/** How long Podman may take to record a command's exit after its output has ended, in ms. */
const EXIT_RECORD_MS = 2_000;
const EXIT_POLL_MS = 100;
/** How often a command with a slow or stalled reader checks whether its container is exiting, in ms. */
const STALL_CHECK_MS = 5_000;
/** How much of the end of standard error is searched for an error of Podman itself, in bytes. */
const TAIL_BYTES = 256;

const START = "start the command";
const execState = object({ Running: flag, ExitCode: integer(Number.MIN_SAFE_INTEGER) });

function interruption(message: string): FleetError {
  return new FleetError(message, { code: "E_EXEC_INTERRUPTED", failureClass: "environment" });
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
    if (this.#stopping.has(containerId)) throw interruption("the container is being stopped");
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

  /** Interrupts a container's commands, and refuses new ones until the result is disposed. Call it before a stop. */
  duringStop(containerId: string): Disposable {
    this.#stopping.add(containerId);
    for (const command of this.#commands) {
      if (command.containerId === containerId) command.onContainerEnding("the container is being stopped");
    }
    return { [Symbol.dispose]: () => void this.#stopping.delete(containerId) };
  }
}

class PodmanCommand implements RunningCommand {
  readonly containerId: string;
  readonly #socketPath: string;
  readonly #api: PodmanApi;
  readonly #spec: CommandSpec;
  readonly #mark = `${MARK_VARIABLE}=${crypto.randomUUID()}`;
  readonly #detaching = new AbortController();
  #socket!: Deno.Conn;
  /** The command's path in Podman's API. */
  #path = "";
  #needsHangUp = false;
  #isWaitingForSink = false;

  constructor(socketPath: string, containerId: string, spec: CommandSpec) {
    this.containerId = containerId;
    this.#socketPath = socketPath;
    this.#api = new PodmanApi(socketPath);
    this.#spec = spec;
  }

  /** Aborts when the agent closes the command's connection. */
  get detached(): AbortSignal {
    return this.#detaching.signal;
  }

  async start(signal: AbortSignal): Promise<void> {
    const { command, stdin, terminal } = this.#spec;
    const Tty = terminal !== undefined;
    this.#path = await this.#create({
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
    this.detached.throwIfAborted();
    this.#needsHangUp = true;
    const settings = { Tty, h: terminal?.rows, w: terminal?.columns };
    await untilAborted(upgrade(this.#socket, START, `${this.#path}/start`, settings), this.detached);
  }

  async write(bytes: Uint8Array): Promise<void> {
    await writeAll(this.#socket, bytes).catch(() => {});
  }

  async endInput(): Promise<void> {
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
    let stderrTail = "";
    const copying = copyOutput(this.#socket, this.#spec.terminal !== undefined, async (kind, bytes) => {
      if (kind === "stderr") {
        stderrTail = stderrTail.slice(-TAIL_BYTES) + String.fromCharCode(...bytes.subarray(-TAIL_BYTES));
      }
      this.#isWaitingForSink = true;
      await sink(kind, bytes);
      this.#isWaitingForSink = false;
    });
    await untilAborted(copying, this.detached);
    const isComplete = await copying;
    const code = isComplete ? await this.#exitCode().catch(() => null) : null;
    if (code === null) throw interruption("Podman closed the connection before the command had ended");
    this.#needsHangUp = false;
    if (code === 0 && isAttachBroken(stderrTail)) {
      throw interruption("the command exited with 0 but left input unread, so Podman may have cut its output");
    }
    return code;
  }

  /** Closes the connection. The command needs no signal, because it ends with its container. */
  onContainerEnding(why: string): void {
    this.#needsHangUp = false;
    this.#detaching.abort(interruption(why));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#detaching.abort(interruption("the command was abandoned"));
    // The hang-up fails if the container has no shell, or has stopped. Nothing else can be done in either case.
    if (this.#needsHangUp) await this.#hangUp().catch(() => {});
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
    while (!this.detached.aborted) {
      if (this.#isWaitingForSink && await this.#isContainerExiting()) {
        return this.onContainerEnding("the container has exited");
      }
      await pause(systemClock, STALL_CHECK_MS, this.detached);
    }
  }

  /** Whether the main process is exiting. Podman still calls such a container running, but cannot see its files. */
  async #isContainerExiting(): Promise<boolean> {
    const path = `${containerPath(this.containerId)}/archive`;
    const request = { what: "check the container", method: "HEAD", path, query: { path: "/" } } as const;
    const answer = await this.#api.ask({ ...request, signal: this.detached }).catch(() => null);
    return answer !== null && answer.status !== 200;
  }

  async #hangUp(): Promise<void> {
    const path = await this.#create({ Cmd: ["sh", "-c", HANG_UP_SCRIPT, "sh", this.#mark] });
    await this.#api.ask({ what: "end the command", method: "POST", path: `${path}/start`, body: { Detach: true } });
  }

  /** Creates an exec session, and returns its path. */
  async #create(body: Readonly<Record<string, unknown>>): Promise<string> {
    const path = `${containerPath(this.containerId)}/exec`;
    const answer = await this.#api.expect({ what: START, method: "POST", path, body }, [201]);
    const { Id } = decodeAnswer(START, object({ Id: anyString }), answer);
    return `/libpod/exec/${encodeURIComponent(Id)}`;
  }
}
