/**
 * A field's type in a few words, from its decoder's schema.
 *
 * @module
 */
import { containerName, environmentName, mountTarget } from "../../contracts/containers/container_formats.ts";
import * as formats from "../../contracts/core/formats.ts";
import { type Schema, schemaOf } from "../../contracts/core/schema.ts";
import { artifactUrl } from "../../contracts/releases/agent_upgrade.ts";
import { writtenTime } from "../../contracts/resources/spec_fields.ts";
import { constraintsOf } from "../../fleet/kinds/resource_schema.ts";
import { identityWord, issuerUrl } from "../../lib/identity/issuer.ts";
import { code, prose, table } from "./markdown.ts";

/** The formats that many fields share. The tables use these names, and {@link namedTypeTable} explains them. */
const NAMED_TYPES = Object.entries({
  "artifact URL": artifactUrl,
  "container name": containerName,
  "device id": formats.deviceId,
  "group": formats.groupName,
  "issuer URL": issuerUrl,
  "labels": formats.labels,
  "line": formats.shortText,
  "mount path": mountTarget,
  "name": formats.resourceName,
  "path": formats.absolutePath,
  "reason": formats.reason,
  "SHA-256": formats.sha256Hex,
  "text": formats.detail,
  "time": writtenTime,
  "UTC time": formats.instant,
  "UUID": formats.uuid,
  "variable": environmentName,
  "version": formats.version,
  "word": identityWord,
}).map(([name, decoder]) => ({ name, schema: schemaOf(decoder) }));

export function namedTypeTable(): string {
  const rows = NAMED_TYPES.map(({ name, schema }) => [name, prose(constraintsOf(schema).join(" "))]);
  return table(["Type", "Format"], rows);
}

export function namedTypeOf(schema: Schema): (typeof NAMED_TYPES)[number] | undefined {
  const format = ({ title, maxLength, propertyNames }: Schema) => [title, maxLength, propertyNames?.title].join();
  return NAMED_TYPES.find((named) => format(named.schema) === format(schema));
}

const number = (value: number) => value.toLocaleString("en-US");

export function typeOf(schema: Schema): string {
  const { type, title, maxLength, items, propertyNames, additionalProperties } = schema;
  const named = namedTypeOf(schema);
  if (named !== undefined) return named.name;
  // Where the title gives an example, the length would tell a reader nothing more.
  if (title?.includes("such as")) return prose(title);
  if (title !== undefined) return `${prose(title)}, up to ${number(maxLength ?? Infinity)} characters`;
  if (schema.enum !== undefined) return schema.enum.map((value) => code(`${value}`)).join(", ");
  if (type === "integer") return integerType(schema);
  if (items !== undefined) {
    const length = `${schema.minItems || "up"} to ${number(schema.maxItems ?? Infinity)}`;
    return items.properties === undefined ? `list of ${length}: ${typeOf(items)}` : `list of ${length}`;
  }
  if (propertyNames !== undefined && additionalProperties !== undefined) {
    const size = number(schema.maxProperties ?? Infinity);
    return `map of up to ${size}: ${typeOf(propertyNames)} → ${typeOf(additionalProperties)}`;
  }
  return type ?? "anything";
}

function integerType({ minimum = 0, maximum = Number.MAX_SAFE_INTEGER }: Schema): string {
  if (maximum < Number.MAX_SAFE_INTEGER) return `${number(minimum)} to ${number(maximum)}`;
  if (minimum === 0) return "count";
  return minimum === Number.MIN_SAFE_INTEGER ? "integer" : `integer ≥ ${number(minimum)}`;
}
