/**
 * Runs a command with limits on time and output, and turns its output into lines fit for a status. The whole process
 * group is killed when a limit is reached, and so is anything left of it after the command exits.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { POST_MORTEM_LINE_MAX_CHARS, POST_MORTEM_LINES_MAX } from "../../contracts/core/limits.ts";
import { onAbort, pause } from "../../lib/async.ts";
import { type Clock, untilTimeout } from "../../lib/deadline.ts";
import type { AgentCommand } from "./agent_command.ts";
import { KILL_GRACE_MS, markedProcesses, sendSignal, signalGroup } from "./processes.ts";

/** How long to keep reading a process's output after it exits, in ms: a descendant may hold the pipe forever. */
export const OUTPUT_GRACE_MS = 500;

interface RunBounds {
  readonly timeoutMs: number;
  /** The limit on the combined size of stdout and stderr, in bytes. */
  readonly maxOutputBytes: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /**
   * An environment variable unique to this execution of the command. Every process that has it is killed at the end.
   */
  readonly mark?: { readonly name: string; readonly value: string };
}

/** Why a command was cut short. If there are several reasons, the first to occur counts. */
type Limit = "timeout" | "output" | "canceled";

/** How a command ended, and what it printed until then. */
export interface RunOutcome {
  readonly end: "exit" | "signal" | Limit;
  readonly exitCode?: number;
  readonly signal?: string;
  readonly stdout: Uint8Array;
  readonly stderr: Uint8Array;
  readonly durationMs: number;
}

/** Collects both output streams, and calls `onExcess` when together they exceed the limit. */
class Output {
  readonly #chunks: { readonly stdout: Uint8Array[]; readonly stderr: Uint8Array[] } = { stdout: [], stderr: [] };
  #sizeBytes = 0;

  constructor(readonly maxBytes: number, readonly onExcess: () => void) {}

  async collect(name: "stdout" | "stderr", stream: ReadableStream<Uint8Array>, signal: AbortSignal): Promise<void> {
    const reader = stream.getReader();
    using _ = onAbort(signal, () => void reader.cancel().catch(() => {}));
    try {
      for (;;) {
        const { value } = await reader.read();
        if (value === undefined) return;
        const room = this.maxBytes - this.#sizeBytes;
        if (room > 0) this.#chunks[name].push(value.slice(0, room));
        this.#sizeBytes += value.byteLength;
        if (this.#sizeBytes > this.maxBytes) this.onExcess();
      }
    } catch {
      // A broken pipe is the end of the output.
    }
  }

  async bytes(name: "stdout" | "stderr"): Promise<Uint8Array> {
    return new Uint8Array(await new Blob(this.#chunks[name] as Uint8Array<ArrayBuffer>[]).arrayBuffer());
  }
}

function spawn({ program, args, environment, uid, gid }: AgentCommand) {
  return new Deno.Command(program, {
    args: [...args],
    env: { ...environment },
    clearEnv: true,
    // The command cannot start in a directory that its user may not enter, and the updater's own can be one.
    cwd: "/",
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
    // Start a new process group, so that the command's children can be killed with it.
    detached: true,
    ...defined({ uid, gid }),
  }).spawn();
}

/** Kills the process group, and any process outside it that has the environment variable `mark`. */
function killRemaining(groupId: number, mark: RunBounds["mark"]): void {
  signalGroup(groupId, "SIGKILL");
  if (mark === undefined) return;
  const { name, value } = mark;
  for (const { pid } of markedProcesses(name, value)) sendSignal(pid, "SIGKILL");
}

/**
 * Runs a command with limits on its time and output.
 *
 * @throws the runtime's error if the command cannot be started
 */
export async function runBounded(command: AgentCommand, bounds: RunBounds): Promise<RunOutcome> {
  const { clock, timeoutMs, maxOutputBytes, signal, mark } = bounds;
  const startMs = clock.monotonicMs();
  const child = spawn(command);
  let status: Deno.CommandStatus | undefined;
  const ended = child.status.then((known) => status = known);
  let limit: Limit | undefined;
  const limited = Promise.withResolvers<void>();
  const reach = (reached: Limit) => {
    limit ??= reached;
    limited.resolve();
  };
  const output = new Output(maxOutputBytes, () => reach("output"));
  const reading = new AbortController();
  const outputs = Promise.all([
    output.collect("stdout", child.stdout, reading.signal),
    output.collect("stderr", child.stderr, reading.signal),
  ]);
  const timer = new AbortController();
  {
    using _ = onAbort(signal, () => reach("canceled"));
    untilTimeout(clock, timeoutMs, timer.signal).then(() => reach("timeout"), () => {});
    await Promise.race([ended, limited.promise]);
    timer.abort();
  }
  const durationMs = Math.round(clock.monotonicMs() - startMs);
  killRemaining(child.pid, mark);
  await Promise.race([ended, pause(clock, KILL_GRACE_MS, reading.signal)]);
  await Promise.race([outputs, pause(clock, OUTPUT_GRACE_MS, reading.signal)]);
  reading.abort();
  await outputs;
  return {
    ...endOf(limit, status),
    stdout: await output.bytes("stdout"),
    stderr: await output.bytes("stderr"),
    durationMs,
  };
}

function endOf(
  reached: Limit | undefined,
  status: Deno.CommandStatus | undefined,
): Pick<RunOutcome, "end" | "exitCode" | "signal"> {
  if (reached !== undefined) return { end: reached };
  if (status === undefined) return { end: "timeout" };
  return status.signal === null ? { end: "exit", exitCode: status.code } : { end: "signal", signal: status.signal };
}

/** Colours and cursor movements (ECMA-48), which mean nothing in a status. */
// deno-lint-ignore no-control-regex -- the escape character is what it looks for
const ESCAPE_SEQUENCES = /\u001b(?:\[[0-?]*[ -/]*[@-~]|\][^\u0007\u001b]*(?:\u0007|\u001b\\)|[@-Z\\-_])/g;

/** The last `linesMax` non-empty lines, oldest first, each truncated and stripped of control characters. */
export function outputLines(output: Uint8Array, linesMax = Number.MAX_SAFE_INTEGER): string[] {
  const text = new TextDecoder().decode(output).replaceAll(ESCAPE_SEQUENCES, "");
  return text.split(/[\r\n]+/).map((line) => line.replaceAll(/\p{Cc}/gu, " ").trimEnd()).filter((line) => line !== "")
    .slice(-linesMax).map((line) => bounded(line, POST_MORTEM_LINE_MAX_CHARS));
}

/** Returns the last lines of a process's output, to include in a failure report (post-mortem). */
export function lastLines(output: Uint8Array): string[] {
  return outputLines(output, POST_MORTEM_LINES_MAX);
}

/**
 * Runs a new agent binary (a candidate) to completion, as a child process or in a transient unit, and leaves no process
 * behind.
 *
 * @throws The runtime's spawn error, or a `FleetError`. The `FleetError` has class `environment` if the device is at
 * fault, and code `E_NOT_EXECUTABLE` if the candidate cannot be executed.
 */
export type CandidateRunner = (
  path: string,
  args: readonly string[],
  bounds: { readonly timeoutMs: number; readonly signal: AbortSignal },
) => Promise<RunOutcome>;
