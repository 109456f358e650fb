/**
 * The checks that run before a resource is written. All resource stores share them, so that the stores accept and
 * refuse the same writes.
 *
 * @module
 */
import { type AnnotationEdits, annotationEdits, withEdits } from "../../contracts/resources/annotation_edits.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { labels as labelsFormat } from "../../contracts/core/formats.ts";
import { IDENTITY_ANNOTATION, type ResourceKind } from "../../contracts/resources/resource.ts";
import type { Labels } from "../resources/kind.ts";
import { KINDS } from "../kinds/registry.ts";
import type { ResourceInput, ResourceOf, SpecMembers } from "../ports/resource_store.ts";
import { isUnreadable, type MaybeReadable, requireReadable } from "./unreadable.ts";

/** The validated labels, annotations and spec that a write will store in a resource. */
export interface Rewrite<K extends ResourceKind> {
  readonly labels: Labels;
  readonly annotations?: AnnotationEdits | undefined;
  readonly spec: ResourceOf[K]["spec"];
  /** The spec to store, including fields that this version of the program does not know. */
  readonly document: unknown;
}

/** Validates a resource before it is stored, and adds its mandatory labels, such as a device's `device-id`. */
export function checkInput<K extends ResourceKind>(kind: K, input: ResourceInput<K>): Rewrite<K> {
  const rules = KINDS[kind];
  const name = rules.name(input.name, "metadata.name");
  // Add mandatory labels such as `device-id` first, so that they count towards the maximum number of labels.
  const labels = labelsFormat({ ...input.labels, ...rules.forcedLabels?.(name) }, "metadata.labels");
  const annotations = input.annotations && annotationEdits(input.annotations, "metadata.annotations");
  const spec = rules.spec(input.spec, "spec");
  return { labels, annotations, spec, document: spec };
}

export function specChange<K extends ResourceKind>(
  kind: K,
  stored: MaybeReadable<K>,
  storedSpec: unknown,
  members: SpecMembers<K>,
  edits: AnnotationEdits | undefined,
): Rewrite<K> {
  const { labels = {} } = requireReadable(stored).metadata;
  const document = { ...(storedSpec as object), ...members };
  const annotations = edits && annotationEdits(edits, "metadata.annotations");
  return { labels, annotations, spec: KINDS[kind].spec(document, "spec"), document };
}

export function labelChange<K extends ResourceKind>(
  kind: K,
  stored: MaybeReadable<K>,
  storedSpec: unknown,
  labels: Labels,
): Rewrite<K> {
  const { metadata: { name }, spec } = requireReadable(stored);
  return { ...checkInput(kind, { name, labels, spec }), document: storedSpec };
}

/**
 * Returns whether a write would change the spec, only the metadata, or nothing.
 *
 * @throws {FleetError} `E_STORE_IMMUTABLE` if it would change an immutable spec
 */
export function rewriteEffect<K extends ResourceKind>(
  kind: K,
  stored: MaybeReadable<K>,
  next: Rewrite<K>,
): "none" | "metadata" | "spec" {
  const { metadata: { annotations = {}, labels }, spec } = stored;
  const edited = withEdits(annotations, next.annotations);
  if (canonicalJson(spec) === canonicalJson(next.spec)) {
    const after = canonicalJson([next.labels, edited]);
    return canonicalJson([labels, annotations]) === after && !isUnreadable(stored) ? "none" : "metadata";
  }
  const { immutable } = KINDS[kind];
  if (immutable === undefined) return "spec";
  throw new FleetError(immutable, { code: "E_STORE_IMMUTABLE", failureClass: "policy", field: "spec" });
}

/**
 * Returns the annotations to store with a write. Other tools' annotations are kept. The stored
 * {@link IDENTITY_ANNOTATION} is kept only if it can be decoded. That annotation preserves a resource's identity when
 * the resource moves to another store.
 */
export function rewrittenAnnotations<K extends ResourceKind>(
  all: object | undefined,
  stored: MaybeReadable<K>,
  next: Rewrite<K>,
): object | undefined {
  if (all === undefined && next.annotations === undefined) return undefined;
  const edited = { ...all, [IDENTITY_ANNOTATION]: null, ...stored.metadata.annotations, ...next.annotations };
  return Object.fromEntries(Object.entries(edited).filter(([, text]) => text !== null));
}
