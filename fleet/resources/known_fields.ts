/**
 * Which fields of a spec an operator knows. An operator ignores any other field, and reports success all the same.
 *
 * The fields of a workload are compared by entry schema, and all others by their paths, which come from the decoders.
 * So a new field needs no code here.
 *
 * @module
 */
import { dataPath, type Decoder, structureOf } from "../../contracts/core/codec.ts";
import { schemaOf } from "../../contracts/core/schema.ts";
import {
  DESIRED_ENTRY_SCHEMA_NEWEST,
  PREVIOUS_ENTRY_SCHEMA,
  schemaNeededBy,
} from "../../contracts/deployments/entry_schema.ts";
import type { DesiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { OperatorInfo } from "../../contracts/resources/operator_info.ts";
import { RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import { KIND_RULES } from "../../lib/manifest/kind_rules.ts";
import { sameJson } from "./same_json.ts";

export type KnownFields = Required<Pick<OperatorInfo, "entrySchema" | "specFields">>;

const WORKLOAD = "FleetDeployment.podmanV0";

/** The fields that this program knows, which an operator publishes. */
export function ownFields(): KnownFields {
  const specFields = RESOURCE_KINDS.flatMap((kind) => fieldsBelow(KIND_RULES[kind].spec, kind));
  return { entrySchema: DESIRED_ENTRY_SCHEMA_NEWEST, specFields };
}

function fieldsBelow(decoder: Decoder<unknown>, field: string): string[] {
  const structure = structureOf(decoder);
  if (structure === undefined || field === WORKLOAD) return [];
  if (structure.kind !== "object") return fieldsBelow(structure.item, field);
  return Object.entries(structure.members)
    .flatMap(([name, member]) => [`${field}.${name}`, ...fieldsBelow(member, `${field}.${name}`)]);
}

const below = (parent: string, names: string) => names.split(" ").map((name) => `${parent}.${name}`);
const PLACEMENT = "allowedGroups targetSelector targetSelector.matchLabels targetSelector.matchExpressions";
const ROLLOUT = `${PLACEMENT} revision paused soakSeconds maxInFlight waitForOffline acknowledgedHold`;
const TASK = `${PLACEMENT} deadlineSeconds systemUpgradeV1 rebootV1`;

/** The fields that the previous release's operator knows. They stand in for a record that does not list any. */
export const PREVIOUS_FIELDS: KnownFields = {
  entrySchema: PREVIOUS_ENTRY_SCHEMA,
  specFields: [
    ...below("Device", "groups confirmedAt hold hold.reason hold.until metered retired"),
    ...below("Device.retired", "at reason replacedBy revokedAt"),
    ...below("AgentRelease", `${ROLLOUT} version artifacts priority`),
    ...below("AgentRelease.artifacts", "arch form url sha256 maxBytes"),
    ...below("FleetDeployment", `${ROLLOUT} podmanV0 rollBack window skipWindowFor skipWindowForValuesBefore`),
    ...below("FleetDeployment.window", "days start end timeZone"),
    ...below("TaskRun", TASK),
    ...below("TaskSchedule", "schedule template suspend runRequestedAt acknowledgedTask"),
    ...below("TaskSchedule.schedule", "daily daily.at weekly weekly.day weekly.at cron"),
    ...below("TaskSchedule.schedule", "yearly yearly.month yearly.day yearly.at"),
    ...below("TaskSchedule.template", TASK),
  ],
};

/** A value in a spec. */
interface Place {
  readonly value: unknown;
  /** The path for a message, such as `spec.artifacts[0].url`. */
  readonly path: string;
}

/**
 * The path of the first field in a spec that an operator would drop or cannot read. Undefined if there is none.
 *
 * @param spec A whole spec, or some of its members
 */
export function unknownField(kind: ResourceKind, spec: object, known: KnownFields): string | undefined {
  const search = (decoder: Decoder<unknown>, field: string, place: Place): string | undefined => {
    if (field === WORKLOAD) return fieldAboveSchema(known.entrySchema, place, (podmanV0) => ({ podmanV0 }));
    const structure = structureOf(decoder);
    if (structure === undefined) return undefined;
    for (const [name, part] of partsOf(place)) {
      const isMember = structure.kind === "object";
      const inner = isMember ? structure.members[name] : structure.item;
      // An operator that ignores a field acts as if the field had its default, which a decoder may have filled in.
      if (inner === undefined || sameJson(part.value, schemaOf(inner).default)) continue;
      if (isMember && !known.specFields.includes(`${field}.${name}`)) return part.path;
      const found = search(inner, isMember ? `${field}.${name}` : field, part);
      if (found !== undefined) return found;
    }
    return undefined;
  };
  return search(KIND_RULES[kind].spec, kind, { value: spec, path: "spec" });
}

/**
 * The path of the part of a workload that needs a newer entry schema than `schema`.
 *
 * @param entryWith Builds an entry that has nothing but the given value at `place`
 */
function fieldAboveSchema(schema: number, place: Place, entryWith: (value: unknown) => object): string | undefined {
  const isAbove = (value: unknown) => schemaNeededBy(entryWith(value) as Partial<DesiredDeployment>) > schema;
  if (!isAbove(place.value)) return undefined;
  const isList = Array.isArray(place.value);
  const parts = partsOf(place);
  // If even an empty object or list needs the schema, the field is new as a whole.
  if (parts.length === 0 || isAbove(isList ? [] : {})) return place.path;
  for (const [name, part] of parts) {
    const found = fieldAboveSchema(schema, part, (value) => entryWith(isList ? [value] : { [name]: value }));
    if (found !== undefined) return found;
  }
  return place.path;
}

/** The members of an object or the items of a list, by name or index. */
function partsOf({ path, value }: Place): [string, Place][] {
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).filter(([, part]) => part !== undefined)
    .map((
      [name, part],
    ) => [name, { value: part, path: Array.isArray(value) ? `${path}[${name}]` : dataPath(path, name) }]);
}
