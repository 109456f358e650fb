/**
 * Caches the latest version of each watched resource in NATS. This saves work on a status update: the resource need not
 * be read first, and need not be decoded again when the watch echoes the update.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { ResourceOf } from "../ports/resource_store.ts";
import { sameJson } from "../resources/same_json.ts";
import { decodeDocument, encodeDocument } from "./resource_document.ts";
import type { DocumentParts } from "./unreadable.ts";

/**
 * A prepared status update. `bytes` is the document to write, and `at` builds the updated resource from the revision
 * that NATS assigns.
 */
interface StatusWrite<K extends ResourceKind> {
  readonly bytes: Uint8Array;
  readonly at: (revision: number) => ResourceOf[K];
}

/** Caches watched resources by key. Callers get the cached objects themselves, and must not change them. */
export class WatchedResources {
  readonly #resources = new Map<string, ResourceOf[ResourceKind]>();
  readonly #writes = new Map<string, StatusWrite<ResourceKind>>();

  /**
   * Decodes an entry from the watch, and caches its resource.
   *
   * @throws as {@link decodeDocument}
   */
  decode<K extends ResourceKind>(kind: K, { key, revision, value }: BusEntry): ResourceOf[K] {
    const write = this.#writes.get(key);
    if (write !== undefined && Buffer.compare(write.bytes, value) === 0) {
      const resource = write.at(revision);
      this.#writes.delete(key);
      this.#resources.set(key, resource);
      return resource as ResourceOf[K];
    }
    this.forget(key);
    const { parts, resource } = decodeDocument(kind, key, value, revision);
    // Decoding drops unknown fields, such as those that a newer Harmony Fleet has added. Do not cache a resource that
    // lost fields, because a status write from the cache would erase them. The write then reads the stored document
    // instead.
    const { metadata, spec } = partsOf(resource);
    if (sameJson(parts.metadata, metadata) && sameJson(parts.spec, spec)) this.#resources.set(key, resource);
    return resource;
  }

  /**
   * Encodes the cached resource with a new status, ready for writing. Returns undefined if the cache does not hold
   * exactly `resourceVersion`.
   *
   * @param status The new status, which the caller must have validated
   */
  withStatus<K extends ResourceKind>(
    key: string,
    resourceVersion: string,
    status: NonNullable<ResourceOf[K]["status"]>,
  ): StatusWrite<K> | undefined {
    const resource = this.#resources.get(key) as ResourceOf[K] | undefined;
    if (resource?.metadata.resourceVersion !== resourceVersion) return undefined;
    const write: StatusWrite<K> = {
      bytes: encodeDocument({ ...partsOf(resource), status }),
      at: (revision) => ({ ...resource, metadata: { ...resource.metadata, resourceVersion: `${revision}` }, status }),
    };
    this.#writes.set(key, write);
    return write;
  }

  forget(key: string): void {
    this.#resources.delete(key);
    this.#writes.delete(key);
  }

  clear(): void {
    this.#resources.clear();
    this.#writes.clear();
  }
}

function partsOf({ kind, metadata, spec }: ResourceOf[ResourceKind]): DocumentParts<ResourceKind> {
  const { name, labels = {}, annotations, uid, generation, creationTimestamp } = metadata;
  return {
    kind,
    metadata: { name, labels, ...annotations && { annotations }, uid, generation, creationTimestamp },
    spec,
  };
}
