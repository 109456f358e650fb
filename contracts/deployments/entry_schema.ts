/**
 * Which entry schema each field of a desired-state entry needs.
 *
 * An agent ignores the fields that it does not know, but it refuses an entry whose schema is newer than its own. So an
 * entry carries the highest schema that any of its fields needs, and no agent runs a workload without some of its
 * fields. To add a field, see CONTRIBUTING.md#a-field-of-a-container.
 *
 * A new field's schema is one above the highest in `SCHEMA_OF_RELEASE` of `tests/golden/entry_fields_test.ts`, so all
 * new fields of a release share it. Set `DESIRED_ENTRY_SCHEMA_NEWEST` to the same number. A new value of an existing
 * field needs a condition here too, as a colon in a device's path has.
 *
 * @module
 */
import { SECRET_MODE_DEFAULT } from "../containers/container_settings.ts";
import type { PodmanV0, WorkloadContainer } from "../containers/podman_workload.ts";
import { VALUES_ENTRY_SCHEMA } from "../containers/secrets.ts";
import { CONTAINER_STOP_SHORT_S } from "../core/limits.ts";
import type { DesiredDeployment } from "./fleet_deployment.ts";

/** The schema version of desired-state entries that every agent understands. */
export const DESIRED_ENTRY_SCHEMA = 1;
/**
 * The newest schema version of desired-state entries that this program understands. It is raised for new fields that an
 * agent must not ignore.
 */
export const DESIRED_ENTRY_SCHEMA_NEWEST = 7;
/** The newest schema version that the previous release understands. */
export const PREVIOUS_ENTRY_SCHEMA = 6;
/** The schema version that has `init` and `checkout`. */
export const CHECKOUT_ENTRY_SCHEMA = 6;

/** A schema version that a field needs only if its value meets a condition. */
interface Need<T> {
  readonly schema: number;
  /** The condition in words, for `tests/golden/entry_fields.txt`. */
  readonly when: string;
  isNeededFor(value: T): boolean;
}

/** In the table of an object's fields, the schema that the object needs even if it has none of them. */
const PRESENCE = Symbol("presence");

type Scalar = string | number | boolean;

/**
 * The schema versions that a field of type `T` needs. A plain value has one fixed version, or a list of {@link Need}s.
 * An object, or a list of objects, has a table of its own fields. A map of objects has that table under `*`.
 */
type FieldSchema<T> = [T] extends [Scalar | Scalar[]] ? number | readonly Need<T>[]
  : [T] extends [(infer Item)[]] ? FieldSchemas<Item>
  : string extends keyof T ? MapSchema<T, T[keyof T]>
  : FieldSchemas<T> & { readonly [PRESENCE]?: number };
type MapSchema<T, Item> = [Item] extends [Scalar] ? number | readonly Need<T>[] : { readonly "*": FieldSchemas<Item> };
type FieldSchemas<T> = { readonly [Name in keyof T]-?: FieldSchema<NonNullable<T[Name]>> };

/** A {@link FieldSchema} of any type. */
export type AnyFieldSchema = number | readonly Need<unknown>[] | {
  readonly [name: string]: AnyFieldSchema;
  readonly [PRESENCE]?: number;
};

function need<T>(schema: number, when: string, isNeededFor: (value: T) => boolean): Need<T> {
  return { schema, when, isNeededFor };
}

// An agent that ignores a field acts as if the field had its default, so the default needs no schema.
const ifTrue = (schema: number) => [need<boolean>(schema, "if true", (value) => value)];
const unlessZero = (schema: number) => [need<number>(schema, "unless 0", (value) => value !== 0)];
const unlessEmpty = (schema: number) => [need<object>(schema, "unless empty", (all) => Object.keys(all).length > 0)];

/** The schemas that a path in `devices` needs. Agents of schema 4 reject a colon in such a path. */
const DEVICE_PATH = [need(4, "", () => true), need(5, "if it has a colon", (path: string) => path.includes(":"))];
const SECRET_MODE = [
  need(5, `unless ${SECRET_MODE_DEFAULT}`, (mode: string) => mode.padStart(4, "0") !== SECRET_MODE_DEFAULT),
];
const STOP_TIMEOUT = [
  need(1, "", () => true),
  need(7, `if above ${CONTAINER_STOP_SHORT_S}`, (seconds: number) => seconds > CONTAINER_STOP_SHORT_S),
];

/**
 * Marks a field of the entry that needs no schema, because an agent that ignores it still runs the right containers.
 */
const IGNORABLE = [] as const;

const CONTAINER_FIELDS: FieldSchemas<WorkloadContainer> = {
  name: 1,
  image: 1,
  pullPolicy: 1,
  entrypoint: 1,
  command: 1,
  env: 1,
  ports: { containerPort: 1, hostPort: 1, protocol: 1, hostIp: 1 },
  volumes: {
    type: 1,
    source: 1,
    target: 1,
    readOnly: 1,
    uid: 5,
    gid: 5,
    checkout: {
      [PRESENCE]: 6,
      files: { target: 6, content: 6, base64: 6, gzip: 6, mode: 6 },
      packedFiles: 6,
    },
    file: 7,
  },
  user: 1,
  networkMode: 1,
  restartPolicy: 1,
  stopTimeoutSeconds: STOP_TIMEOUT,
  labels: 1,
  limits: { memoryMiB: 2, cpuPercent: 2, processes: 7 },
  healthCheck: {
    command: 2,
    intervalSeconds: 2,
    timeoutSeconds: 2,
    retries: 2,
    startPeriodSeconds: 2,
    restart: ifTrue(3),
  },
  secrets: { name: 2, env: 2, target: 4, mode: SECRET_MODE, uid: unlessZero(5), gid: unlessZero(5) },
  sharedNetwork: ifTrue(4),
  aliases: unlessEmpty(4),
  hostname: 4,
  extraHosts: { name: 4, address: 4 },
  dependsOn: { name: 4, condition: 4 },
  files: { target: 4, content: 4, base64: 4, gzip: 5, mode: 4, uid: 4, gid: 4 },
  packedFiles: 4,
  devices: { source: DEVICE_PATH, target: DEVICE_PATH },
  deviceEnv: { "*": { from: 4, label: 4, default: 4 } },
  capabilities: { add: unlessEmpty(4), drop: unlessEmpty(4) },
  sysctls: unlessEmpty(4),
  tmpfs: { target: 4, sizeMiB: 4, mode: 4 },
  shmSizeMiB: 4,
  readOnlyRoot: ifTrue(4),
  noNewPrivileges: ifTrue(4),
  ulimits: { name: 4, soft: 4, hard: 4 },
  workingDir: 4,
  stopSignal: 4,
  init: ifTrue(6),
};

export const ENTRY_FIELDS: FieldSchemas<DesiredDeployment> = {
  schema: 1,
  deploymentId: 1,
  name: 1,
  generation: 1,
  version: IGNORABLE,
  revision: IGNORABLE,
  rollBack: IGNORABLE,
  isUndo: IGNORABLE,
  startBy: IGNORABLE,
  next: { version: IGNORABLE, images: { image: IGNORABLE, pullPolicy: IGNORABLE } },
  podmanV0: { containers: CONTAINER_FIELDS },
  values: { labels: VALUES_ENTRY_SCHEMA, secrets: VALUES_ENTRY_SCHEMA },
  logins: IGNORABLE,
};

/** The oldest schema that can express an entry. */
export function schemaNeededBy(entry: Partial<DesiredDeployment>): number {
  return highestSchema(ENTRY_FIELDS, entry);
}

/**
 * The oldest entry schema that can express a workload. Older agents thus run what they fully understand, and nothing
 * else.
 *
 * @param workload The workload
 */
export function entrySchemaOf(workload: PodmanV0): number {
  return schemaNeededBy({ podmanV0: workload });
}

/**
 * The highest schema that a value or any of its members needs. A rollout calls this for each of its devices, so it does
 * not copy the objects that it walks.
 */
function highestSchema(field: AnyFieldSchema | undefined, value: unknown): number {
  if (field === undefined || value === undefined) return DESIRED_ENTRY_SCHEMA;
  if (typeof field === "number") return field;
  let highest = DESIRED_ENTRY_SCHEMA;
  if (isNeedList(field)) {
    for (const { isNeededFor, schema } of field) if (isNeededFor(value)) highest = Math.max(highest, schema);
  } else if (Array.isArray(value)) {
    for (const item of value) highest = Math.max(highest, highestSchema(field, item));
  } else {
    const members = value as Record<string, unknown>;
    highest = field[PRESENCE] ?? highest;
    const ofEveryKey = field["*"];
    for (const name in members) highest = Math.max(highest, highestSchema(ofEveryKey ?? field[name], members[name]));
  }
  return highest;
}

export function isNeedList(field: AnyFieldSchema): field is readonly Need<unknown>[] {
  return Array.isArray(field);
}
