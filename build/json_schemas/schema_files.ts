/**
 * Generates `schemas/` from the decoders, for editors and validators: `./dev crds`.
 *
 * The files have no `$id`, because they are published at no address. They refer to one another by relative paths.
 *
 * @module
 */
import { agentConfig } from "../../agent/config.ts";
import type { Decoder } from "../../contracts/core/codec.ts";
import { namespaceName } from "../../contracts/core/formats.ts";
import { API_VERSION, RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import { type Schema, schemaOf } from "../../contracts/core/schema.ts";
import { registrySettings } from "../../fleet/logins/callout_settings.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { resourceSchema } from "../../fleet/kinds/resource_schema.ts";
import { connectionConfig } from "../../fleetctl/connection/settings.ts";
import { calloutSettings } from "../../operator/callout/config.ts";
import { operatorConfig } from "../../operator/config.ts";
import { dashboardConfig } from "../../operator/dashboard.ts";
import { updaterConfig } from "../../updater/config.ts";
import { AS_APPLIED, AS_WRITTEN, jsonSchema } from "./json_schema.ts";
import type { JsonSchema } from "./rule_keywords.ts";

export const SCHEMA_FOLDER = new URL("../../schemas/", import.meta.url);

/** The decoder of each configuration file, by the file's name without `.json`. */
export const CONFIGURATIONS = {
  agent: agentConfig,
  updater: updaterConfig,
  operator: operatorConfig,
  callout: calloutSettings,
  joining: registrySettings,
  dashboard: dashboardConfig,
  fleetctl: connectionConfig,
} satisfies Record<string, Decoder<unknown>>;

export const kindFile = (kind: ResourceKind) => `${KINDS[kind].singular}.schema.json`;
export const configurationFile = (name: string) => `config/${name}.schema.json`;
export const MANIFEST_FILE = "manifest.schema.json";

function withFields(schema: Schema, fields: Readonly<Record<string, Schema>>): Schema {
  return { ...schema, properties: { ...schema.properties, ...fields } };
}

/** A manifest may be the output of `fleetctl get` or `kubectl get`, so it may have more than a stored resource. */
function kindSchema(kind: ResourceKind): JsonSchema {
  const resource = resourceSchema(kind);
  const { metadata = {} } = resource.properties ?? {};
  const manifest = withFields(resource, {
    metadata: withFields(metadata, {
      namespace: { description: "Must be the fleet's namespace on Kubernetes.", ...schemaOf(namespaceName) },
      annotations: {
        description: "Notes for people and tools. Those that a manifest omits stay, and null removes one.",
        type: "object",
      },
      resourceVersion: { description: "Set by the store.", type: "string" },
      creationTimestamp: { description: "Set by the store.", type: "string" },
    }),
    status: { description: "The observed state. Only the operator writes it, so it is ignored in a manifest." },
  });
  return { title: kind, ...jsonSchema(manifest, kind, AS_APPLIED) };
}

/** Chooses by `kind`. With `oneOf`, an editor would report the problems of whichever kind comes closest. */
function manifestSchema(): JsonSchema {
  const lists = ["List", ...RESOURCE_KINDS.map((kind) => `${kind}List`)];
  const hasKind = (...kinds: string[]) => ({ required: ["kind"], properties: { kind: { enum: kinds } } });
  const list = { required: ["items"], properties: { items: { type: "array", items: { $ref: "#" } } } };
  const kind: Schema = { description: "The kind of resource.", type: "string", enum: [...RESOURCE_KINDS, ...lists] };
  return {
    title: "Harmony Fleet manifest",
    description: "A resource of any kind, or a list of resources.",
    type: "object",
    required: ["kind"],
    properties: {
      apiVersion: { description: "The API group and version.", examples: [API_VERSION] },
      kind: jsonSchema(kind, "kind", AS_APPLIED),
    },
    allOf: [
      ...RESOURCE_KINDS.map((kind) => ({ if: hasKind(kind), then: { $ref: kindFile(kind) } })),
      { if: hasKind(...lists), then: list },
    ],
  };
}

function configurationSchema(name: string, decoder: Decoder<unknown>): JsonSchema {
  const title = `${name}.json`;
  const $schema = { description: "Tells editors where this schema is. The program ignores it." };
  return { title, ...jsonSchema(withFields(schemaOf(decoder), { $schema }), title, AS_WRITTEN) };
}

/** The content of {@link SCHEMA_FOLDER}, by relative path. */
export function schemaFiles(): Map<string, string> {
  const schemas = new Map([[MANIFEST_FILE, manifestSchema()]]);
  for (const kind of RESOURCE_KINDS) schemas.set(kindFile(kind), kindSchema(kind));
  for (const [name, decoder] of Object.entries(CONFIGURATIONS)) {
    schemas.set(configurationFile(name), configurationSchema(name, decoder));
  }
  const head = {
    $schema: "http://json-schema.org/draft-07/schema#",
    $comment: "Generated from the decoders by ./dev crds. Do not edit.",
  };
  return new Map([...schemas].map(([path, schema]) => [path, `${JSON.stringify({ ...head, ...schema }, null, 2)}\n`]));
}

if (import.meta.main) {
  for (const [path, text] of schemaFiles()) await Deno.writeTextFile(new URL(path, SCHEMA_FOLDER), text);
}
