/**
 * `fleetctl explain`
 *
 * @module
 */
import type { Command } from "commander";
import { API_VERSION, type ResourceKind } from "../../../contracts/resources/resource.ts";
import type { Schema } from "../../../contracts/core/schema.ts";
import { constraintsOf, resourceSchema } from "../../../fleet/kinds/resource_schema.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { kindOf, suggestion, withoutApiGroup } from "../../arguments.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";

const HELP = `
It needs no connection.

Examples:
  fleetctl explain release.spec                         the fields of a release
  fleetctl explain deployment.spec.podmanV0.containers  the fields of a container
  fleetctl explain device.status --recursive            all nested fields, as a tree`;

/** Maximum width of descriptions. Longer lines of prose are hard to read, however wide the screen. */
const TEXT_COLUMNS = 100;

interface ExplainOptions {
  readonly kind: ResourceKind;
  /** The path of the field to explain. Empty for the resource itself. */
  readonly path: readonly string[];
  readonly schema: Schema;
  readonly recursive?: boolean;
}

export function addExplain(root: Command, runner: CommandRunner): void {
  root.command("explain").description("show the fields of a kind, with their limits and defaults")
    .argument("<kind[.field...]>", "a kind, optionally followed by the path of a field")
    .option("--recursive", "list all nested fields, without descriptions")
    .addHelpText("after", HELP)
    .action((text: string, options: { recursive?: boolean }) =>
      runner.runStandalone(explainCommand, { ...options, ...findField(root, text) })
    );
}

function findField(command: Command, text: string): ExplainOptions {
  // Ignore list indexes such as `[0]`, so that a field's path can be pasted from an error message.
  const [word = "", ...path] = withoutApiGroup(text).replaceAll(/\[\d*\]|\.$/g, "").split(".");
  if (word.includes("/")) command.error("explain takes KIND or KIND.FIELD; for KIND/NAME, use 'fleetctl describe'");
  const kind = kindOf(command, word);
  const schema = path.reduce((parent, name, index) => {
    const fields = new Map(Object.entries(elementOf(parent).properties ?? {}));
    const known = [...fields.keys()];
    const hint = known.length === 0 ? "" : suggestion(name, known) || `; its fields are ${known.join(", ")}`;
    return fields.get(name) ??
      command.error(`${[word, ...path.slice(0, index)].join(".")} has no field ${JSON.stringify(name)}${hint}`);
  }, resourceSchema(kind));
  return { kind, path, schema };
}

async function explainCommand(options: ExplainOptions, { terminal }: FleetctlWorld): Promise<ExitCode> {
  const { kind, path, schema, recursive } = options;
  const width = Math.min(terminal.width ?? TEXT_COLUMNS, TEXT_COLUMNS);
  const fields = recursive
    ? treeLines(schema, "  ")
    : fieldsOf(schema).flatMap(({ heading, field }) => [`  ${heading}`, ...descriptionLines(field, width), ""]);
  const lines = [
    `KIND:     ${kind}`,
    `VERSION:  ${API_VERSION}`,
    ...path.length === 0 ? [] : [`FIELD:    ${path.join(".")} <${typeName(schema)}>`],
    "",
    "DESCRIPTION:",
    ...descriptionLines(schema, width),
    ...fields.length === 0 ? [] : ["", "FIELDS:", ...fields],
  ];
  await terminal.out(`${lines.join("\n").trimEnd()}\n`);
  return EXIT.ok;
}

/** Returns the schema of a list's or map's innermost elements. Any other schema is returned unchanged. */
export function elementOf(schema: Schema): Schema {
  const element = schema.items ?? schema.additionalProperties;
  return element === undefined ? schema : elementOf(element);
}

function fieldsOf(schema: Schema): { heading: string; field: Schema }[] {
  const { properties = {}, required = [] } = elementOf(schema);
  return Object.entries(properties).map(([name, field]) => ({
    heading: `${name} <${typeName(field)}>${required.includes(name) ? " -required-" : ""}`,
    field,
  }));
}

/** Names a schema's type in kubectl's notation, such as `[]string`. */
function typeName({ type, items, additionalProperties }: Schema): string {
  if (items !== undefined) return `[]${typeName(items)}`;
  if (additionalProperties !== undefined) return `map[string]${typeName(additionalProperties)}`;
  return type === "object" ? "Object" : type ?? "any";
}

function treeLines(schema: Schema, indent: string): string[] {
  return fieldsOf(schema).flatMap(({ heading, field }) => [indent + heading, ...treeLines(field, `${indent}  `)]);
}

function descriptionLines(schema: Schema, width: number): string[] {
  const values = elementOf(schema).enum;
  const limits = [...values === undefined ? [] : [`Values: ${values.join(", ")}.`], ...constraintsOf(schema)];
  const indent = "    ";
  // Matches one line of output: as many words as fit, or a single word that is too long to fit.
  const line = new RegExp(`\\S.{0,${Math.max(width - indent.length - 1, 0)}}(?= |$)|\\S+`, "g");
  return [schema.description ?? "", limits.join(" ")].flatMap((text) => text.match(line) ?? [])
    .map((text) => indent + text);
}
