/**
 * YAML for people and for `apply`: safe to print, and the same to readers of YAML 1.1 and 1.2.
 *
 * @module
 */
import { Document, Scalar, visit } from "yaml";
import { API_VERSION, type ResourceKind } from "../../contracts/resource.ts";
import type { ResourceOf } from "../../fleet/stores/port.ts";
import { printable, printableJson } from "../../lib/printable.ts";

/**
 * One YAML document, without separator, ending in a line feed.
 *
 * @param value A JSON value
 */
export function yamlText(value: unknown): string {
  // Quoted where YAML 1.1 would read something else than a text: `yes`, `1:30`, dates.
  const document = new Document(value, { compat: "yaml-1.1", aliasDuplicateObjects: false });
  visit(document, {
    Scalar: (_, node) => {
      // Only in double quotes can a character be written out.
      if (typeof node.value === "string" && printable(node.value) !== node.value) node.type = Scalar.QUOTE_DOUBLE;
    },
  });
  return escaped(document.toString({ lineWidth: 0 }));
}

/** Such characters stand in double quotes only, where a backslash and `u` mean the same. */
function escaped(text: string): string {
  return text.split("\n").map(printable).join("\n");
}

/**
 * One resource as JSON when it was asked for by name, else a list: `{apiVersion, kind: "DeviceList", items}`.
 *
 * @param kind Kind of the resources
 * @param resources The resources
 * @param single Whether exactly one was asked for by name
 */
export function resourcesJson<K extends ResourceKind>(
  kind: K,
  resources: readonly ResourceOf[K][],
  single: boolean,
): string {
  const [first] = resources;
  if (single) return first === undefined ? "" : printableJson(first);
  return printableJson({ apiVersion: API_VERSION, kind: `${kind}List`, items: resources });
}

/**
 * Resources as YAML documents, which `apply` takes.
 *
 * @param resources The resources
 */
export function resourcesYaml(resources: readonly ResourceOf[ResourceKind][]): string {
  return resources.map(yamlText).join("---\n");
}

/**
 * `device/NAME` or `agentrelease/NAME`, a line each, as other commands take them.
 *
 * @param kind Kind of the resources
 * @param names Their names
 */
export function resourceNames(kind: ResourceKind, names: readonly string[]): string {
  return names.map((name) => `${resourceName(kind, name)}\n`).join("");
}

/** `device/NAME` or `agentrelease/NAME`. */
export function resourceName(kind: ResourceKind, name: string): string {
  return `${kind.toLowerCase()}/${name}`;
}
