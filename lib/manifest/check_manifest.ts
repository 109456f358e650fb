/**
 * Checks one manifest exactly as it is written. Unlike on the wire, an unknown field is an error, so that typos are not
 * ignored.
 *
 * @module
 */
import type { AgentReleaseSpec } from "../../contracts/releases/agent_release.ts";
import { manifestAnnotations } from "../../contracts/resources/annotation_edits.ts";
import { accepts, type Decoder, integer, object, oneOf, optional, text } from "../../contracts/core/codec.ts";
import { knownProblems, unknownMembers } from "../../contracts/core/decode_problems.ts";
import type { DeviceSpec } from "../../contracts/membership/device_resource.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { labels, namespaceName, shortText, uuid } from "../../contracts/core/formats.ts";
import type { TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import type { TaskScheduleSpec } from "../../contracts/tasks/task_schedule.ts";
import { RESOURCE_NAME_MAX_CHARS } from "../../contracts/core/limits.ts";
import { API_VERSION, RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import { KIND_RULES } from "./kind_rules.ts";
import { memberAt } from "./member_at.ts";
import { nearestName } from "./nearest_name.ts";

/**
 * A valid resource as a person writes it. Compare `kind` to narrow the type of `spec`.
 *
 * The spec has its defaults, except in fields that commands set, such as `paused`: a manifest that omits such a field
 * keeps its stored value. `status` is left out. An annotation that is null is to be removed.
 */
export type Manifest =
  & {
    readonly apiVersion: typeof API_VERSION;
    readonly metadata: {
      readonly name: string;
      readonly labels?: Record<string, string>;
      readonly annotations?: Readonly<Record<string, string | null | undefined>>;
      readonly namespace?: string;
      readonly uid?: string;
      readonly generation?: number;
      readonly resourceVersion?: string;
    };
  }
  & (
    | { readonly kind: "Device"; readonly spec: DeviceSpec }
    | {
      readonly kind: "AgentRelease";
      readonly spec: Omit<AgentReleaseSpec, "revision" | "paused"> & Partial<AgentReleaseSpec>;
    }
    | { readonly kind: "FleetDeployment"; readonly spec: FleetDeploymentSpec }
    | { readonly kind: "TaskRun"; readonly spec: TaskRunSpec }
    | { readonly kind: "TaskSchedule"; readonly spec: TaskScheduleSpec }
  );

/** One thing that is wrong with a manifest. */
export interface ManifestProblem {
  /** The field's dotted path, such as `spec.artifacts[0].url`; empty for the document itself. */
  readonly path: string;
  /** One line that names the field, the problem and the limit. Its wording may change. */
  readonly message: string;
  /** What to write instead. */
  readonly hint?: string;
}

/** The verdict on a manifest: the typed resource, or at least one problem. */
export type ManifestResult =
  | { readonly ok: true; readonly resource: Manifest }
  | { readonly ok: false; readonly problems: readonly ManifestProblem[] };

const anything: Decoder<unknown> = (value) => value;

/**
 * The decoders of a manifest's metadata. They include the fields that a store sets, so that the output of `fleetctl
 * get` and `kubectl get` can be applied.
 */
const metadataDecoder = {
  labels: optional(labels),
  uid: optional(uuid),
  resourceVersion: optional(text({ what: "a resource version", maxChars: RESOURCE_NAME_MAX_CHARS })),
  generation: optional(integer(1)),
  creationTimestamp: optional(shortText),
  namespace: optional(namespaceName),
  annotations: optional(manifestAnnotations),
};

export function documentDecoder(kind: ResourceKind) {
  return object({
    apiVersion: oneOf([API_VERSION]),
    kind: oneOf([kind]),
    metadata: object({ name: KIND_RULES[kind].name, ...metadataDecoder }),
    spec: KIND_RULES[kind].spec as Decoder<unknown>,
    status: optional(anything),
  });
}

const header = object({ apiVersion: oneOf([API_VERSION]), kind: oneOf(RESOURCE_KINDS) });

/** Checks a manifest without correcting any value. `base` is the document's dotted path within a list. */
export function checkManifest(value: unknown, base: string): ManifestResult {
  const found = attempt(() => header(value, base).kind);
  if (!found.ok) return { ok: false, problems: [withKindHint(found.problem, value)] };
  const kind = found.value;
  const written = value as { readonly metadata?: unknown; readonly spec: object };
  const decoder = documentDecoder(kind);
  const problems = [
    ...documentProblems(decoder, value, base),
    ...forcedLabelProblems(kind, written.metadata, base),
    ...ruleProblems(kind, written.spec, pathBelow(base, "spec")),
  ];
  if (problems.length > 0) return { ok: false, problems };
  const { apiVersion, metadata: { creationTimestamp: _, ...metadata }, spec } = decoder(value, base);
  // Drop the defaults of fields that commands set, such as `paused`, so that applying the manifest does not reset them.
  const commandFields = Object.keys(KIND_RULES[kind].commandFields?.(undefined) ?? {});
  const kept = Object.entries(spec as object).filter(([name]) => name in written.spec || !commandFields.includes(name));
  return { ok: true, resource: { apiVersion, kind, metadata, spec: Object.fromEntries(kept) as unknown } as Manifest };
}

/**
 * Checks a spec against the extra rules of its kind (`specProblems`). The rules need a decoded spec, so they find
 * nothing while any of its values is invalid.
 */
function ruleProblems<K extends ResourceKind>(kind: K, written: unknown, path: string): ManifestProblem[] {
  const { spec: decode, specProblems } = KIND_RULES[kind];
  if (specProblems === undefined) return [];
  const spec = attempt(() => decode(written, path));
  return spec.ok ? specProblems(spec.value, path).map(({ field = "", message }) => ({ path: field, message })) : [];
}

function pathBelow(base: string, name: string): string {
  return base === "" ? name : `${base}.${name}`;
}

type Attempt<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly problem: ManifestProblem };

function attempt<T>(decode: () => T): Attempt<T> {
  try {
    return { ok: true, value: decode() };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    const path = error.field === "document" ? "" : error.field ?? "";
    return { ok: false, problem: { path, message: error.message } };
  }
}

/** Finds unknown fields and invalid values. A mistyped field is reported once, as unknown, and not also as missing. */
function documentProblems(decoder: Decoder<unknown>, value: unknown, base: string): ManifestProblem[] {
  const meant = new Set<string>();
  const unknown = unknownMembers(decoder, value, base).map(({ path, name, known }) => {
    const nearest = nearestName(name, known);
    if (nearest !== undefined) meant.add(path.slice(0, path.length - name.length) + nearest);
    const hint = nearest === undefined ? `known fields: ${known.join(", ")}` : `did you mean ${nearest}?`;
    return { path, message: `${path}: is not a known field`, hint };
  });
  const wrong = knownProblems(decoder, value, base).map(({ field, message }) => ({ path: field ?? "", message }));
  const isMistyped = (path: string) => meant.has(path) && memberAt(value, base, path) === undefined;
  return [...unknown, ...wrong.filter(({ path }) => !isMistyped(path))];
}

function withKindHint(problem: ManifestProblem, value: unknown): ManifestProblem {
  if (typeof value !== "object" || value === null) return problem;
  const { kind, apiVersion } = value as Record<string, unknown>;
  const isList = Array.isArray(value) || listItems(value) !== undefined;
  if (isList) return { ...problem, hint: "this is a list: pass each of its items instead" };
  if (problem.path.endsWith("kind") && typeof kind === "string") {
    const nearest = nearestName(kind, RESOURCE_KINDS);
    return nearest === undefined ? problem : { ...problem, hint: `did you mean ${nearest}?` };
  }
  if (apiVersion === undefined && "services" in value) {
    return { ...problem, hint: "convert a Compose file first, with 'fleetctl deployment from-compose'" };
  }
  if (apiVersion !== API_VERSION) return { ...problem, hint: `write apiVersion: ${API_VERSION}` };
  return problem;
}

function forcedLabelProblems(kind: ResourceKind, metadata: unknown, base: string): ManifestProblem[] {
  if (!accepts(object({ name: KIND_RULES[kind].name, labels }), metadata)) return [];
  return Object.entries(KIND_RULES[kind].forcedLabels?.(metadata.name) ?? {}).flatMap(([label, wanted]) => {
    const value = Object.hasOwn(metadata.labels, label) ? metadata.labels[label] : wanted;
    if (value === wanted) return [];
    const path = pathBelow(base, `metadata.labels.${label}`);
    const message = `${path}: is ${JSON.stringify(value)}, must be the name ${JSON.stringify(wanted)}`;
    return [{ path, message, hint: "omit the label; it is set automatically" }];
  });
}

/** The items of a list, as `fleetctl get --output json` and kubectl print it; undefined for any other value. */
export function listItems(value: unknown): unknown[] | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const { kind, items } = value as Record<string, unknown>;
  const isList = kind === "List" || RESOURCE_KINDS.some((known) => kind === `${known}List`);
  return isList && Array.isArray(items) ? items : undefined;
}
