/**
 * Decides what applying a document does to the stored resource.
 *
 * @module
 */
import { storableEdits, withEdits } from "../../contracts/resources/annotation_edits.ts";
import { accepts } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { RESOURCE_KINDS, type ResourceKind, type StoredMetadata } from "../../contracts/resources/resource.ts";
import { type FieldChange, fieldChanges } from "../../fleet/display/field_changes.ts";
import { someNames } from "../../fleet/display/format.ts";
import { KINDS, qualifiedName } from "../../fleet/kinds/registry.ts";
import type { ResourceInput, ResourceOf } from "../../fleet/ports/resource_store.ts";
import { isCanary } from "../../fleet/rollout/target.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { isUnreadable, type MaybeReadable } from "../../fleet/stores/unreadable.ts";
import type { ManifestInput } from "../manifest/decode_manifest.ts";
import { undoneLabelChanges } from "../manifest/exported_labels.ts";
import { lostLimits } from "./lost_limits.ts";

/** What applying a document did, or would do. `apply -o json` prints it. */
export interface ApplyResult {
  readonly kind: ResourceKind;
  readonly name: string;
  readonly action: "created" | "configured" | "unchanged";
  readonly changes: readonly FieldChange[];
  readonly warnings: readonly string[];
}

/**
 * Merges a document with the stored resource. Returns what to write, and which fields that changes.
 *
 * @throws {FleetError} `E_CONFLICT` if the document is out of date, or changes an immutable spec
 */
export function planApply<K extends ResourceKind>(
  input: ManifestInput & { readonly kind: K },
  stored: MaybeReadable<K> | null,
): { readonly wanted: ResourceInput<K>; readonly result: ApplyResult } {
  const { name } = input;
  const kind: K = input.kind;
  const { spec: decodeSpec, forcedLabels, commandFields, immutable, applyWarnings } = KINDS[kind];
  // A manifest is never outdated if its resource no longer exists. This lets a backup recreate deleted resources.
  const outdated = stored === null ? undefined : whyOutdated(input, stored.metadata);
  if (outdated !== undefined) throw conflictError("apply", kind, name, outdated);
  const labels = { ...(input.labels ?? stored?.metadata.labels), ...forcedLabels?.(name) };
  const isMending = stored !== null && isUnreadable(stored);
  // Keep stored fields that commands have set, such as a pause, if the manifest omits them. If the stored resource is
  // malformed, keep only those that are valid.
  const kept = Object.entries(commandFields?.(stored?.spec as ResourceOf[K]["spec"] | undefined) ?? {})
    .filter(([field]) => !(field in input.spec))
    .filter(([field, value]) => !isMending || accepts<unknown>(decodeSpec, { ...input.spec, [field]: value }));
  const spec = { ...input.spec, ...Object.fromEntries(kept) } as ResourceOf[K]["spec"];
  const specChanges = fieldChanges(stored?.spec ?? {}, spec, "spec");
  if (stored !== null && immutable !== undefined && specChanges.length > 0) {
    throw conflictError("apply", kind, name, immutable);
  }
  const annotated = stored?.metadata.annotations ?? {};
  const storable = input.annotations && storableEdits(annotated, input.annotations);
  const annotations = storable?.edits;
  const changes = [
    ...fieldChanges(stored?.metadata.labels ?? {}, labels, "metadata.labels"),
    ...fieldChanges(annotated, withEdits(annotated, annotations), "metadata.annotations"),
    ...specChanges,
  ];
  const action = stored === null ? "created" : changes.length === 0 && !isMending ? "unchanged" : "configured";
  const former = stored === null || isUnreadable(stored) ? undefined : stored.spec;
  const warnings = [
    ...applyWarnings?.(spec, former) ?? [],
    ...former !== undefined && "podmanV0" in former && "podmanV0" in spec ? lostLimits(former, spec) : [],
    ...storable?.warnings ?? [],
  ];
  const wanted = { name, labels, ...(annotations && { annotations }), spec };
  return { wanted, result: { kind, name, action, changes, warnings } };
}

/** Explains why a document must not be applied, if the resource has changed since the document was exported. */
export function whyOutdated(
  input: ManifestInput,
  { uid, generation, labels = {}, resourceVersion }: StoredMetadata,
): string | undefined {
  if (input.uid !== undefined && input.uid !== uid) {
    return "it was deleted and recreated after the document was exported";
  }
  if (input.generation === undefined) {
    if (input.resourceVersion === undefined || input.resourceVersion === resourceVersion) return undefined;
    return "it has changed since the document was exported";
  }
  if (input.generation !== generation) {
    return `the document was exported at generation ${input.generation}, but the resource is now at ${generation}`;
  }
  const undone = undoneLabelChanges(input.exportedLabels ?? labels, labels, input.labels ?? labels);
  if (undone.length === 0) return undefined;
  return `its labels have changed since the document was exported (${someNames(undone)})`;
}

/**
 * Sorts documents into the order in which they are written. Canaries precede other devices, devices precede the
 * resources that target them, and a release precedes those of lower priority.
 *
 * `fleet-operator` acts on each write at once. Without sorting, the order in a file would decide which devices get a
 * change first.
 */
export function inWriteOrder<T extends Written>(inputs: readonly T[]): T[] {
  return inputs.toSorted(byWriteOrder);
}

/**
 * Whether `input` must wait until `previous` has been written. Only Device resources that {@link inWriteOrder} sorts as
 * equal, such as two canaries, are written in parallel.
 */
export function mustFollow(input: Written, previous: Written): boolean {
  return input.kind !== "Device" || byWriteOrder(input, previous) !== 0;
}

type Written = Pick<ManifestInput, "kind" | "labels" | "spec">;

function byWriteOrder(a: Written, b: Written): number {
  const rank = (input: Written) => {
    if (input.kind === "Device") return Number(isCanary(input));
    return "priority" in input.spec ? input.spec.priority : 0;
  };
  return RESOURCE_KINDS.indexOf(a.kind) - RESOURCE_KINDS.indexOf(b.kind) || rank(b) - rank(a);
}

export function conflictError(verb: string, kind: ResourceKind, name: string, why: string): FleetError {
  return new FleetError(`Cannot ${verb} ${qualifiedName(kind, name)}: ${why}`, { code: "E_CONFLICT" });
}

export function byName<R extends ResourceOf[ResourceKind]>(resources: readonly R[]): Map<string, R> {
  return new Map(resources.map((resource) => [resource.metadata.name, resource]));
}

/** A snapshot of a fleet's resources, of all kinds, in one list. */
export type FleetState = readonly ResourceOf[ResourceKind][];

export function ofKind<K extends ResourceKind>(fleet: FleetState, kind: K): ResourceOf[K][] {
  return fleet.filter((resource): resource is ResourceOf[K] => resource.kind === kind);
}

/**
 * Returns the fleet with `change` applied to the named resources.
 *
 * @param change Returns a named resource as it would be afterwards, or null if it would be gone
 */
export function changeResources<K extends ResourceKind>(
  fleet: FleetState,
  { kind, names }: { readonly kind: K; readonly names: readonly string[] },
  change: (resource: ResourceOf[K]) => ResourceOf[K] | null,
): FleetState {
  const named = new Set(names);
  const changed = ofKind(fleet, kind).map((one) => named.has(one.metadata.name) ? change(one) : one);
  return [...fleet.filter((one) => one.kind !== kind), ...changed.filter((one) => one !== null)];
}

export function keyOf({ kind, metadata }: FleetState[number]): string {
  return qualifiedName(kind, metadata.name);
}

/** Whether `after` has a different spec or different labels than `before`. */
export function isEdited(before: FleetState[number] | undefined, after: FleetState[number]): boolean {
  if (before === after) return false;
  return !sameJson(before?.spec, after.spec) || !sameJson(before?.metadata.labels, after.metadata.labels);
}

/** Returns the metadata that a resource would have with the spec `next`. The generation rises if the spec changes. */
export function withGeneration({ metadata, spec }: FleetState[number], next: unknown): StoredMetadata {
  return sameJson(spec, next) ? metadata : { ...metadata, generation: metadata.generation + 1 };
}
