/**
 * `fleetctl exec`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { containerUser } from "../../../contracts/containers/podman_workload.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { type ExecRequest, remoteCommand } from "../../../contracts/support/documents.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { decodeArgument, parseResourceName } from "../../arguments.ts";
import { passwordOwner } from "../../connection/settings.ts";
import type { ExitCode } from "../../errors.ts";
import { processStdio } from "../../render/raw_stdio.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { parseContainers } from "../device_lookup.ts";
import { attach } from "./exec_attach.ts";
import { runSupportSession } from "./support_session.ts";

const HELP = `
Root on the device must first allow this, with 'install.sh --allow-exec'. fleetctl exits with
the command's exit code, or with 5 if the command was cut off. If --user can name the
NATS login, it does; -u always names the user in the container.

Examples:
  fleetctl exec device-1 web/nginx -- nginx -T  run one command
  fleetctl exec -it device-1 web/nginx -- sh    open a shell
  fleetctl exec -u 0 device-1 web/nginx -- id   run a command as root`;

type Container = Pick<ExecRequest, "container" | "deployment">;
type RootCommand = Command & { rawArgs?: string[] };

interface ExecFlags {
  readonly stdin?: true;
  readonly tty?: true;
  readonly user?: string;
}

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
    .option("-u, --user <user>", "run it as this name or number, with an optional :GROUP")
    .addHelpText("after", HELP)
    .action(async (deviceId: string, target: Container, words: string[], flags: ExecFlags) => {
      const { signal, stdio = processStdio, terminal } = runner.world;
      const command = parseCommand(root, words);
      const userText = flags.user ?? await takeUserFromLogin(root, runner);
      const user = userText === undefined ? undefined : decodeArgument(root, () => containerUser(userText, "--user"));
      const { stdin = false, tty = false } = flags;
      // A terminal would echo and alter piped input, and would not pass on its end.
      const isPiped = stdin && !stdio.stdin.isTerminal();
      if (tty && isPiped) await note(terminal, "warning: ignoring --tty, because standard input is not a terminal");
      const size = tty && !isPiped ? stdio.size() : undefined;
      const exec: ExecRequest = defined({ ...target, command, stdin, terminal: size, user });
      const place = `${target.deployment}/${target.container} on ${deviceId}`;
      const what = `run the command in ${place}`;
      const local = { place, stdio, terminal, signal, clock: systemClock };
      await runSupportSession(runner, { deviceId, what, request: { exec } }, async (client) => {
        runner.exitCode = await client.withStream({ exec }, (stream) => attach(stream, exec, local)) as ExitCode;
      });
    });
}

/**
 * Returns the value of a `--user` after `exec`, which Commander has taken for the connection option of that name. It
 * stays the login's wherever it can be one: if the password has no other user, or belongs to that very user.
 */
async function takeUserFromLogin(root: RootCommand, runner: CommandRunner): Promise<string | undefined> {
  const { environment, terminal } = runner.world;
  const { rawArgs = [] } = root;
  const before = rawArgs.slice(0, rawArgs.indexOf("exec"));
  const user = optionValue(rawArgs.slice(before.length, rawArgs.indexOf("--")), "--user");
  if (user === undefined) return undefined;
  root.setOptionValue("user", optionValue(before, "--user"));
  const owner = await passwordOwner(runner.flags(), environment);
  const isLogin = owner !== null && (owner.user === undefined || owner.user === user);
  if (!isLogin) return user;
  root.setOptionValue("user", user);
  if (owner.user === user) {
    await note(terminal, `warning: --user ${user} names your NATS login; for the container's user, write -u ${user}`);
  }
  return undefined;
}

/** The last value that some words of a command line give to a long option. */
function optionValue(words: readonly string[], option: string): string | undefined {
  const split = words.flatMap((word) => word.startsWith(`${option}=`) ? [option, word.slice(option.length + 1)] : word);
  return split.includes(option) ? split[split.lastIndexOf(option) + 1] : undefined;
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
