/**
 * `fleetctl exec`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { commandExit, decodeBody, type ExecRequest, remoteCommand } from "../../../contracts/support/documents.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { untilAborted } from "../../../lib/async.ts";
import { writeAll } from "../../../lib/byte_io.ts";
import { sendAll } from "../../../lib/bus/stream/relay.ts";
import { type Stream, StreamEnded } from "../../../lib/bus/stream/stream.ts";
import { decodeArgument, parseResourceName } from "../../arguments.ts";
import type { ExitCode } from "../../errors.ts";
import { enterRawMode, processStdio, type RawStdio } from "../../render/raw_stdio.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { parseContainers } from "../device_lookup.ts";
import { runSupportSession } from "./support_session.ts";

const HELP = `
Root on the device must first allow this, with 'install.sh --allow-exec'. fleetctl exits with
the command's exit code, or with 5 if the command was cut off.

Examples:
  fleetctl exec device-1 web/nginx -- nginx -T  run one command
  fleetctl exec -it device-1 web/nginx -- sh    open a shell`;

type Container = Pick<ExecRequest, "container" | "deployment">;
type RootCommand = Command & { rawArgs?: string[] };

export function addExec(root: RootCommand, runner: CommandRunner): void {
  // If `--` is missing, the error must say so, and not blame the `-c` of `psql -c` as an unknown option.
  root.hook("preSubcommand", (_, command) => {
    if (command.name() === "exec" && !root.rawArgs?.includes("--")) command.allowUnknownOption();
  });
  root.command("exec").description("run a command in a container on one device")
    .usage("[options] DEVICE DEPLOYMENT/CONTAINER -- COMMAND...")
    .argument("<device>", "device name", (name) => parseResourceName(root, "Device", name))
    .argument("<deployment/container>", "where to run it", (text) => parseContainer(root, text))
    .argument("<command...>", "the program and its arguments")
    .option("-i, --stdin", "pass standard input to the command")
    .option("-t, --tty", "give the command a terminal")
    .addHelpText("after", HELP)
    .action(async (deviceId: string, target: Container, words: string[], flags: { stdin?: true; tty?: true }) => {
      const { stdio = processStdio, terminal } = runner.world;
      const command = parseCommand(root, words);
      const { stdin = false, tty = false } = flags;
      // A terminal would echo and alter piped input, and would not pass on its end.
      const isPiped = stdin && !stdio.stdin.isTerminal();
      if (tty && isPiped) await note(terminal, "warning: ignoring --tty, because standard input is not a terminal");
      const exec: ExecRequest = { ...target, command, stdin, ...tty && !isPiped && { terminal: stdio.size() } };
      const what = `run the command in ${target.deployment}/${target.container} on ${deviceId}`;
      await runSupportSession(runner, { deviceId, what, request: { exec } }, async (client) => {
        runner.exitCode = await client.withStream({ exec }, (stream) => attach(stream, exec, stdio)) as ExitCode;
      });
    });
}

function parseContainer(root: Command, text: string): Container {
  const { container, deployment } = parseContainers(root, text);
  if (container === undefined) throw new InvalidArgumentError("Expected two names, such as web/nginx.");
  return { deployment, container };
}

/** Checks the remote command. Without `--` before it, fleetctl would take the `-t` of `ls -t` for its own option. */
function parseCommand(root: RootCommand, words: string[]): string[] {
  if (root.rawArgs?.at(-words.length - 1) !== "--") root.error("put -- between the container and the command");
  return decodeArgument(root, () => remoteCommand(words, "command"));
}

/** Joins the standard streams to the remote command, and returns its exit code. */
async function attach(stream: Stream, { stdin, terminal }: ExecRequest, stdio: RawStdio): Promise<number> {
  using _rawMode = terminal && stdin ? enterRawMode(stdio) : null;
  using _resizing = terminal && stdio.onResize(() => stream.post("resize", stdio.size()));
  if (stdin) {
    sendAll(stdio.stdin, stream).catch((error) => stream.close("Failed", `standard input: ${errorText(error)}`));
  }
  while (true) {
    const { body, kind } = await stream.read();
    if (kind === "exit") return decodeBody(commandExit, body).code;
    const output = kind === "stderr" ? stdio.stderr : stdio.stdout;
    await untilAborted(writeAll(output, body).catch(throwOutputError), stream.ended);
  }
}

function throwOutputError(error: unknown): never {
  // A reader such as `head` has closed the pipe, which ends the program without a message.
  if (error instanceof Deno.errors.BrokenPipe) throw error;
  throw new StreamEnded("Failed", `this machine cannot write the output: ${errorText(error)}`);
}
