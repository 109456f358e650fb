/**
 * The root of the command line. Each file in `commands/` adds its own options, help and action.
 *
 * @module
 */
import { Command, CommanderError } from "commander";
import { defined } from "../contracts/core/defined.ts";
import { isFleetError } from "../contracts/core/errors.ts";
import { NATS_CONNECT_TIMEOUT_MS } from "../contracts/core/limits.ts";
import { RESOURCE_KINDS } from "../contracts/resources/resource.ts";
import { KINDS } from "../fleet/kinds/registry.ts";
import { printable } from "../lib/printable.ts";
import { collect, parseTimeout } from "./arguments.ts";
import { addAccess } from "./commands/access/access.ts";
import { addApply } from "./commands/resources/apply.ts";
import { addArtifact } from "./commands/rollouts/artifact.ts";
import { addCompletion } from "./commands/program/completion.ts";
import { addDashboard } from "./commands/dashboard.ts";
import { addDelete } from "./commands/resources/delete.ts";
import { addDemo } from "./commands/program/demo.ts";
import { addDeployment } from "./commands/rollouts/deployment.ts";
import { addDescribe } from "./commands/resources/describe.ts";
import { addDevice } from "./commands/devices/device.ts";
import { addExec } from "./commands/devices/exec.ts";
import { addExplain } from "./commands/program/explain.ts";
import { addExport, addImport } from "./commands/resources/export_import.ts";
import { addGet, addKindLists } from "./commands/resources/get.ts";
import { addHistory } from "./commands/history.ts";
import { addImage } from "./commands/rollouts/image.ts";
import { addLabel } from "./commands/resources/label.ts";
import { addLogs } from "./commands/devices/logs.ts";
import { addNats } from "./commands/nats/nats.ts";
import { addPortForward } from "./commands/devices/port_forward.ts";
import { addRelease } from "./commands/rollouts/release.ts";
import { addRestart } from "./commands/devices/restart.ts";
import { addSchedule } from "./commands/tasks/schedule.ts";
import { addSecret } from "./commands/rollouts/secret.ts";
import { addStatus } from "./commands/status.ts";
import { addTask } from "./commands/tasks/task.ts";
import { addToken } from "./commands/devices/token.ts";
import { addTop } from "./commands/devices/top.ts";
import { addVersion } from "./commands/program/version.ts";
import { addVolume } from "./commands/devices/volume.ts";
import { addWait } from "./commands/resources/wait.ts";
import { addWatch } from "./commands/resources/watch.ts";
import { type ConnectionFlags, DEFAULT_SERVER } from "./connection/settings.ts";
import { EXIT, EXIT_MEANINGS, type ExitCode, explainError } from "./errors.ts";
import { addKubectlHabits, addStatusHints, refuseMisplacedVersion } from "./kubectl_habits.ts";
import { indentLines } from "./render/description.ts";
import { fitHelp } from "./render/help.ts";
import { sayAside } from "./render/terminal.ts";
import { CommandRunner, type FleetctlWorld } from "./runner.ts";
import { withoutDestructiveSuggestions } from "./suggestions.ts";

/** The functions that add the commands, grouped and ordered as in the help. */
const COMMANDS = {
  "Inspect the fleet:": [
    addStatus,
    (root: Command, runner: CommandRunner) => addDashboard(root, runner, runFleetctl),
    addGet,
    addDescribe,
    addLogs,
    addTop,
    addHistory,
    addWatch,
    addWait,
  ],
  "Change resources:": [addApply, addLabel, addRestart, addDelete],
  "Reach into a device:": [addExec, addPortForward, addVolume],
  "Work with one kind:": [addDevice, addRelease, addDeployment, addSecret, addTask, addSchedule],
  "Set up and maintain:": [addArtifact, addImage, addNats, addToken, addAccess, addExport, addImport],
  "Other commands:": [addDemo, addExplain, addCompletion, addVersion],
};

const DESCRIPTION = `Manage a fleet of devices. A fleet has these kinds of resources:

${RESOURCE_KINDS.map((kind) => `  ${KINDS[kind].singular.padEnd(12)}${KINDS[kind].summary}`).join("\n")}`;

const FOOTER = `
Getting started:
  fleetctl status                                 see what needs attention
  fleetctl dashboard                              open the fleet in a browser
  fleetctl get devices                            list devices and their health
  fleetctl apply -f device-1.yaml                 put a device in a group
  fleetctl label device device-1 canary=true      make it go first in rollouts
  fleetctl release create --help                  see how to release an agent
  fleetctl apply -f shop.yaml --dry-run           preview a deployment
  fleetctl apply -f shop.yaml                     roll the deployment out
  fleetctl deployment status shop                 see the rollout's progress
  fleetctl deployment devices shop                list its devices and errors
  fleetctl describe device NAME                   see why a device failed
  fleetctl task run NAME --group GROUP --dry-run  preview a system upgrade
  fleetctl help apply                             see a command's examples

Options override environment variables, which override the configuration file.
  Variables:  FLEETCTL_SERVERS (comma-separated), FLEETCTL_USER,
              FLEETCTL_PASSWORD_FILE, FLEETCTL_TOKEN_FILE, FLEETCTL_CREDS_FILE,
              FLEETCTL_CA_FILE, FLEETCTL_CONFIG, FLEETCTL_KUBECONFIG,
              FLEETCTL_CONTEXT, FLEETCTL_NAMESPACE
  File keys:  servers, user, passwordFile, tokenFile, credentialsFile, caFile,
              kubeconfig, context, namespace

Exit codes:
${EXIT_MEANINGS.map(([code, meaning]) => `  ${String(code).padStart(3)}  ${meaning}`).join("\n")}`;

/**
 * Runs one command line; `argv` excludes the program's name.
 *
 * @throws the signal's reason if it interrupts a command, and any error that is a bug, for the caller to report
 */
export async function runFleetctl(argv: readonly string[], world: FleetctlWorld): Promise<ExitCode> {
  const root = new Command("fleetctl");
  const runner = new CommandRunner(world, () => connectionFlags(root));
  try {
    return await parseAndRun(root, argv, runner);
  } catch (error) {
    world.signal.throwIfAborted();
    if (!isFleetError(error)) throw error;
    if (error.code === "E_OUTPUT_CLOSED") return EXIT.outputClosed;
    const { message, hints, exitCode } = explainError(error, runner.settings, world.isPage);
    await sayAside(world.terminal, `fleetctl: ${printable(message)}\n${indentLines(hints.map(printable))}`);
    return exitCode;
  }
}

async function parseAndRun(root: Command, argv: readonly string[], runner: CommandRunner): Promise<ExitCode> {
  const { terminal, terminal: { width } } = runner.world;
  // Collect Commander's output and print it afterwards, because Commander cannot await a write. This delays nothing,
  // since Commander writes only just before it exits.
  let output = "";
  // Subcommands inherit these settings when they are created.
  root.exitOverride().configureOutput({
    writeOut: (text) => output += text,
    writeErr: (text) => output += text,
    outputError: (text, write) => write(`fleetctl: ${withoutDestructiveSuggestions(text).replace(/^error: /, "")}`),
    ...(width === null ? {} : { getOutHelpWidth: () => width, getErrHelpWidth: () => width }),
    getOutHasColors: () => false,
    getErrHasColors: () => false,
  });
  refuseMisplacedVersion(root, argv);
  addCommands(root, runner);
  addKubectlHabits(root);
  addStatusHints(root);
  // Turn `help device revoke` into `device revoke --help`, because Commander's own `help` ignores the subcommand.
  const words = argv[0] === "help" && argv.length > 2 ? [...argv.slice(1), "--help"] : argv;
  try {
    await root.parseAsync(words, { from: "user" });
    return runner.exitCode;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.code.startsWith("commander.help")) output = fitHelp(output, width);
    await (error.exitCode === 0 ? terminal.out(output) : terminal.err(output));
    return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
  }
}

/** Builds the command tree. The command reference is generated from it too. */
export function addCommands(root: Command, runner: CommandRunner): void {
  root.description(DESCRIPTION)
    .version(runner.world.version, "--version", "show fleetctl's version")
    .helpOption("-h, --help", "show help")
    .configureHelp({ subcommandTerm: (command) => command.name() })
    .showHelpAfterError(runner.world.isPage ? false : "Run with --help for usage and examples")
    .addHelpText("after", FOOTER);
  root.hook("preAction", (_, command) => void (runner.command = commandText(command)));
  addConnectionOptions(root);
  for (const [heading, commands] of Object.entries(COMMANDS)) {
    root.commandsGroup(heading);
    for (const add of commands) add(root, runner);
  }
  addKindLists(root, runner);
  root.helpCommand("help [command]", "show a command's options and examples");
}

/**
 * Describes a command for the history, such as `fleetctl apply -f release.yaml`. Options other than `-f` are left out,
 * because everyone can read the history.
 */
function commandText(command: Command): string {
  const files = [command.opts().file ?? []].flat().map((file) => `-f ${file}`);
  return [...command.parent ? [commandText(command.parent)] : [], command.name(), ...files].join(" ");
}

function addConnectionOptions(root: Command): void {
  root.optionsGroup("Connection:")
    .option("--server <url>", `NATS server; repeatable (default: ${DEFAULT_SERVER})`, collect)
    .option("--user <name>", "log in as this user; needs --password-file")
    .option("--password-file <file>", "read the user's password from this file")
    .option("--token-file <file>", "log in with the token in this file")
    .option("--creds-file <file>", "log in with this NATS credentials file")
    .option("--ca-file <file>", "also trust these CAs (PEM), and require TLS")
    .option("--kubeconfig <file>", "use the resources in this Kubernetes cluster")
    .option("--context <name>", "use Kubernetes, with this kubeconfig context")
    .option("-n, --namespace <name>", "use Kubernetes, in this namespace")
    .option("--config <file>", "read connection settings from this JSON file")
    .option("--timeout <seconds>", `how long to wait for the server (default: ${NATS_CONNECT_TIMEOUT_MS / 1_000})`)
    // `--timeout` is parsed only once the command is known, because it has two meanings. It normally limits the wait
    // for the server. With `wait` or `--wait` it limits the whole wait, and the command parses it.
    .hook("preAction", (_, command) => {
      const { timeout } = root.opts();
      if (timeout !== undefined && command.name() !== "wait" && !command.opts().wait) {
        root.setOptionValue("timeout", parseTimeout(root, timeout));
      }
    })
    .optionsGroup("");
}

function connectionFlags(root: Command): ConnectionFlags {
  const { server = [], credsFile, config, timeout, ...sameName } = root.opts();
  const renamed = defined({ credentialsFile: credsFile, configFile: config, timeoutSeconds: timeout });
  return { servers: server, ...sameName, ...renamed };
}
