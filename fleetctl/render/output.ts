/**
 * The output formats for scripts. Their shapes are stable.
 *
 * @module
 */
import { Document, Scalar, visit } from "yaml";
import { API_VERSION, type ResourceKind } from "../../contracts/resources/resource.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { printableJson, withControlsEscaped } from "../../lib/printable.ts";
import { parseTemplate } from "./jsonpath.ts";

export const JSONPATH = "jsonpath=TEMPLATE";
export const OUTPUT_FORMATS = ["table", "json", "yaml", "name", "wide", JSONPATH] as const;
export type OutputFormat = (typeof OUTPUT_FORMATS)[number] | `jsonpath=${string}`;

/** Returns the function that formats a document for `-o json` or `-o jsonpath=…`. Undefined for any other format. */
export function jsonPrinter(format: string): ((document: unknown) => string) | undefined {
  if (format === "json") return printableJson;
  const [, template] = /^jsonpath(?:=|$)(.*)/s.exec(format) ?? [];
  return template === undefined ? undefined : parseTemplate(template);
}

/** Returns the `apiVersion` and `kind` fields of a JSON list of resources. The caller adds `items`. */
export function listEnvelope(kind: ResourceKind): object {
  return { apiVersion: API_VERSION, kind: `${kind}List` };
}

export function nameLines(kind: ResourceKind, names: readonly string[]): string {
  return names.map((name) => `${qualifiedName(kind, name)}\n`).join("");
}

export function yamlStream(values: readonly unknown[]): string {
  return values.map(yamlText).join("---\n");
}

/** One YAML document that is safe to print, and means the same in YAML 1.1 and 1.2. */
export function yamlText(value: unknown): string {
  // `compat` puts quotes around strings that YAML 1.1 would read as another type, such as `yes`, `1:30` or a date.
  const document = new Document(value, { compat: "yaml-1.1", aliasDuplicateObjects: false });
  visit(document, {
    Scalar: (_, node) => {
      if (typeof node.value !== "string") return;
      // The escapes that withControlsEscaped() writes below are valid only in double quotes.
      const hasControls = node.value.split("\n").some((line) => withControlsEscaped(line) !== line);
      // A string of only whitespace is quoted too, because the YAML library's block style would lose its spaces.
      if (hasControls || node.value.trim() === "") node.type = Scalar.QUOTE_DOUBLE;
    },
  });
  return document.toString({ lineWidth: 0, doubleQuotedMinMultiLineLength: Infinity }).split("\n").map(
    withControlsEscaped,
  ).join("\n");
}
