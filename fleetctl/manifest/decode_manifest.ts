/**
 * Decodes one manifest document. Unlike on the wire, an unknown field is an error, so that typos are not ignored.
 *
 * @module
 */
import type { AgentReleaseSpec } from "../../contracts/agent_release.ts";
import { type Decoder, integer, object, oneOf, optional, text } from "../../contracts/codec.ts";
import { knownProblems, unknownMembers } from "../../contracts/decode_problems.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { labels, shortText, uuid } from "../../contracts/formats.ts";
import { RESOURCE_NAME_MAX_CHARS } from "../../contracts/limits.ts";
import {
  type Annotations,
  annotations,
  API_VERSION,
  RESOURCE_KINDS,
  type ResourceKind,
} from "../../contracts/resource.ts";
import type { Labels } from "../../fleet/kind.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { namespaceName } from "../../fleet/stores/kubernetes/kubeconfig.ts";
import type { ResourceOf } from "../../fleet/resource_store.ts";
import { nearestName } from "./nearest_name.ts";

/** A valid document. The spec lacks those of its kind's `commandFields` that the document omits. */
export interface InputOf<K extends ResourceKind, Spec = ResourceOf[K]["spec"]> {
  readonly kind: K;
  readonly name: string;
  readonly spec: Spec;
  /** If absent, the stored labels are kept. */
  readonly labels?: Labels;
  readonly annotations?: Annotations;
  /** Must match on Kubernetes. The embedded store ignores it. */
  readonly namespace?: string;
  /** An exported document applies only to the resource that it came from. */
  readonly uid?: string;
  /** An exported document applies only if the spec has not changed since. */
  readonly generation?: number;
  /** Checked only if there is no generation, because it also changes with every status write. */
  readonly resourceVersion?: string;
}

export type ReleaseInput = InputOf<
  "AgentRelease",
  Omit<AgentReleaseSpec, "revision" | "paused"> & Partial<AgentReleaseSpec>
>;

export type ManifestInput = { [K in ResourceKind]: InputOf<K> }[Exclude<ResourceKind, "AgentRelease">] | ReleaseInput;

export interface ManifestProblem {
  /** The field's dotted path; empty for the document itself. */
  readonly path: string;
  readonly message: string;
  /** What to write instead. */
  readonly hint?: string;
}

export type DecodedManifest =
  | { readonly ok: true; readonly input: ManifestInput }
  | { readonly ok: false; readonly problems: readonly ManifestProblem[] };

const anything: Decoder<unknown> = (value) => value;

/** Includes the fields that a store sets, so that the output of `fleetctl get` and `kubectl get` can be applied. */
const metadataDecoder = {
  labels: optional(labels),
  uid: optional(uuid),
  resourceVersion: optional(text({ what: "a resource version", maxChars: RESOURCE_NAME_MAX_CHARS })),
  generation: optional(integer(1)),
  creationTimestamp: optional(shortText),
  namespace: optional(namespaceName),
  // Wrapped, so that other tools' annotations are not reported as unknown fields.
  annotations: optional((value, path) => annotations(value, path)),
};

function documentDecoder(kind: ResourceKind) {
  return object({
    apiVersion: oneOf([API_VERSION]),
    kind: oneOf([kind]),
    metadata: object({ name: KINDS[kind].name, ...metadataDecoder }),
    spec: KINDS[kind].spec as Decoder<unknown>,
    status: optional(anything),
  });
}

const header = object({ apiVersion: oneOf([API_VERSION]), kind: oneOf(RESOURCE_KINDS) });

/** `base` is the document's dotted path within a list. */
export function decodeManifest(value: unknown, base = ""): DecodedManifest {
  const kind = attempt(() => header(value, base).kind);
  if (!kind.ok) return { ok: false, problems: [withKindHint(kind.problem, value)] };
  const decoder = documentDecoder(kind.value);
  const problems = documentProblems(decoder, value, base);
  if (problems.length > 0) return { ok: false, problems };
  const { creationTimestamp: _, ...metadata } = decoder(value, base).metadata;
  const problem = forcedLabelProblem(kind.value, metadata.name, metadata.labels, base);
  if (problem !== undefined) return { ok: false, problems: [problem] };
  const { spec, refused } = decodeSpec(kind.value, (value as { spec: object }).spec, pathBelow(base, "spec"));
  if (refused.length > 0) return { ok: false, problems: refused };
  return { ok: true, input: { kind: kind.value, ...metadata, spec } as ManifestInput };
}

function decodeSpec<K extends ResourceKind>(kind: K, written: object, path: string) {
  const { spec: decode, specProblems, commandFields } = KINDS[kind];
  const spec = decode(written, path);
  // The decoder's defaults must not overwrite what a command has set.
  const omitted = Object.keys(commandFields?.(undefined) ?? {}).filter((field) => !(field in written));
  return {
    spec: Object.fromEntries(Object.entries(spec).filter(([field]) => !omitted.includes(field))) as unknown,
    refused: (specProblems?.(spec, path) ?? []).map(({ field = "", message }) => ({ path: field, message })),
  };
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
    return { ok: false, problem: { path: error.field ?? "", message: error.message } };
  }
}

/** A mistyped field is reported once, as unknown, and not also as missing. */
function documentProblems(decoder: Decoder<unknown>, value: unknown, base: string): ManifestProblem[] {
  const meant = new Set<string>();
  const unknown = unknownMembers(decoder, value, base).map(({ path, name, known }) => {
    const nearest = nearestName(name, known);
    if (nearest !== undefined) meant.add(path.slice(0, path.length - name.length) + nearest);
    const hint = nearest === undefined ? `known fields: ${known.join(", ")}` : `did you mean ${nearest}?`;
    return { path, message: `${path}: is not a known field`, hint };
  });
  const wrong = knownProblems(decoder, value, base).map(({ field, message }) => ({ path: field ?? "", message }));
  return [...unknown, ...wrong.filter(({ path, message }) => !(meant.has(path) && message.endsWith(": is missing")))];
}

function withKindHint(problem: ManifestProblem, value: unknown): ManifestProblem {
  if (typeof value !== "object" || value === null) return problem;
  const { kind, apiVersion } = value as Record<string, unknown>;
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

function forcedLabelProblem(
  kind: ResourceKind,
  name: string,
  given: Readonly<Record<string, string>> | undefined,
  base: string,
): ManifestProblem | undefined {
  for (const [label, wanted] of Object.entries(KINDS[kind].forcedLabels?.(name) ?? {})) {
    const value = given !== undefined && Object.hasOwn(given, label) ? given[label] : wanted;
    if (value === wanted) continue;
    const path = pathBelow(base, `metadata.labels.${label}`);
    return {
      path,
      message: `${path}: is ${JSON.stringify(value)}, must be the name ${JSON.stringify(wanted)}`,
      hint: "omit the label; it is set automatically",
    };
  }
  return undefined;
}
