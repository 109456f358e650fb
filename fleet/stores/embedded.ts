/**
 * The resource store on one JetStream key-value bucket, so that a fleet needs nothing but `nats-server`. Every write is
 * a compare-and-set on the key's revision, which serves as `resourceVersion`.
 *
 * @module
 */
import { type AnnotationEdits, withEdits } from "../../contracts/resources/annotation_edits.ts";
import { defined } from "../../contracts/core/defined.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { BusEntry, KvBucket } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import type { WatchProgress } from "../../lib/bus/watch_progress.ts";
import { KINDS } from "../kinds/registry.ts";
import {
  type ChangesSpan,
  EMBEDDED_STORE,
  type MalformedChange,
  type OnMalformed,
  type ResourceInput,
  type ResourceOf,
  type ResourceStore,
  type SpecMembers,
  type StoreChange,
  type StoreDelete,
  type StoreEvent,
  type StoreWrite,
} from "../ports/resource_store.ts";
import {
  decodeDocument,
  encodeDocument,
  keyPrefix,
  kindFilter,
  nameOfKey,
  resourceKey,
  resourceOfParts,
} from "./resource_document.ts";
import {
  type DocumentParts,
  malformedChange,
  malformedError,
  type MaybeReadable,
  readablePartsOf,
  requireReadable,
} from "./unreadable.ts";
import { WatchedResources } from "./watched_resources.ts";
import {
  checkInput,
  labelChange,
  type Rewrite,
  rewriteEffect,
  rewrittenAnnotations,
  specChange,
} from "./write_rules.ts";

export interface EmbeddedStoreOptions {
  readonly onMalformed?: OnMalformed;
  /** Wall clock for `creationTimestamp`, in ms since the epoch. Defaults to the system clock. */
  readonly nowMs?: () => number;
  /** Generates the UID of a new resource. Defaults to random UUIDs. */
  readonly newUid?: () => string;
}

/** A document that is about to be overwritten. */
interface StoredDocument<K extends ResourceKind> {
  readonly resource: MaybeReadable<K>;
  readonly parts: DocumentParts<K>;
}

/** Stores resources in a NATS bucket. The bucket must already exist. */
export class EmbeddedStore implements ResourceStore {
  readonly id = EMBEDDED_STORE;
  readonly #bucket: KvBucket;
  readonly #onMalformed: OnMalformed;
  readonly #nowMs: () => number;
  readonly #newUid: () => string;
  readonly #watched = new WatchedResources();

  constructor(bucket: KvBucket, options: EmbeddedStoreOptions = {}) {
    this.#bucket = bucket;
    this.#onMalformed = options.onMalformed ?? (() => {});
    this.#nowMs = options.nowMs ?? Date.now;
    this.#newUid = options.newUid ?? (() => crypto.randomUUID());
  }

  async list<K extends ResourceKind>(
    kind: K,
    onSkipped?: (change: MalformedChange<K>) => void,
  ): Promise<ResourceOf[K][]> {
    const resources: ResourceOf[K][] = [];
    // A key that changes during the snapshot is delivered twice. `snapshotMap` keeps only its last value.
    for (const entry of (await snapshotMap(this.#bucket, kindFilter(kind))).values()) {
      const read = readEntry(kind, entry);
      if (read.kind === "put") resources.push(read.resource);
      else if (onSkipped !== undefined) onSkipped(read);
      else this.#onMalformed(kind, read.name, read.problem);
    }
    return resources.sort((a, b) => a.metadata.name < b.metadata.name ? -1 : 1);
  }

  async names(kind: ResourceKind): Promise<string[]> {
    const entries = await snapshotMap(this.#bucket.withoutValues?.() ?? this.#bucket, kindFilter(kind));
    return Array.from(entries.keys(), (key) => nameOfKey(kind, key)).sort();
  }

  async changes<K extends ResourceKind>(
    kind: K,
    { notOlderThan, since }: ChangesSpan,
    onEvent: (event: StoreChange<K>) => void,
  ): Promise<void> {
    const prefix = keyPrefix(kind);
    // Read the keys of all resource kinds, because the revision `notOlderThan` can belong to any kind. If the read does
    // not reach that revision, the NATS replica that answered is lagging.
    const { lastRevision } = await this.#bucket.snapshot(">", (entry) => {
      if (entry.key.startsWith(prefix)) onEvent(changeOf(kind, entry));
    }, Number(since ?? 0));
    if (lastRevision >= Number(notOlderThan)) return;
    throw new FleetError(`Cannot read every ${kind}: the store answers as of ${lastRevision}, before ${notOlderThan}`, {
      code: "E_STORE_BEHIND",
      retry: "transient",
      failureClass: "environment",
    });
  }

  async get<K extends ResourceKind>(kind: K, name: string): Promise<ResourceOf[K] | null> {
    const key = resourceKey(kind, name);
    const entry = await this.#bucket.get(key);
    return entry && decodeDocument(kind, key, entry.value, entry.revision).resource;
  }

  async create<K extends ResourceKind>(kind: K, input: ResourceInput<K>): Promise<StoreWrite<K>> {
    const { annotations, labels, spec } = checkInput(kind, input);
    const parts: DocumentParts<K> = {
      kind,
      metadata: {
        name: input.name,
        ...defined({ labels, annotations: annotations && withEdits({}, annotations) }),
        uid: this.#newUid(),
        generation: 1,
        creationTimestamp: new Date(this.#nowMs()).toISOString(),
      },
      spec,
    };
    const result = await this.#bucket.create(resourceKey(kind, input.name), encodeDocument(parts));
    return result.ok ? { ok: true, resource: resourceOfParts(parts, result.revision) } : { ok: false, why: "exists" };
  }

  async replace<K extends ResourceKind>(
    kind: K,
    input: ResourceInput<K>,
    resourceVersion: string,
  ): Promise<StoreWrite<K>> {
    const rewrite = checkInput(kind, input);
    return await this.#rewrite(kind, input.name, resourceVersion, () => rewrite);
  }

  async changeSpec<K extends ResourceKind>(
    kind: K,
    name: string,
    members: SpecMembers<K>,
    resourceVersion: string,
    annotations?: AnnotationEdits,
  ): Promise<StoreWrite<K>> {
    const change = ({ parts, resource }: StoredDocument<K>) =>
      specChange(kind, resource, parts.spec, members, annotations);
    return await this.#rewrite(kind, name, resourceVersion, change);
  }

  replaceLabels<K extends ResourceKind>(
    kind: K,
    name: string,
    labels: ResourceInput<K>["labels"],
    resourceVersion: string,
  ): Promise<StoreWrite<K>> {
    const change = ({ parts, resource }: StoredDocument<K>) => labelChange(kind, resource, parts.spec, labels);
    return this.#rewrite(kind, name, resourceVersion, change);
  }

  async #rewrite<K extends ResourceKind>(
    kind: K,
    name: string,
    resourceVersion: string,
    change: (stored: StoredDocument<K>) => Rewrite<K>,
  ): Promise<StoreWrite<K>> {
    const current = await this.#read(kind, name);
    if (current === null) return { ok: false, why: "not-found" };
    const { resource, parts } = current;
    if (resource.metadata.resourceVersion !== resourceVersion) return { ok: false, why: "conflict" };
    const rewrite = change(current);
    const effect = rewriteEffect(kind, resource, rewrite);
    // Skip the write if nothing changes, so that `resourceVersion` stays the same, as it does in Kubernetes.
    if (effect === "none") return { ok: true, resource: requireReadable(resource) };
    const { document, labels } = rewrite;
    const annotations = rewrittenAnnotations(parts.metadata.annotations, resource, rewrite);
    const specChanged = effect === "spec";
    const generation = parts.metadata.generation + (specChanged ? 1 : 0);
    return await this.#update({
      ...parts,
      metadata: { ...parts.metadata, ...defined({ labels, annotations, generation }) },
      spec: specChanged ? document : parts.spec,
    }, resourceVersion);
  }

  async replaceStatus<K extends ResourceKind>(
    kind: K,
    name: string,
    status: NonNullable<ResourceOf[K]["status"]>,
    resourceVersion: string,
  ): Promise<StoreWrite<K>> {
    const decoded = KINDS[kind].status(status, "status");
    const key = resourceKey(kind, name);
    const write = this.#watched.withStatus<K>(key, resourceVersion, decoded);
    if (write !== undefined) {
      const result = await this.#bucket.update(key, write.bytes, Number(resourceVersion));
      if (result.ok) return { ok: true, resource: write.at(result.revision) };
    }
    const current = await this.#read(kind, name);
    if (current === null) return { ok: false, why: "not-found" };
    if (current.resource.metadata.resourceVersion !== resourceVersion) return { ok: false, why: "conflict" };
    return await this.#update({ ...current.parts, status: decoded }, resourceVersion);
  }

  async delete(kind: ResourceKind, name: string, resourceVersion?: string): Promise<StoreDelete> {
    const key = resourceKey(kind, name);
    const entry = await this.#bucket.get(key);
    if (entry === null) return { ok: false, why: "not-found" };
    if (resourceVersion !== undefined && String(entry.revision) !== resourceVersion) {
      return { ok: false, why: "conflict" };
    }
    // The document is deliberately not decoded first, so that a malformed one can be deleted too.
    const result = await this.#bucket.delete(key, resourceVersion === undefined ? undefined : entry.revision);
    return result.ok ? { ok: true } : { ok: false, why: "conflict" };
  }

  async *watch<K extends ResourceKind>(
    kind: K,
    signal: AbortSignal,
    progress?: WatchProgress,
  ): AsyncIterable<StoreEvent<K>> {
    const filter = kindFilter(kind);
    const watched = progress && this.#watched;
    // `watched` caches resources with their revisions. Clear it when the watch is interrupted: the bucket could have
    // been replaced meanwhile, and a new bucket uses the same revision numbers for other content.
    const forget = () => watched?.clear();
    const events = progress?.watch(this.#bucket, filter, signal, forget) ?? this.#bucket.watch(filter, signal);
    try {
      for await (const event of events) {
        if (event.kind === "restarted") forget();
        yield event.kind === "entry" ? changeOf(kind, event.entry, watched) : event;
      }
    } finally {
      forget();
    }
  }

  async #read<K extends ResourceKind>(kind: K, name: string): Promise<StoredDocument<K> | null> {
    const key = resourceKey(kind, name);
    const entry = await this.#bucket.get(key);
    if (entry === null) return null;
    try {
      return decodeDocument(kind, key, entry.value, entry.revision);
    } catch (error) {
      const resource = readablePartsOf<K>(error);
      const { metadata, spec, status } = JSON.parse(new TextDecoder().decode(entry.value));
      return { resource, parts: { kind, metadata, spec, status } };
    }
  }

  async #update<K extends ResourceKind>(parts: DocumentParts<K>, resourceVersion: string): Promise<StoreWrite<K>> {
    const key = resourceKey(parts.kind, parts.metadata.name);
    const result = await this.#bucket.update(key, encodeDocument(parts), Number(resourceVersion));
    if (!result.ok) return { ok: false, why: "conflict" };
    try {
      return { ok: true, resource: resourceOfParts(parts, result.revision) };
    } catch (error) {
      if (!isFleetError(error, "E_DECODE")) throw error;
      throw malformedError(`${key} in the resource store`, error, parts, String(result.revision));
    }
  }
}

function changeOf<K extends ResourceKind>(kind: K, entry: BusEntry, watched?: WatchedResources): StoreChange<K> {
  if (!entry.deleted) return readEntry(kind, entry, watched);
  watched?.forget(entry.key);
  return { kind: "delete", name: nameOfKey(kind, entry.key) };
}

function readEntry<K extends ResourceKind>(
  kind: K,
  entry: BusEntry,
  watched?: WatchedResources,
): Exclude<StoreChange<K>, { kind: "delete" }> {
  try {
    const resource = watched?.decode(kind, entry) ??
      decodeDocument(kind, entry.key, entry.value, entry.revision).resource;
    return { kind: "put", resource };
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return malformedChange(nameOfKey(kind, entry.key), error);
  }
}
