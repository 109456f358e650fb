/**
 * The device's side of `fleetctl exec`: finds the container, and joins a command in it to a stream.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { decodeBody, type ExecRequest, terminalSize } from "../../contracts/support/documents.ts";
import { untilAborted } from "../../lib/async.ts";
import { type Stream, StreamEnded } from "../../lib/bus/stream/stream.ts";
import type { ContainerExec, RunningCommand } from "../podman/exec/port.ts";
import { type ContainerOutput, currentContainer } from "../logs/container_output.ts";

export interface CommandPorts {
  /** Finds the agent's own containers, and no others. */
  readonly own: ContainerOutput;
  readonly exec: ContainerExec;
}

/** Runs a command until the client has its exit code. If the stream ends before that, the command is ended too. */
export async function runCommand(request: ExecRequest, stream: Stream, ports: CommandPorts): Promise<void> {
  const container = await currentContainer(ports.own, request, stream.ended);
  if (container === null) {
    throw new StreamEnded("NotFound", "there is no such container; 'fleetctl describe device' lists them");
  }
  if (container.state !== "running") {
    throw new StreamEnded("Busy", "the container is not running; 'fleetctl logs' may say why");
  }
  await using command = await ports.exec.start(container.id, request, stream.ended);
  const exited = command.wait((kind, bytes) => stream.write(kind, bytes));
  try {
    await untilAborted(Promise.race([exited, passInput(stream, command)]), stream.ended);
    await stream.finish("exit", { code: await exited });
  } catch (error) {
    // The client is told first, because ending the command can take seconds.
    closeAfter(error, stream);
  }
}

/** Closes a stream whose work has failed, and tells the client why. */
export function closeAfter(error: unknown, stream: Stream): void {
  if (error instanceof StreamEnded) stream.close(error.reason, error.message);
  else stream.close(isFleetError(error, "E_EXEC_INTERRUPTED") ? "Interrupted" : "Failed", errorText(error));
}

async function passInput(stream: Stream, command: RunningCommand): Promise<never> {
  while (true) {
    const { body, kind } = await stream.read();
    if (kind === "data") await command.write(body);
    else if (kind === "end") await command.endInput();
    else if (kind === "resize") await command.resize(decodeBody(terminalSize, body));
  }
}
