/**
 * The options and commands of `docs/reference/fleetctl.md` from fleetctl's command tree, and the table of exit codes.
 *
 * @module
 */
import { type Argument, Command, type Option } from "commander";
import { EXIT_MEANINGS } from "../../fleetctl/errors.ts";
import { addCommands } from "../../fleetctl/run_fleetctl.ts";
import { CommandRunner, type FleetctlWorld } from "../../fleetctl/runner.ts";
import { code, prose, table } from "./markdown.ts";

/** An option that this many commands describe alike is explained once, at the top. */
const SHARED_BY_MIN = 3;

const help = new Command().createHelp();

export function leaves(command: Command): Command[] {
  // The list also has the implicit `help`, which is not among the command's own.
  const children = help.visibleCommands(command).filter((child) => command.commands.includes(child));
  return children.length === 0 ? [command] : children.flatMap(leaves);
}

export function pathOf(command: Command): string[] {
  return command.parent === null ? [] : [...pathOf(command.parent), command.name()];
}

const optionsOf = (command: Command) => command.options.filter(({ hidden }) => !hidden);

const upperCased = (placeholder: string) => placeholder.replaceAll(/[<>]/g, "").toUpperCase();

/** Whether an option chooses the output format. Its choices vary by command, so the usage line lists them. */
const isFormat = ({ long, argChoices }: Option) => long === "--output" && argChoices !== undefined;

/** An option with its value, as a usage line names it. */
function optionTerm({ short, long, flags, argChoices }: Option): string {
  const placeholder = upperCased(/<.*>/.exec(flags)?.[0] ?? "");
  return `${short ?? long} ${argChoices?.join("|") ?? placeholder}`.trimEnd();
}

function optionItem(option: Option): string {
  const flags = option.flags.replace(/<.*>/, upperCased);
  const description = prose(help.optionDescription(option)).replaceAll(/"(.*?)"/g, (_, value) => code(value));
  return `* ${code(flags)}: ${description}`;
}

function argumentTerm(argument: Argument): string {
  const term = argument.argChoices?.join("|") ?? `${argument.name().toUpperCase()}${argument.variadic ? "..." : ""}`;
  return argument.required ? term : `[${term}]`;
}

/** A command whose arguments Commander cannot express has a usage of its own, which the help prefers too. */
function argumentTerms(command: Command): string[] {
  const usage = command.usage().replace("[options] ", "");
  if (/[A-Z]{2}/.test(usage)) return [usage];
  return command.registeredArguments.map(argumentTerm);
}

function section(command: Command, shared: ReadonlySet<string>): string {
  const path = pathOf(command).join(" ");
  const isInUsage = (option: Option) => isFormat(option) || shared.has(optionItem(option));
  const usage = [
    `fleetctl ${path}`,
    ...argumentTerms(command),
    ...optionsOf(command).filter(({ mandatory }) => mandatory).map(optionTerm),
    ...optionsOf(command).filter(isInUsage).map((option) => `[${optionTerm(option)}]`),
  ];
  // An alias names the command that explains its options.
  const isAlias = command.description().includes("; same as ");
  const items = optionsOf(command).filter((option) => !isAlias && !isInUsage(option)).map(optionItem);
  const description = prose(command.description()).replace(/\.?$/, ".");
  return [`## ${path}`, `\`${usage.join(" ")}\`: ${description}`, items.join("\n")].join("\n\n").trimEnd();
}

export function commandBlocks(): Record<string, string> {
  const root = new Command("fleetctl");
  // No command runs, and building the tree reads only the version.
  addCommands(root, new CommandRunner({ version: "0.0.0" } as FleetctlWorld, () => ({ servers: [] })));
  const commands = leaves(root);
  const uses = Map.groupBy(commands.flatMap(optionsOf).filter((option) => !isFormat(option)), optionItem);
  const shared = new Set(uses.entries().filter(([, { length }]) => length >= SHARED_BY_MIN).map(([item]) => item));
  // `--version` is no option of a command: fleetctl refuses it after one.
  const connection = optionsOf(root).filter(({ long }) => long !== "--version");
  return {
    "connection options": connection.map(optionItem).join("\n"),
    "shared options": [...shared, "* `-o, --output FORMAT`: output format (default: `table`)"].sort().join("\n"),
    "commands": commands.map((command) => section(command, shared)).join("\n\n"),
    "exit codes": table(["Code", "Meaning"], EXIT_MEANINGS.map(([exitCode, meaning]) => [`${exitCode}`, meaning])),
  };
}
