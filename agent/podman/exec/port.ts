/**
 * The port through which the agent runs an administrator's command in a container.
 *
 * @module
 */
import type { ExecRequest, TerminalSize } from "../../../contracts/support/documents.ts";

export type CommandSpec = Pick<ExecRequest, "command" | "stdin" | "terminal" | "user">;

/** How long the agent waits for a command that it is ending, in ms. One that ignores SIGHUP takes five seconds. */
export const HANG_UP_MS = 10_000;

/** Takes a piece of a command's output. The bytes are valid until the promise resolves. */
export type OutputSink = (kind: "data" | "stderr", bytes: Uint8Array) => Promise<void>;

/**
 * A started command. Disposing of it ends the command, if the container has a shell with which to do that. An input
 * that the client has not ended stays open for as long as the command and the agent run.
 */
export interface RunningCommand extends AsyncDisposable {
  /** Writes input. Input that the command no longer takes is dropped. */
  write(bytes: Uint8Array): Promise<void>;
  endInput(): Promise<void>;
  resize(size: TerminalSize): Promise<void>;
  /**
   * Passes on all output, and returns the exit code.
   *
   * @throws {FleetError} `E_EXEC_INTERRUPTED` if the container stops or the output is cut, even while `sink` is stalled
   */
  wait(sink: OutputSink): Promise<number>;
}

export interface ContainerExec {
  /**
   * Starts a command in a running container, by default as that container's user.
   *
   * @throws {FleetError} `E_ENGINE_*`, `E_EXEC_INTERRUPTED`
   */
  start(containerId: string, spec: CommandSpec, signal: AbortSignal): Promise<RunningCommand>;
}
