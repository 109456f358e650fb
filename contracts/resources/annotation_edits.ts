/**
 * Edits to a resource's annotations. A write names only the annotations that it changes, so that those of other tools
 * stay.
 *
 * @module
 */
import { accepts, boundedJson, type Decoder, map, refined } from "../core/codec.ts";
import { defined } from "../core/defined.ts";
import { labelKey } from "../core/formats.ts";
import { type Annotations, annotations, IDENTITY_ANNOTATION } from "./resource.ts";

/** The new values of annotations, by key. Null removes an annotation. */
export type AnnotationEdits = Readonly<Record<string, string | null | undefined>>;

/** Maximum size of a resource's annotations as JSON, in bytes. It leaves room for the largest spec and its status. */
export const ANNOTATIONS_MAX_BYTES = 64 * 1_024;

const boundedAnnotations = boundedJson(annotations, ANNOTATIONS_MAX_BYTES);

/** Decodes an annotation's key. Kubernetes checks the key like a label's, but allows capital letters in its prefix. */
function annotationKey(key: unknown, path: string): string {
  labelKey(String(key).toLowerCase(), path);
  return String(key);
}

/** Converts an annotation's value to text. YAML reads `floor: 3` as a number, and `[a, b]` as a list. */
function annotationValue(value: unknown): string | null {
  if (value === null) return null;
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}

function editsDecoder(key: Decoder<string>, additions: Decoder<Annotations>): Decoder<AnnotationEdits> {
  const anyEdits = map(key, annotationValue, Number.MAX_SAFE_INTEGER);
  return refined(anyEdits, (written, path) => {
    const edits = Object.entries(written);
    const removals = edits.filter(([, text]) => text === null);
    const added = additions(Object.fromEntries(edits.filter(([, text]) => text !== null)), path);
    return { ...Object.fromEntries(removals), ...added };
  });
}

/** Decodes edits to annotations, with the limits on keys and size that a resource store enforces. */
export const annotationEdits: Decoder<AnnotationEdits> = editsDecoder(annotationKey, boundedAnnotations);

/**
 * Decodes the annotations of a manifest. It takes any key and any size, because earlier releases accepted such
 * manifests. See {@link storableEdits}.
 */
export const manifestAnnotations: Decoder<AnnotationEdits> = editsDecoder((key) => String(key), annotations);

function applyEdits(stored: Annotations, edits: AnnotationEdits): Annotations {
  const entries = Object.entries({ ...stored, ...defined(edits) });
  return Object.fromEntries(entries.filter(([, text]) => text !== null)) as Annotations;
}

/**
 * Whether the edits set any annotation other than the fleet's own. Only such edits are held to our size limit:
 * Kubernetes allows more, and a resource above our limit must still accept the fleet's own annotation.
 */
function addsUserAnnotations(edits: AnnotationEdits): boolean {
  return Object.entries(edits).some(([key, text]) => typeof text === "string" && key !== IDENTITY_ANNOTATION);
}

/**
 * Applies edits to the stored annotations. Throws `E_DECODE` if the edits set a user's annotation and the result
 * exceeds the size limit.
 */
export function withEdits(stored: Annotations = {}, edits: AnnotationEdits = {}): Annotations {
  const all = applyEdits(stored, edits);
  return addsUserAnnotations(edits) ? boundedAnnotations(all, "metadata.annotations") : all;
}

/** Leaves out the edits that a store would refuse, each with a warning. */
export function storableEdits(
  stored: Annotations,
  wanted: AnnotationEdits,
): { readonly edits: AnnotationEdits; readonly warnings: string[] } {
  const entries = Object.entries(wanted);
  const warnings = entries.filter(([key]) => !accepts(annotationKey, key)).map(([key]) =>
    `annotation ${JSON.stringify(key)} is not stored: its key must be like address or example.com/address`
  );
  const valid = entries.filter(([key]) => accepts(annotationKey, key));
  const edits = Object.fromEntries(valid);
  if (!addsUserAnnotations(edits) || accepts(boundedAnnotations, applyEdits(stored, edits))) return { edits, warnings };
  return {
    edits: Object.fromEntries(valid.filter(([key, text]) => !addsUserAnnotations({ [key]: text }))),
    warnings: [...warnings, `no annotation is added or changed: together they exceed ${ANNOTATIONS_MAX_BYTES} bytes`],
  };
}
