/**
 * `fleetctl completion`, and the hidden `__complete` that its scripts call.
 *
 * @module
 */
import { Argument, type Command, type Option } from "commander";
import { RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import type { Schema } from "../../../contracts/core/schema.ts";
import { CONDITION_REASONS } from "../../../fleet/resources/conditions.ts";
import { labelPairs } from "../../../fleet/resources/kind.ts";
import { KINDS } from "../../../fleet/kinds/registry.ts";
import { resourceSchema } from "../../../fleet/kinds/resource_schema.ts";
import type { ResourceOf, ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { findKind } from "../../arguments.ts";
import { EXIT } from "../../errors.ts";
import { JSONPATH } from "../../render/output.ts";
import type { CommandRunner } from "../../runner.ts";
import { elementOf } from "./explain.ts";

/** How long shell completion waits for the fleet, in ms: the prompt is frozen meanwhile. */
const COMPLETION_TIMEOUT_MS = 5_000;

const HELP = `
Completes commands and options, and the names, labels and groups in your fleet.

Examples:
  eval "$(fleetctl completion bash)"  in ~/.bashrc
  eval "$(fleetctl completion zsh)"   in ~/.zshrc, after compinit
  fleetctl completion fish | source   in ~/.config/fish/config.fish`;

export function addCompletion(root: Command, runner: CommandRunner): void {
  const { environment, terminal } = runner.world;
  root.command("completion").description("print a completion script for bash, zsh or fish")
    .addArgument(new Argument("<shell>", "your shell").choices(Object.keys(SCRIPTS)))
    .addHelpText("after", HELP)
    .action((shell: keyof typeof SCRIPTS) => terminal.out(SCRIPTS[shell]));
  root.command("__complete", { hidden: true }).argument("<line>").action(async (line: string) => {
    const candidates = await complete(root, line, environment("HOME"), quietStore(runner));
    await terminal.out((candidates === FILES ? [FILES] : candidates).map((text) => `${text}\n`).join(""));
  });
}

/** Reads the fleet for completion. A prompt must neither hang nor fill with errors, so a slow or absent fleet is empty. */
function quietStore(runner: CommandRunner): Listings {
  async function quietly<T>(read: (store: ResourceStore) => Promise<T[]>): Promise<T[]> {
    const { signal, terminal } = runner.world;
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(), COMPLETION_TIMEOUT_MS);
    const quiet = runner.with({
      signal: AbortSignal.any([signal, deadline.signal]),
      terminal: { ...terminal, err: () => Promise.resolve() },
    });
    let found: T[] = [];
    await quiet.runConnected(async (_, { fleet }) => {
      found = await read(fleet.store);
      return EXIT.ok;
    }, {}).catch(() => {});
    clearTimeout(timer);
    return found;
  }
  return {
    list: (kind) => quietly((store) => store.list(kind)),
    names: (kind) => quietly((store) => store.names(kind)),
  };
}

// The code below finds what may come next on a command line. The candidates come from the commands' definitions, so a
// new command needs no completion code.

/** The output that tells the shell to complete a file name by itself. */
const FILES = ":files";
type Candidates = readonly string[] | typeof FILES;

/** The arguments whose name says which kind of resource they take. */
const ARGUMENT_KINDS: Readonly<Record<string, ResourceKind>> = { device: "Device", deployment: "FleetDeployment" };

type Listings = Pick<ResourceStore, "list" | "names">;

interface Position {
  readonly command: Command;
  readonly operands: readonly string[];
  /** The option whose value comes next. */
  readonly option: Option | undefined;
}

/**
 * Returns the candidates for the last word of a command line. It first applies the line's connection options to the
 * `root` command, so that resource names come from the fleet that the user means.
 */
async function complete(
  root: Command,
  line: string,
  home: string | undefined,
  store: Listings,
): Promise<Candidates> {
  const words = splitLine(line, home);
  const last = words.pop() ?? "";
  const [flag = ""] = /^--?[\w-]+=/.exec(last) ?? [];
  const typed = last.slice(flag.length);
  const position = locate(root, flag === "" ? words : [...words, flag.slice(0, -1)]);
  const found = position.option !== undefined
    ? await optionValues(position.option, position, typed, store)
    : last.startsWith("-")
    ? optionsOf(position.command).map(({ long, description }) => `${long}\t${description}`)
    : await operandValues(position, typed, store);
  if (found === FILES) return FILES;
  return [...new Set(found)].filter((text) => text.startsWith(typed)).map((text) => flag + text);
}

/**
 * Splits a command line into the words after the program's name. If the line ends in a space, the last word is empty.
 * Expands `~` and `$HOME` at the start of a path, but no other variables.
 */
function splitLine(line: string, home = "~"): string[] {
  // Append a NUL at the cursor, so that the pattern finds a last word even after a space. It is removed below.
  const words = `${line.replaceAll("\\\n", "")}\0`.match(/(?:"[^"]*"?|'[^']*'?|\\.|\S)+/g) ?? [];
  return words.slice(words.findIndex((word) => !/^\w+=/.test(word)) + 1).map((word) =>
    word.replaceAll(/"([^"]*)"?|'([^']*)'?|\\(.)/g, "$1$2$3").replace("\0", "")
      .replace(/(?<=^|=)(?:~|\$HOME|\$\{HOME\})(?=\/)/, () => home)
  );
}

function locate(root: Command, words: readonly string[]): Position {
  let command = root;
  let option: Option | undefined;
  const operands: string[] = [];
  for (const word of words.flatMap((word) => /^(--?[\w-]+)=(.*)/.exec(word)?.slice(1) ?? [word])) {
    if (option !== undefined) {
      // Apply global options, which say how to reach the fleet. Skip `--timeout`, because completion has its own.
      if (root.options.includes(option) && option.name() !== "timeout") root.parseOptions([`--${option.name()}`, word]);
      option = undefined;
    } else if (word.startsWith("-")) {
      option = optionsOf(command).find(({ long, short, required }) => required && (word === long || word === short));
    } else if (word !== "help" || command.commands.length === 0) {
      const subcommand = command.commands.find((child) => child.name() === word);
      if (subcommand === undefined) operands.push(word);
      else command = subcommand;
    }
  }
  return { command, operands, option };
}

function optionsOf(command: Command): Option[] {
  return [...command.createHelp().visibleOptions(command), ...command.parent ? optionsOf(command.parent) : []];
}

/**
 * Finds the kind of resource that a command line is about. It comes from the parent command (`release pause`) or the
 * first argument (`get KIND`, `get KIND/NAME`).
 */
function kindAt({ command, operands: [first = ""] }: Position): ResourceKind | undefined {
  return findKind(command.parent?.name() ?? "") ?? findKind(first.replace(/\/.*/, ""));
}

async function optionValues(option: Option, at: Position, typed: string, store: Listings): Promise<Candidates> {
  if (option.argChoices) return option.argChoices.map((choice) => choice === JSONPATH ? "jsonpath=" : choice);
  if (/<(?:file|folder)>/.test(option.flags)) return FILES;
  switch (option.name()) {
    case "for":
      return ["create", "delete", "jsonpath=", ...Object.keys(CONDITION_REASONS).map((type) => `condition=${type}`)];
    case "group":
      return (await store.list("Device")).flatMap(({ spec }) => spec.groups);
    case "selector": {
      const kind = ["devices", "run"].includes(at.command.name()) ? "Device" : kindAt(at) ?? "Device";
      return labelValues(await store.list(kind), typed);
    }
    default:
      return [];
  }
}

/**
 * Completes a `key=value` label. It offers only keys until the user has typed the `=`. Offering whole pairs at once
 * would list one `device-id=…` for every device.
 */
function labelValues(resources: readonly ResourceOf[ResourceKind][], typed: string): string[] {
  const earlier = typed.slice(0, typed.lastIndexOf(",") + 1);
  return resources.flatMap(({ metadata }) => labelPairs(metadata.labels))
    .map((pair) => earlier + (typed.includes("=", earlier.length) ? pair : pair.replace(/=.*/, "=")));
}

async function operandValues(at: Position, typed: string, store: Listings): Promise<Candidates> {
  const { command, operands, command: { registeredArguments: declared } } = at;
  if (command.commands.length > 0 && operands.length === 0) {
    return command.createHelp().visibleCommands(command).map((child) => `${child.name()}\t${child.description()}`);
  }
  const argument = declared[operands.length] ?? declared.find(({ variadic }) => variadic);
  // Offer no completions for `run` and `enroll`, because their argument names something that does not exist yet.
  if (argument === undefined || ["run", "enroll"].includes(command.name())) return [];
  if (argument.argChoices) return argument.argChoices;
  if (/^(?:files?|folder)$/.test(argument.name())) return FILES;
  if (command.name() === "explain" && typed.includes(".")) return fieldPaths(typed);
  const [prefix = "", word] = /^(.*)\//.exec(operands[0] ?? typed) ?? [];
  if (argument.name().startsWith("kind") && word === undefined) {
    return RESOURCE_KINDS.map((kind) => `${KINDS[kind].plural}\t${KINDS[kind].summary}`);
  }
  const kindOnLine = word === undefined ? kindAt(at) : findKind(word);
  const kind = ARGUMENT_KINDS[argument.name()] ?? kindOnLine;
  if (kind === undefined) return [];
  const hasName = operands.length > (word === undefined ? 1 : 0);
  // Only labels need whole resources, which are ten times as large as their names.
  const labeled = command.name() === "label" && hasName ? await store.list(kind) : undefined;
  const names = labeled?.map(({ metadata }) => metadata.name) ?? await store.names(kind);
  const unused = names.map((name) => prefix + name).filter((name) => !operands.includes(name));
  return [...unused, ...labelValues(labeled ?? [], typed)];
}

function fieldPaths(typed: string): string[] {
  const [word = "", ...path] = typed.split(".").slice(0, -1);
  const kind = findKind(word);
  if (kind === undefined) return [];
  const fieldsOf = (schema: Schema = {}) => elementOf(schema).properties ?? {};
  const fields = path.reduce((parent, name) => fieldsOf(parent[name]), fieldsOf(resourceSchema(kind)));
  return Object.entries(fields)
    .map(([name, field]) => [word, ...path, name].join(".") + (elementOf(field).properties ? "." : ""));
}

// The completion scripts. Each passes the line up to the cursor to `fleetctl __complete`, so a saved script still works
// after `fleetctl` is upgraded. That command prints `:files`, or one line of `WORD[<tab>DESCRIPTION]` per candidate.
// The shell adds no space after a candidate that ends in `=`, `/` or `.`.

const BASH = `_fleetctl() {
  local line=\${COMP_LINE:0:COMP_POINT} word rest
  # Bash replaces only what follows the last = or : of a word.
  local kept=\${line##*[[:space:]]}
  kept=\${kept%"$2"}
  COMPREPLY=()
  while IFS=$'\\t' read -r word rest; do
    [[ $word == :files ]] && return
    COMPREPLY+=("\${word#"$kept"}")
  done < <(fleetctl __complete -- "$line" 2>/dev/null </dev/null)
  compopt +o default 2>/dev/null
  if [[ \${COMPREPLY[0]-} == *[=/.] ]]; then compopt -o nospace 2>/dev/null; fi
}
complete -o default -F _fleetctl fleetctl
`;

const ZSH = `#compdef fleetctl
_fleetctl() {
  local line
  local -a whole partial
  for line in \${(f)"$(fleetctl __complete -- "\${words[1,CURRENT-1]} $PREFIX" 2>/dev/null </dev/null)"}; do
    case $line in
      :files) compset -P '--*='; _files; return ;;
      *$'\\t'*) whole+=("\${line/$'\\t'/:}") ;;
      *[=/.]) partial+=("\${line//:/\\\\:}") ;;
      *) whole+=("\${line//:/\\\\:}") ;;
    esac
  done
  _describe fleetctl whole -- partial -S ''
}
# Either autoloaded from fpath, or sourced.
if [[ $funcstack[1] == _fleetctl ]]; then _fleetctl "$@"; else compdef _fleetctl fleetctl; fi
`;

const FISH = `function __fleetctl_complete
    set -l line (commandline --current-process --cut-at-cursor | string collect)
    set -l found (fleetctl __complete -- "$line" 2>/dev/null </dev/null)
    if test "$found" = :files
        # Fish completes files for any command that it does not know.
        complete --do-complete "__fleetctl_files "(commandline --current-token --cut-at-cursor)
    else
        string join \\n -- $found
    end
end
complete --command fleetctl --no-files --arguments '(__fleetctl_complete)'
`;

const SCRIPTS = { bash: BASH, zsh: ZSH, fish: FISH };
