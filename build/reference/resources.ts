/**
 * The tables of `docs/reference/resources.md`.
 *
 * @module
 */
import { podmanV0 } from "../../contracts/containers/podman_workload.ts";
import { schemaOf } from "../../contracts/core/schema.ts";
import { RESOURCE_KINDS, storedMetadata } from "../../contracts/resources/resource.ts";
import { taskRunSpec } from "../../contracts/tasks/task_run.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { namedTypeTable } from "./field_types.ts";
import { fieldTable } from "./fields.ts";

const TARGET_FIELDS = ["allowedGroups", "targetSelector"];
/** The store or a command sets these fields, so the page leaves them to `fleetctl explain`. */
const STORE_FIELDS = ["uid", "resourceVersion", "generation", "creationTimestamp"];
const COMMAND_FIELDS = ["confirmedAt", "retired", "skipWindowFor", "skipWindowForValuesBefore"];

export function resourceBlocks(): Record<string, string> {
  const elsewhere = [[schemaOf(podmanV0), "containers.md"], [schemaOf(taskRunSpec), "#taskrun"]] as const;
  const isTarget = (name: string) => TARGET_FIELDS.includes(name);
  const specs = RESOURCE_KINDS.map((kind) => [
    `${kind} spec`,
    fieldTable(schemaOf(KINDS[kind].spec), {
      has: (name) => !isTarget(name) && !COMMAND_FIELDS.includes(name),
      elsewhere,
    }),
  ]);
  return {
    "field types": namedTypeTable(),
    "metadata": fieldTable({ ...schemaOf(storedMetadata), required: ["name"] }, {
      has: (name) => !STORE_FIELDS.includes(name),
    }),
    "targets": fieldTable(schemaOf(taskRunSpec), { has: isTarget }),
    ...Object.fromEntries(specs),
  };
}
