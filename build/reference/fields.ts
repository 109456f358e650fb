/**
 * The table of an object's fields, from its decoder's schema.
 *
 * @module
 */
import type { Schema } from "../../contracts/core/schema.ts";
import { namedTypeOf, typeOf } from "./field_types.ts";
import { code, prose, table } from "./markdown.ts";

export interface TableOptions {
  /** Chooses among the object's own fields. By default the table has them all. */
  readonly has?: (name: string) => boolean;
  /** Objects whose fields have a table of their own, each with the link that leads there. */
  readonly elsewhere?: readonly (readonly [schema: Schema, link: string])[];
  /** Meanings in Markdown by a field's path, which take the place of the decoder's descriptions. */
  readonly meanings?: ReadonlyMap<string, string>;
}

/** @throws {Error} naming the first field that has no meaning */
export function fieldTable(schema: Schema, options: TableOptions = {}): string {
  return table(["Field", "Type", "Meaning"], fieldRows(schema, "", options));
}

function fieldRows(parent: Schema, prefix: string, options: TableOptions): string[][] {
  const { has = () => true, elsewhere = [], meanings } = options;
  const fields = Object.entries(parent.properties ?? {}).filter(([name]) => prefix !== "" || has(name));
  return fields.flatMap(([name, field]) => {
    const path = prefix + name;
    const meaning = meanings?.get(path) ?? prose(field.description ?? "");
    if (meaning === "") {
      throw new Error(`${path} has no meaning: wrap its decoder in described(), or document its type`);
    }
    const inner = field.items ?? field.additionalProperties ?? field;
    // A described or optional decoder is a copy of the original, but shares its `properties`.
    const link = inner.properties && elsewhere.find(([{ properties }]) => properties === inner.properties)?.[1];
    const term = parent.required?.includes(name) ? `**${code(path)}**` : code(path);
    if (link !== undefined) return [[term, `[${typeOf(field)}](${link})`, meaning]];
    const row = [term, typeOf(field), [meaning, ...rulesOf(field), ...defaultOf(field)].join(" ")];
    return [row, ...fieldRows(inner, `${path}${stepInto(field)}.`, options)];
  });
}

function stepInto({ items, additionalProperties }: Schema): string {
  if (items !== undefined) return "[]";
  return additionalProperties === undefined ? "" : ".*";
}

/** The rules of a field and of its items as sentences, without those that belong to a named type. */
export function rulesOf(field: Schema): string[] {
  const ofType = namedTypeOf(field)?.schema["x-kubernetes-validations"] ?? [];
  const inner = field.items ?? field.additionalProperties;
  const rules = [field, inner].flatMap((part) => part?.["x-kubernetes-validations"] ?? []);
  const names = Object.keys((inner ?? field).properties ?? {});
  return rules.filter((rule) => !ofType.includes(rule)).map(({ message }) => {
    const [first = "", ...rest] = prose(message).split(" ");
    const start = names.includes(first) ? code(first) : first.charAt(0).toUpperCase() + first.slice(1);
    return `${[start, ...rest].join(" ")}.`;
  });
}

function defaultOf(field: Schema): string[] {
  return field.default === undefined ? [] : [`Default ${JSON.stringify(field.default)}.`];
}
