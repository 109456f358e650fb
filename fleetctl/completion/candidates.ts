/**
 * What may come next on a command line. It is read from the commands' definitions, so new ones complete by themselves.
 *
 * @module
 */
import type { Command, Option } from "commander";
import { RESOURCE_KINDS, type ResourceKind } from "../../contracts/resource.ts";
import type { Schema } from "../../contracts/schema.ts";
import { CONDITION_REASONS } from "../../fleet/conditions.ts";
import { labelPairs } from "../../fleet/kind.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { resourceSchema } from "../../fleet/kinds/resource_schema.ts";
import type { ResourceOf } from "../../fleet/resource_store.ts";
import { findKind } from "../arguments.ts";
import { elementOf } from "../commands/explain.ts";
import { JSONPATH } from "../render/output.ts";

/** Leaves the word to the shell's own completion of file names. */
export const FILES = ":files";
type Candidates = readonly string[] | typeof FILES;

export type ListResources = (kind: ResourceKind) => Promise<readonly ResourceOf[ResourceKind][]>;

interface Position {
  readonly command: Command;
  readonly operands: readonly string[];
  /** The option whose value comes next. */
  readonly option: Option | undefined;
}

/** Connection options on the line are set on `root` before `list` is called. */
export async function complete(
  root: Command,
  line: string,
  home: string | undefined,
  list: ListResources,
): Promise<Candidates> {
  const words = splitLine(line, home);
  const last = words.pop() ?? "";
  const [flag = ""] = /^--?[\w-]+=/.exec(last) ?? [];
  const typed = last.slice(flag.length);
  const position = locate(root, flag === "" ? words : [...words, flag.slice(0, -1)]);
  const found = position.option !== undefined
    ? await optionValues(position.option, position, typed, list)
    : last.startsWith("-")
    ? optionsOf(position.command).map(({ long, description }) => `${long}\t${description}`)
    : await operandValues(position, typed, list);
  if (found === FILES) return FILES;
  return [...new Set(found)].filter((text) => text.startsWith(typed)).map((text) => flag + text);
}

/** The words after the program's name; the last is empty after a space. Only the home folder is expanded. */
function splitLine(line: string, home = "~"): string[] {
  // The NUL stands for the cursor.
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
      // Completion has a timeout of its own.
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

/** The kind in `get KIND`, `get KIND/NAME` or `release pause`. */
function kindAt({ command, operands: [first = ""] }: Position): ResourceKind | undefined {
  return findKind(command.parent?.name() ?? "") ?? findKind(first.replace(/\/.*/, ""));
}

async function optionValues(option: Option, at: Position, typed: string, list: ListResources): Promise<Candidates> {
  if (option.argChoices) return option.argChoices.map((choice) => choice === JSONPATH ? "jsonpath=" : choice);
  if (/<(?:file|folder)>/.test(option.flags)) return FILES;
  switch (option.name()) {
    case "for":
      return ["create", "delete", "jsonpath=", ...Object.keys(CONDITION_REASONS).map((type) => `condition=${type}`)];
    case "group":
      return (await list("Device")).flatMap((resource) => resource.kind === "Device" ? resource.spec.groups : []);
    case "selector": {
      const kind = ["devices", "run"].includes(at.command.name()) ? "Device" : kindAt(at) ?? "Device";
      return labelValues(await list(kind), typed);
    }
    default:
      return [];
  }
}

/** Keys first, then values, because every device has a `device-id` of its own. */
function labelValues(resources: readonly ResourceOf[ResourceKind][], typed: string): string[] {
  const earlier = typed.slice(0, typed.lastIndexOf(",") + 1);
  return resources.flatMap(({ metadata }) => labelPairs(metadata.labels))
    .map((pair) => earlier + (typed.includes("=", earlier.length) ? pair : pair.replace(/=.*/, "=")));
}

async function operandValues(at: Position, typed: string, list: ListResources): Promise<Candidates> {
  const { command, operands, command: { registeredArguments: declared } } = at;
  if (command.commands.length > 0 && operands.length === 0) {
    return command.createHelp().visibleCommands(command).map((child) => `${child.name()}\t${child.description()}`);
  }
  const argument = declared[operands.length] ?? declared.find(({ variadic }) => variadic);
  // These two name something that does not exist yet.
  if (argument === undefined || ["run", "enroll"].includes(command.name())) return [];
  if (argument.argChoices) return argument.argChoices;
  if (/^(?:files?|folder)$/.test(argument.name())) return FILES;
  if (command.name() === "explain" && typed.includes(".")) return fieldPaths(typed);
  const [prefix = "", word] = /^(.*)\//.exec(operands[0] ?? typed) ?? [];
  if (argument.name().startsWith("kind") && word === undefined) {
    return RESOURCE_KINDS.map((kind) => `${KINDS[kind].plural}\t${KINDS[kind].summary}`);
  }
  const kind = word === undefined ? kindAt(at) : findKind(word);
  const resources = kind === undefined ? [] : await list(kind);
  const names = resources.map(({ metadata }) => prefix + metadata.name).filter((name) => !operands.includes(name));
  const hasName = operands.length > (word === undefined ? 1 : 0);
  return command.name() === "label" && hasName ? [...names, ...labelValues(resources, typed)] : names;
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
