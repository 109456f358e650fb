/**
 * Generates `deploy/kubernetes/crds/` from the decoders: `./dev crds`.
 *
 * A handwritten CRD would drift from the decoders, and the API server silently drops any status field that its CRD
 * lacks. The price is that a check that is made in code must be restated in CEL. A few checks cannot be, and only the
 * operator makes those.
 *
 * @module
 */
import { stringify } from "yaml";
import { API_VERSION, RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import type { Schema } from "../../contracts/core/schema.ts";
import { resourceSchema } from "../../fleet/kinds/resource_schema.ts";
import { INITIAL_STATUSES } from "../../fleet/stores/kubernetes/objects.ts";
import { structuralSchema } from "./structural_schema.ts";

export const CRD_FOLDER = new URL("../../deploy/kubernetes/crds/", import.meta.url);

/** JSON paths by column title. */
type Columns = Readonly<Record<string, string>>;

const condition = (type: string, field: string) => `.status.conditions[?(@.type=="${type}")].${field}`;

/**
 * How kubectl shows each kind. The columns follow fleetctl's, as far as a path can: it cannot compute. The short names
 * differ from fleetctl's, because a cluster has other deployments, releases and runs.
 */
const KUBECTL: Readonly<Record<ResourceKind, { shortName: string; columns: Columns; wide: Columns }>> = {
  Device: {
    shortName: "fdev",
    columns: {
      Liveness: ".status.liveness",
      Agent: ".status.agentVersion",
      Release: ".status.desiredRelease",
      State: ".status.desiredReason",
      Groups: ".spec.groups",
    },
    wide: { Upgrade: ".status.upgrade.phase", Reason: ".status.upgrade.reason", Arch: ".status.arch" },
  },
  AgentRelease: {
    shortName: "frel",
    columns: {
      Version: ".spec.version",
      Rev: ".spec.revision",
      Priority: ".spec.priority",
      State: condition("Progressing", "reason"),
      Current: ".status.current",
      Targets: ".status.targets",
      Upgrading: ".status.upgrading",
      Problems: condition("Degraded", "reason"),
    },
    wide: { Failed: ".status.failed", "Rolled back": ".status.rolledBack", "Last error": ".status.lastError" },
  },
  FleetDeployment: {
    shortName: "fdeploy",
    columns: {
      Gen: ".metadata.generation",
      State: condition("Ready", "reason"),
      Ready: ".status.ready",
      Targets: ".status.targets",
      Pending: ".status.pending",
      Failed: ".status.failed",
    },
    wide: { "Last error": ".status.lastError" },
  },
  TaskRun: {
    shortName: "frun",
    columns: {
      Phase: ".status.phase",
      Reason: condition("Complete", "reason"),
      Done: ".status.succeeded",
      Targets: ".status.targets",
      Failed: ".status.failed",
    },
    wide: { Deadline: ".status.expiresAt", "Last error": ".status.lastError" },
  },
  TaskSchedule: {
    shortName: "fsched",
    columns: {
      Schedule: ".status.cron",
      Accepted: condition("Accepted", "status"),
      Suspend: ".spec.suspend",
      Next: ".status.nextTick",
      "Last run": ".status.lastRun.phase",
    },
    wide: {
      Task: ".status.lastRun.name",
      "Last skipped": ".status.lastSkipped.dueAt",
      Why: ".status.lastSkipped.reason",
    },
  },
};

function printerColumns(kind: ResourceKind, schema: Schema) {
  const column = ([name, jsonPath]: [string, string]) => {
    const field = jsonPath.replace(/\[.*\]/, "").split(".").slice(1)
      .reduce<Schema | undefined>((parent, name) => (parent?.items ?? parent)?.properties?.[name], schema);
    if (field === undefined) throw new Error(`Cannot make column ${name}: ${kind} has no field ${jsonPath}`);
    return { name, type: field.type === "array" ? "string" : field.type, jsonPath };
  };
  return [
    ...Object.entries(KUBECTL[kind].columns).map(column),
    { name: "Age", type: "date", jsonPath: ".metadata.creationTimestamp" },
    ...Object.entries(KUBECTL[kind].wide).map((entry) => ({ ...column(entry), priority: 1 })),
  ];
}

/** The API server owns the header and the metadata: a CRD may restrict only the name. */
function rootSchema(kind: ResourceKind, schema: Schema) {
  const { description, properties: { metadata, spec, status } = {} } = structuralSchema(schema, kind);
  const { type, maxLength, pattern } = metadata?.properties?.name ?? {};
  return {
    description,
    type: "object",
    // The operator creates devices without a spec. If it wrote their groups, it would own them in server-side apply.
    required: kind === "Device" ? undefined : ["spec"],
    properties: {
      apiVersion: { type: "string" },
      kind: { type: "string" },
      metadata: { type: "object", properties: { name: { type, maxLength, pattern } } },
      spec,
      status: { ...status, default: INITIAL_STATUSES[kind] },
    },
  };
}

function definitionOf(kind: ResourceKind) {
  const [group, version] = API_VERSION.split("/");
  const singular = kind.toLowerCase();
  const schema = resourceSchema(kind);
  return {
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    // admission.yaml refuses to delete what has this label.
    metadata: { name: `${singular}s.${group}`, labels: { [`${group}/protected`]: "true" } },
    spec: {
      group,
      scope: "Namespaced",
      names: { kind, singular, plural: `${singular}s`, shortNames: [KUBECTL[kind].shortName], categories: ["fleet"] },
      versions: [{
        name: version,
        served: true,
        storage: true,
        subresources: { status: {} },
        additionalPrinterColumns: printerColumns(kind, schema),
        schema: { openAPIV3Schema: rootSchema(kind, schema) },
      }],
    },
  };
}

/** The content of {@link CRD_FOLDER}, by file name. */
export function crdFiles(): Map<string, string> {
  // kubectl reads YAML 1.1, where the restart policy `no` needs quotes.
  const options = { version: "1.1", lineWidth: 120, aliasDuplicateObjects: false } as const;
  return new Map(RESOURCE_KINDS.map((kind) => [
    `${kind.toLowerCase()}s.yaml`,
    `# Generated from contracts/ by ./dev crds. Do not edit.\n${stringify(definitionOf(kind), options)}`,
  ]));
}

if (import.meta.main) {
  for (const [name, text] of crdFiles()) await Deno.writeTextFile(new URL(name, CRD_FOLDER), text);
}
