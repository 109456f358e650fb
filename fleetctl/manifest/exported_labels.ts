/**
 * Records in an exported manifest which labels its resource had, so that `apply` can tell the user's edits of labels
 * from somebody else's. The version fields cannot: labels do not raise the generation, and every status changes the
 * `resourceVersion`.
 *
 * @module
 */
import { labels as labelsFormat } from "../../contracts/core/formats.ts";
import type { StoredMetadata } from "../../contracts/resources/resource.ts";
import type { Labels } from "../../fleet/resources/kind.ts";
import type { Manifest } from "../../lib/manifest/check_manifest.ts";

/**
 * The annotation that holds the record, as `RESOURCE_VERSION/LABELS`. The labels are JSON in Base64, so that replacing
 * a label's value throughout the manifest does not change the record too.
 */
const ANNOTATION = "fleet.nationtech.io/exported-labels";

type Exported = Pick<StoredMetadata, "annotations" | "labels" | "resourceVersion">;

/** Returns a resource with the record of its labels added to its annotations. */
export function withExportedLabels<R extends { readonly metadata: Exported }>(resource: R): R {
  const { metadata, metadata: { annotations, labels = {}, resourceVersion } } = resource;
  const record = `${resourceVersion}/${new TextEncoder().encode(JSON.stringify(labels)).toBase64()}`;
  return { ...resource, metadata: { ...metadata, annotations: { ...annotations, [ANNOTATION]: record } } };
}

/**
 * Moves the record from a manifest's annotations to `exportedLabels`, so that it is never stored. The record counts only
 * beside its own `resourceVersion`: the user may have removed the version fields, or kubectl may have stored an old one.
 */
export function takeExportedLabels(metadata: Manifest["metadata"]): Manifest["metadata"] & { exportedLabels?: Labels } {
  const { annotations: { [ANNOTATION]: record, ...annotations } = {}, ...rest } = metadata;
  if (typeof record !== "string") return metadata;
  const prefix = `${metadata.resourceVersion}/`;
  const exportedLabels = record.startsWith(prefix) ? decodeLabels(record.slice(prefix.length)) : undefined;
  return {
    ...rest,
    ...Object.keys(annotations).length > 0 && { annotations },
    ...exportedLabels && { exportedLabels },
  };
}

/** Decodes the labels of a record. Undefined if an edit has damaged them. */
function decodeLabels(base64: string): Labels | undefined {
  try {
    return labelsFormat(JSON.parse(new TextDecoder().decode(Uint8Array.fromBase64(base64))), ANNOTATION);
  } catch {
    return undefined;
  }
}

/** Describes each change from the `exported` labels to the `stored` ones that writing `wanted` would undo. */
export function undoneLabelChanges(exported: Labels, stored: Labels, wanted: Labels): string[] {
  const mapOf = (labels: Labels) => new Map(Object.entries(labels));
  const [was, now, next] = [mapOf(exported), mapOf(stored), mapOf(wanted)];
  return [...new Set([...was.keys(), ...now.keys()])]
    .filter((label) => now.get(label) !== was.get(label) && now.get(label) !== next.get(label))
    .map((label) => `${label}: ${was.get(label) ?? "(none)"} -> ${now.get(label) ?? "(none)"}`);
}
