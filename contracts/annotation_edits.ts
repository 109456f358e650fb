/**
 * How a write changes annotations. It names only those that it changes, so that the annotations of other tools stay.
 *
 * @module
 */
import { boundedJson, decodeError, type Decoder, map, refined } from "./codec.ts";
import { defined } from "./defined.ts";
import { labelKey } from "./formats.ts";
import { type Annotations, annotations } from "./resource.ts";

/** Null removes an annotation. */
export type AnnotationEdits = Readonly<Record<string, string | null | undefined>>;

/** Maximum size of a resource's annotations as JSON, in bytes. It leaves room for the largest spec and its status. */
export const ANNOTATIONS_MAX_BYTES = 64 * 1_024;

const limited = boundedJson(annotations, ANNOTATIONS_MAX_BYTES);

/** Kubernetes checks the key like a label's, but allows capital letters in its prefix. */
function annotationKey(key: unknown, path: string): string {
  labelKey(String(key).toLowerCase(), path);
  return String(key);
}

/** YAML reads `floor: 3` as a number. */
function annotationValue(value: unknown, path: string): string | null {
  if (value === null) return null;
  if (typeof value === "object") throw decodeError(path, "must be text, or null to remove it");
  return String(value);
}

const anyEdits = map(annotationKey, annotationValue, Number.MAX_SAFE_INTEGER);

export const annotationEdits: Decoder<AnnotationEdits> = refined(anyEdits, (written, path) => {
  const edits = Object.entries(written);
  const removals = edits.filter(([, text]) => text === null);
  const additions = limited(Object.fromEntries(edits.filter(([, text]) => text !== null)), path);
  return { ...Object.fromEntries(removals), ...additions };
});

/** @throws {FleetError} `E_DECODE` if an edit leaves too much */
export function withEdits(stored: Annotations = {}, edits: AnnotationEdits = {}): Annotations {
  const entries = Object.entries({ ...stored, ...defined(edits) });
  const edited = Object.fromEntries(entries.filter(([, text]) => text !== null)) as Annotations;
  const isAdding = Object.values(edits).some((text) => typeof text === "string");
  return isAdding ? limited(edited, "metadata.annotations") : edited;
}
