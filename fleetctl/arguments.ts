/**
 * Arguments and options that several commands share. An invalid value ends parsing with a usage error.
 *
 * @module
 */
import { Argument, type Command, InvalidArgumentError, Option } from "commander";
import { errorText, isFleetError } from "../contracts/core/errors.ts";
import { groupName, labels } from "../contracts/core/formats.ts";
import { API_VERSION, RESOURCE_KINDS, type ResourceKind } from "../contracts/resources/resource.ts";
import { hostNameHint } from "../fleet/devices/listing/search.ts";
import { toKebabCase } from "../fleet/display/format.ts";
import type { Labels } from "../fleet/resources/kind.ts";
import { KINDS, kindsText, namesOfKind } from "../fleet/kinds/registry.ts";
import { nearestName } from "../lib/manifest/nearest_name.ts";
import { shell } from "../lib/shell_command.ts";
import { JSONPATH, jsonPrinter, OUTPUT_FORMATS, type OutputFormat } from "./render/output.ts";
import { parseSpanSeconds } from "../lib/time_span.ts";

/** Largest value of `fleetctl --timeout`, in s: an hour. */
const COMMAND_TIMEOUT_MAX_S = 3_600;
const HOST_NAME_REGEXP = /^\w[\w.-]{0,252}$/;

export interface NamedResources<K extends ResourceKind = ResourceKind> {
  readonly kind: K;
  readonly names: readonly string[];
}

export interface OutputOptions {
  readonly output: OutputFormat;
}

export interface ListOptions extends OutputOptions {
  readonly selector: Labels;
}

export interface TableOptions extends ListOptions {
  readonly showLabels?: boolean;
  /** Whether to print the table's header row. Defaults to true. */
  readonly headers?: boolean;
}

/** The parsed arguments of a `devices NAME --phase PHASE` subcommand. See {@link addDevicesCommand}. */
export interface DevicesOptions extends ListOptions {
  readonly name: string;
  readonly phase: string;
}

export function outputOption(formats: readonly OutputFormat[] = OUTPUT_FORMATS): Option {
  return new Option("-o, --output <format>", "output format").choices(formats).default("table").argParser((text) => {
    const format = withoutEquals(text);
    if (formats.includes(JSONPATH) && jsonPrinter(format) || formats.some((known) => known === format)) return format;
    throw new InvalidArgumentError(`Allowed choices are ${formats.join(", ")}.`);
  });
}

/** Removes a leading `=`. kubectl accepts `-o=json`, whose `=` Commander leaves in the value. */
function withoutEquals(text: string): string {
  return text.replace(/^=/, "");
}

export function selectorOption(): Option {
  return new Option("-l, --selector <label=value>", "filter by label; repeatable, and all must match")
    .default({}, "no filter").argParser(parseSelector);
}

export function kindArgument(): Argument {
  return new Argument("<kind>", `${kindsText("plural")}; KIND/NAME also works`);
}

/** Adds `devices NAME --phase PHASE`, which lists a resource's devices that are in one phase, such as `failed`. */
export function addDevicesCommand(parent: Command, kind: ResourceKind, phases: readonly string[]): Command {
  const { singular } = KINDS[kind];
  const phase = new Option("--phase <phase>", "which devices").choices(phases).default("targets")
    .argParser((value) => parsePhase(value, phases));
  return parent.command("devices").description(`list a ${singular}'s devices and their progress`)
    .argument("<name>", `${singular} name`, (name) => parseResourceName(parent, kind, name))
    .addOption(phase)
    .addOption(selectorOption()).addOption(outputOption());
}

/** Appends a value to the earlier values of a command-line option that can be repeated. */
export function collect(value: string, previous: readonly string[] = []): string[] {
  return [...previous, value];
}

/** Returns a parser for the repeatable `--group` option. It validates each group name and appends it to a list. */
export function collectGroups(command: Command): (group: string, previous?: string[]) => string[] {
  return (group, previous) => collect(decodeArgument(command, () => groupName(group, "--group")), previous);
}

export function parseTimeout(command: Command, value: string): number {
  const seconds = parseSpanSeconds(value) ?? 0;
  if (seconds >= 1 && seconds <= COMMAND_TIMEOUT_MAX_S) return seconds;
  const expected = `Expected whole seconds from 1 to ${COMMAND_TIMEOUT_MAX_S}.`;
  command.error(`option '--timeout <seconds>' argument '${value}' is invalid. ${expected}`);
}

function parsePhase(value: string, phases: readonly string[]): string {
  // A phase is also accepted in camelCase, because that is how a resource's status spells it.
  if (phases.includes(toKebabCase(value))) return toKebabCase(value);
  throw new InvalidArgumentError(`Expected one of ${phases.join(", ")}${suggestion(value, phases) || "."}`);
}

export function parseSelector(text: string, previous: Labels, option = "--selector"): Labels {
  const selector = new Map(Object.entries(previous));
  for (const pair of withoutEquals(text).split(",")) {
    const [, label, value = ""] = /^([^=!]+)==?(.*)$/.exec(pair) ?? [];
    if (label === undefined) throw new InvalidArgumentError("Expected label=value; only equality is supported.");
    if ((selector.get(label) ?? value) !== value) throw new InvalidArgumentError(`Label ${label} has two values.`);
    selector.set(label, value);
  }
  try {
    return labels(Object.fromEntries(selector), option);
  } catch (error) {
    throw isFleetError(error, "E_DECODE") ? new InvalidArgumentError(error.message) : error;
  }
}

/** Parses `KIND [NAME...]` or `KIND/NAME...`. */
export function namedResources(
  command: Command,
  first: string,
  rest: readonly string[],
  { orHostName = false } = {},
): NamedResources {
  const kind = kindOf(command, first, { mayBeDevice: orHostName && rest.length === 0 });
  const names = !first.includes("/") ? rest : [first, ...rest].map((text) => {
    if (!text.includes("/")) command.error(`${JSON.stringify(text)} must be KIND/NAME, like the first argument`);
    if (kindOf(command, text) !== kind) command.error("all names must be of one kind");
    return text.slice(text.indexOf("/") + 1);
  });
  if (orHostName && kind === "Device") return { kind, names: names.map((name) => idOrHostName(command, name)) };
  return { kind, names: names.map((name) => parseResourceName(command, kind, name)) };
}

/** Parses `KIND NAME...` or `KIND/NAME...`. Unlike {@link namedResources}, it requires a name. */
export function namedTargetOf(
  command: Command,
  first: string,
  rest: readonly string[],
  { orHostName = false } = {},
): NamedResources {
  const target = namedResources(command, first, rest, { orHostName });
  const { singular, plural } = KINDS[target.kind];
  if (target.names.length === 0) {
    command.error(`missing ${singular} name; '${shell`fleetctl get ${plural}`}' lists them`);
  }
  return target;
}

export interface SelectionOptions {
  readonly selector: Labels;
  readonly all?: boolean;
}

/**
 * Like {@link namedResources}, but requires names, `--selector` or `--all`, so that a forgotten name does not select
 * every resource.
 */
export function selectedTargetOf(
  command: Command,
  first: string,
  rest: readonly string[],
  flags: SelectionOptions,
): NamedResources {
  const target = namedResources(command, first, rest);
  const isSelecting = flags.all === true || Object.keys(flags.selector).length > 0;
  if (isSelecting === target.names.length > 0) command.error("give either names, or --selector or --all");
  return target;
}

/** Removes the API group that kubectl prints after a kind, as in `device.fleet.nationtech.io`. */
export function withoutApiGroup(text: string): string {
  return text.replace(`.${API_VERSION.split("/")[0]}`, "");
}

export function findKind(word: string): ResourceKind | undefined {
  return RESOURCE_KINDS.find((kind) => namesOfKind(kind).includes(withoutApiGroup(word.toLowerCase())));
}

/**
 * Maps words such as `pods` or `secrets`, which users pass to `get` but which are not resource kinds here, to the
 * command to use instead.
 */
const OTHER_LISTS: readonly (readonly [words: RegExp, command: string])[] = [
  [/^secrets?$/i, "fleetctl secret list"],
  [/^tokens?$/i, "fleetctl token list"],
  [/^(?:nodes?|pods?)$/i, "fleetctl get devices"],
];

/**
 * Parses the kind in `KIND` or `KIND/NAME`. An unknown kind is a usage error.
 *
 * @param mayBeDevice Whether `text` might be a device's name. If so, the error can suggest `describe device`
 */
export function kindOf(command: Command, text: string, { mayBeDevice = false } = {}): ResourceKind {
  const [word = ""] = text.split("/");
  const kind = findKind(word);
  if (kind !== undefined) return kind;
  const [, other] = OTHER_LISTS.find(([words]) => words.test(word)) ?? [];
  if (other !== undefined) command.error(`unknown kind ${JSON.stringify(word)}: use '${other}'`);
  const asDevice = mayBeDevice && HOST_NAME_REGEXP.test(text)
    ? `; for a device: ${shell`fleetctl describe device ${text}`}`
    : "";
  const hint = suggestion(word, RESOURCE_KINDS.flatMap(namesOfKind)) || asDevice;
  command.error(`unknown kind ${JSON.stringify(word)}: use ${kindsText("plural")}${hint}`);
}

/**
 * Validates a resource's name, given as `NAME` or `KIND/NAME`, and returns the bare name. A name that no resource could
 * have is a usage error, not "not found".
 */
export function parseResourceName(command: Command, kind: ResourceKind, given: string, { isNew = false } = {}): string {
  const [, prefix = "", rest = ""] = /^([^/]*)\/(.*)$/.exec(given) ?? [];
  const name = findKind(prefix) === kind ? rest : given;
  const hint = kind === "Device" && !isNew && HOST_NAME_REGEXP.test(name) ? hostNameHint(name) : "";
  return decodeArgument(command, () => KINDS[kind].name(name, JSON.stringify(name)), (message) => message + hint);
}

/** Validates an argument that names a device by its id or by its host name. */
export function idOrHostName(command: Command, given: string): string {
  return HOST_NAME_REGEXP.test(given) ? given : parseResourceName(command, "Device", given);
}

/** Turns a decoder's error into a usage error. */
export function decodeArgument<T>(
  command: Command,
  decode: () => T,
  reword = (message: string, _field: string) => message,
): T {
  try {
    return decode();
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    command.error(reword(error.message, error.field ?? ""));
  }
}

/** Returns `; did you mean X?` with the known name that is closest to `given`, or an empty string if none is close. */
export function suggestion(given: string, known: readonly string[]): string {
  const nearest = nearestName(given, known);
  return nearest === undefined ? "" : `; did you mean ${nearest}?`;
}

/** Wraps a parser so that its error names the option. */
export function asOption<T>(parse: (text: string) => T): (text: string) => T {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      throw new InvalidArgumentError(errorText(error));
    }
  };
}
