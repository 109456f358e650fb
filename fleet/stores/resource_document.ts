/**
 * The format in which resources are stored in NATS. A document is the resource plus a schema version. It omits
 * `resourceVersion`, because the key's revision supplies that.
 *
 * Documents are validated on both read and write. Writing the status preserves unknown fields in the spec, and vice
 * versa, because a newer version of Harmony Fleet may have added them.
 *
 * @module
 */
import { decodeError, integer, object, oneOf, parseJson } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { instant, labels, resourceName, uuid } from "../../contracts/core/formats.ts";
import { RESOURCE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { annotations, API_VERSION, type ResourceKind } from "../../contracts/resources/resource.ts";
import { KINDS } from "../kinds/registry.ts";
import type { ResourceOf } from "../ports/resource_store.ts";
import { type DocumentParts, malformedError } from "./unreadable.ts";

/**
 * The version of the document format. Readers refuse a document with a higher number, so raise it only when older
 * releases must not read the new documents.
 */
const RESOURCE_DOCUMENT_SCHEMA = 1;

const documentHead = object({
  schema: integer(1, RESOURCE_DOCUMENT_SCHEMA),
  apiVersion: oneOf([API_VERSION]),
  metadata: object({
    name: resourceName,
    labels,
    uid: uuid,
    generation: integer(1),
    creationTimestamp: instant,
  }),
});

/** The start of the NATS keys for one kind of resource, such as `device.`. */
export function keyPrefix(kind: ResourceKind): string {
  return `${kind.toLowerCase()}.`;
}

/** A NATS filter for all resources of a kind. It uses the wildcard `>`, because `*` would miss names with dots. */
export function kindFilter(kind: ResourceKind): string {
  return `${keyPrefix(kind)}>`;
}

/**
 * Returns the NATS key under which a resource is stored.
 *
 * @throws {FleetError} `E_DECODE` if the name is invalid, since it could yield a wrong or invalid key
 */
export function resourceKey(kind: ResourceKind, name: string): string {
  return keyPrefix(kind) + KINDS[kind].name(name, "metadata.name");
}

/** Returns the name of the resource that is stored under a NATS key. It is the inverse of {@link resourceKey}. */
export function nameOfKey(kind: ResourceKind, key: string): string {
  return key.slice(keyPrefix(kind).length);
}

/**
 * Encodes a resource as the JSON document that is stored in NATS.
 *
 * @throws {FleetError} `E_DECODE` when it has more than {@link RESOURCE_MAX_BYTES}
 */
export function encodeDocument<K extends ResourceKind>(parts: DocumentParts<K>): Uint8Array {
  const bytes = new TextEncoder().encode(JSON.stringify({
    schema: RESOURCE_DOCUMENT_SCHEMA,
    apiVersion: API_VERSION,
    ...parts,
  }));
  if (bytes.byteLength > RESOURCE_MAX_BYTES) {
    throw decodeError("", `has ${bytes.byteLength} bytes as JSON, at most ${RESOURCE_MAX_BYTES}`);
  }
  return bytes;
}

/**
 * Validates the parts of a stored document, and builds a resource from them.
 *
 * @throws {FleetError} `E_DECODE` if spec, status or labels break the kind's rules
 */
export function resourceOfParts<K extends ResourceKind>(
  parts: DocumentParts<K>,
  revision: number | string,
): ResourceOf[K] {
  const rules = KINDS[parts.kind];
  const { name, uid, generation, creationTimestamp } = parts.metadata;
  const known = annotations(parts.metadata.annotations ?? {}, "metadata.annotations");
  const resource = {
    apiVersion: API_VERSION,
    kind: parts.kind,
    metadata: {
      name,
      labels: labels(parts.metadata.labels, "metadata.labels"),
      ...(Object.keys(known).length === 0 ? {} : { annotations: known }),
      uid,
      resourceVersion: String(revision),
      generation,
      creationTimestamp,
    },
    spec: rules.spec(parts.spec, "spec"),
    ...(parts.status === undefined ? {} : { status: rules.status(parts.status, "status") }),
  };
  // The cast is safe: `resource` has every field of its kind's type, but TypeScript cannot check that for a generic
  // `K`.
  return resource as unknown as ResourceOf[K];
}

/**
 * Decodes a stored resource. Also returns the document's raw `parts`, so that a later write can preserve unknown
 * fields.
 *
 * @param revision The key's revision, which becomes `resourceVersion`
 * @throws {FleetError} `E_STORE_MALFORMED`, naming the key and the field, if the document cannot be read
 */
export function decodeDocument<K extends ResourceKind>(
  kind: K,
  key: string,
  value: Uint8Array,
  revision: number,
): { readonly resource: ResourceOf[K]; readonly parts: DocumentParts<K> } {
  let parts: DocumentParts<K> | undefined;
  try {
    const raw = parseJson(value, { maxBytes: RESOURCE_MAX_BYTES });
    const { metadata } = documentHead(raw, "");
    const { kind: storedKind, spec, status } = raw as Record<string, unknown>;
    if (storedKind !== kind) throw decodeError("kind", `is not ${kind}`);
    if (resourceKey(kind, metadata.name) !== key) throw decodeError("metadata.name", "is not the name of its key");
    for (const [label, wanted] of Object.entries(KINDS[kind].forcedLabels?.(metadata.name) ?? {})) {
      if (metadata.labels[label] !== wanted) throw decodeError(`metadata.labels.${label}`, `is not ${wanted}`);
    }
    const known = { ...(raw as { metadata: object }).metadata, ...metadata };
    parts = { kind, metadata: known, spec, ...(status === undefined ? {} : { status }) };
    return { resource: resourceOfParts(parts, revision), parts };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw malformedError(`${key} in the resource store`, error, parts, String(revision));
  }
}
