/**
 * Reads the fields of a manifest that a Compose file has under `x-harmony-fleet`. Compose ignores `x-` keys, so the
 * file still works on a developer's machine.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type Schema, schemaOf } from "../../contracts/core/schema.ts";
import { fleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { nearestName } from "../../lib/manifest/nearest_name.ts";
import { type Field, isMapping } from "./field.ts";
import { parseBoolean, parseDecimal } from "./units.ts";

export const EXTENSION_KEY = "x-harmony-fleet";

type Schemas = Readonly<Record<string, Schema>>;

const { podmanV0, ...deploymentFields } = schemaOf(fleetDeploymentSpec).properties ?? {};
/** The fields of a deployment's spec, other than its containers. */
export const DEPLOYMENT_FIELDS: Schemas = deploymentFields;
// Leave `name` out of the container fields that `x-harmony-fleet` can set. A container must keep the name of its
// service, because the other services reach it by that name.
const { name: _name, ...CONTAINER_FIELDS } = podmanV0?.properties?.containers?.items?.properties ?? {};

/** Maps three fields of a deployment to their shorter names under `x-harmony-fleet`. */
export const SHORT_KEYS = { allowedGroups: "groups", targetSelector: "selector", soakSeconds: "soak" };
/** The keys under `x-harmony-fleet` at the top level of a file. */
export const TOP_LEVEL_KEYS = [...Object.values(SHORT_KEYS), ...Object.keys(DEPLOYMENT_FIELDS), "checkout"];

/** Returns the file's top-level `x-harmony-fleet`, and reports the keys in it that do not belong there. */
export function deploymentExtension(root: Field): Field {
  return readExtension(root, TOP_LEVEL_KEYS, Object.keys(CONTAINER_FIELDS), "inside a service");
}

/** Refuses `checkout: false`, because every mounted project folder is a checkout. */
export function requireCheckouts(root: Field): void {
  const field = root.get(EXTENSION_KEY).get("checkout");
  if (field.read(parseBoolean) !== false) return;
  field.error(
    "cannot be false, since every mounted project folder is a checkout; remove the key, and to add files beside an " +
      "image's own, mount each file by itself with :ro",
  );
}

/** Returns the converted container with the fields that its service sets under `x-harmony-fleet`. */
export function withContainerFields(container: object, service: Field): unknown {
  const own = readExtension(service, Object.keys(CONTAINER_FIELDS), TOP_LEVEL_KEYS, "at the top level of the file");
  return mergeValues(container, readFields(own, CONTAINER_FIELDS));
}

function readExtension(parent: Field, known: string[], misplaced: string[], rightPlace: string): Field {
  warnOfMisspelledExtension(parent);
  const own = parent.get(EXTENSION_KEY).markHandled();
  for (const field of own.members()) {
    if (misplaced.includes(field.key)) field.error(`belongs under ${EXTENSION_KEY} ${rightPlace}`);
    else refuseUnknownKey(field, known);
  }
  return own;
}

/** Warns of `x-` keys that look like a misspelled `x-harmony-fleet`, which would otherwise be silently ignored. */
function warnOfMisspelledExtension(parent: Field): void {
  for (const key of parent.keys().filter((key) => key.startsWith("x-") && key !== EXTENSION_KEY)) {
    if (/^x-(?:harmony|fleet)$/.test(key) || nearestName(key, [EXTENSION_KEY]) !== undefined) {
      parent.get(key).markHandled().warning(`is ignored; did you mean ${EXTENSION_KEY}?`);
    }
  }
}

/**
 * Reports an unknown key as an error that the user cannot override. If a misspelled key for a change window were
 * ignored, devices would install changes at any time.
 */
function refuseUnknownKey(field: Field, known: readonly string[]): void {
  if (known.includes(field.key)) return;
  field.error(`is not a known key; use ${nearestName(field.key, known) ?? known.join(", ")}`);
}

/** Reads those members of a mapping that have a schema, in the order of the schemas. */
export function readFields(parent: Field, schemas: Schemas): Record<string, unknown> {
  const entries = Object.entries(schemas).map(([key, schema]) => {
    // An override file appends to a container's lists. If it replaced them, adding one volume would drop the others.
    const isAppended = parent.path[0] === "services" && !isCommandLine(key);
    const field = schema.type === "array" && !isAppended ? lastList(parent, key) : parent.get(key);
    return [key, readValue(field, schema)];
  });
  return defined(Object.fromEntries(entries));
}

/**
 * Reads a value and fills in its variables. Compose's scalars arrive as text, so the schema decides which become
 * numbers or booleans. The manifest's decoder checks ranges and lengths later.
 */
function readValue(field: Field, { additionalProperties = {}, items = {}, properties, type }: Schema): unknown {
  if (!field.isSet) return undefined;
  if (type === "integer") return field.read(parseDecimal);
  if (type === "boolean") return field.read(parseBoolean);
  if (type === "array" && isCommandLine(field.key) && !Array.isArray(field.written)) {
    return field.error("must be a list of words, as in [sleep, 5]");
  }
  if (type === "array") return field.items().map((item) => readValue(item, items));
  if (type === "string") return field.text();
  if (type === undefined) return field.written;
  if (properties === undefined) {
    // A key without a value becomes null, which the decoder refuses. Leaving the key out would widen a selector.
    return Object.fromEntries(field.members().map((one) => [one.key, readValue(one, additionalProperties) ?? null]));
  }
  for (const member of field.members()) refuseUnknownKey(member, Object.keys(properties));
  return readFields(field, properties);
}

/**
 * Returns a list from only the last file that sets it. If lists were appended, as elsewhere in Compose, an override
 * file for a test group would keep the production groups too.
 */
export function lastList(parent: Field, key: string): Field {
  return parent.replace(key, parent.get(key).layers.slice(-1));
}

function isCommandLine(key: string): boolean {
  return key === "command" || key === "entrypoint";
}

/**
 * Merges two values as Compose merges an override file. Mappings are merged key by key. Lists are appended, except for
 * `command` and `entrypoint`, which are replaced.
 */
function mergeValues(converted: unknown, added: unknown, key = ""): unknown {
  if (Array.isArray(converted) && Array.isArray(added) && !isCommandLine(key)) return [...converted, ...added];
  if (!isMapping(converted) || !isMapping(added)) return added;
  const members = Object.entries(added).map(([name, value]) => [name, mergeValues(converted[name], value, name)]);
  return { ...converted, ...Object.fromEntries(members) };
}
