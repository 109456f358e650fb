/**
 * Tells users the right `fleetctl` command when they type a kubectl command or another likely guess. The suggested
 * command is not run, because it can behave differently: kubectl's `rollout status` waits, and its `cordon` never
 * expires.
 *
 * @module
 */
import type { Command } from "commander";
import { STAGED } from "../fleet/kinds/staged.ts";
import { shell } from "../lib/shell_command.ts";
import { findKind } from "./arguments.ts";

/**
 * Maps each guessed command to a function that builds the advice. `words` holds the command's arguments, up to the
 * first option.
 */
const HABITS: Readonly<Record<string, (words: readonly string[]) => string>> = {
  rollout: rolloutAdvice,
  list: ([kind = "KIND"]) => `use '${shell`fleetctl get ${kind}`}'`,
  diff: () => "use 'fleetctl apply -f FILE --dry-run'",
  cordon: ([name = "NAME"]) => `use '${shell`fleetctl device hold ${name} --reason TEXT`}'`,
  uncordon: ([name = "NAME"]) => `use '${shell`fleetctl device unhold ${name}`}'`,
  annotate: () => "set metadata.annotations in the manifest, and use 'fleetctl apply -f FILE'",
  edit: () => "save 'fleetctl get KIND NAME -o yaml', edit it, and use 'fleetctl apply -f FILE'",
};

export function addKubectlHabits(root: Command): void {
  for (const [name, advice] of Object.entries(HABITS)) {
    root.command(name, { hidden: true }).argument("[words...]").allowUnknownOption().helpOption(false)
      .description(`kubectl's command; ${advice([])}`)
      .action((words: string[]) => {
        const firstOption = words.findIndex((word) => word.startsWith("-"));
        root.error(`unknown command '${name}': ${advice(firstOption < 0 ? words : words.slice(0, firstOption))}`);
      });
  }
}

/**
 * Adds hidden `status` commands that point to `describe`. Releases and deployments have a real `status`, so people try
 * it on the other kinds too.
 */
export function addStatusHints(root: Command): void {
  for (const noun of root.commands.filter((command) => ["device", "task", "schedule"].includes(command.name()))) {
    noun.command("status", { hidden: true }).argument("[words...]").allowUnknownOption().helpOption(false)
      .action(([first]: string[]) => {
        noun.error(`unknown command 'status': use '${shell`fleetctl describe ${noun.name()} ${first}`}'`);
      });
  }
}

function rolloutAdvice([verb = "status", ...target]: readonly string[]): string {
  const [word = "", name = "NAME"] = target.flatMap((text) => text.split("/"));
  const { noun } = STAGED[findKind(word) === "AgentRelease" ? "AgentRelease" : "FleetDeployment"];
  if (verb === "restart") return `use '${shell`fleetctl restart DEVICE ${name}`}'`;
  if (!["status", "history", "undo", "pause", "resume"].includes(verb)) {
    return `see '${shell`fleetctl ${noun} --help`}'`;
  }
  const ours = `use '${shell`fleetctl ${noun} ${verb} ${name}`}'`;
  if (verb !== "status") return ours;
  return `${ours}, or '${shell`fleetctl wait ${noun} ${name} --for condition=Ready`}' to wait`;
}

/**
 * Makes `--version` together with a command a usage error. Commander would print fleetctl's version and exit with 0,
 * which a script would take for the command's result. Call this before the `--version` option is added.
 */
export function refuseMisplacedVersion(root: Command, argv: readonly string[]): void {
  root.on("option:version", () => {
    const isValue = (index: number) =>
      root.options.some(({ long, required, short }) => required && [long, short].includes(argv[index - 1] ?? ""));
    const command = argv.find((word, index) => !word.startsWith("-") && !isValue(index));
    if (command === undefined || command === "version") return;
    const hint = command === "get" ? "; to filter devices, use --agent-version" : "";
    root.error(`--version shows fleetctl's own version, and goes with no command${hint}`);
  });
}
