/**
 * Streams resource changes from the store to in-memory caches (informers) and to commands that display changes.
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { WatchProgress } from "../../lib/bus/watch_progress.ts";
import { type Source, type SourceEvent, VanishedKeys } from "../../lib/informer.ts";
import type {
  ResourceOf,
  ResourceStore,
  StoreChange,
  StoreEvent,
  UnreadableResource,
} from "../ports/resource_store.ts";

/**
 * A stored resource, with its name as `key`. If it cannot be decoded, `problem` says why, and it does not count as
 * deleted.
 */
export type StoreEntry<K extends ResourceKind> =
  & { readonly key: string; readonly deleted: false }
  & (
    | { readonly resource: ResourceOf[K]; readonly problem?: undefined }
    | { readonly resource?: undefined; readonly problem: string; readonly remains?: UnreadableResource<K> }
  );

/** Adapts the store's watch of one resource kind so that it can feed an in-memory cache (an informer). */
export function storeSource<K extends ResourceKind>(
  store: Pick<ResourceStore, "watch">,
  kind: K,
  progress?: WatchProgress,
): Source<StoreEntry<K>> {
  return {
    name: kind,
    async *open(signal) {
      for await (const event of store.watch(kind, signal, progress)) yield sourceEvent(event);
    },
  };
}

/** An event of {@link watchResources}: a change to a resource, or `current` once the watch has caught up. */
export type ResourceEvent<K extends ResourceKind> = StoreChange<K> | { readonly kind: "current" };

/**
 * Yields the changes to resources of one kind, as fast as the caller reads them. Throws on failure, without retrying.
 *
 * Use this only for display, never to decide what to remove. A resource that vanishes from the store is reported as
 * deleted, even if nobody deleted it and the store has lost data.
 */
export async function* watchResources<K extends ResourceKind>(
  store: Pick<ResourceStore, "watch">,
  kind: K,
  signal: AbortSignal,
): AsyncIterable<ResourceEvent<K>> {
  const names = new Set<string>();
  const vanished = new VanishedKeys(() => new Set(names));
  for await (const event of store.watch(kind, signal)) {
    const keyed = sourceEvent(event);
    for (const name of vanished.observe(keyed)) {
      names.delete(name);
      yield { kind: "delete", name };
    }
    if (event.kind === "delete") names.delete(event.name);
    else if (keyed.kind === "entry") names.add(keyed.entry.key);
    if (event.kind !== "restarted") yield event;
  }
}

/** Converts a store's watch event to the format that the in-memory cache (the informer) reads. */
export function sourceEvent<K extends ResourceKind>(event: StoreEvent<K>): SourceEvent<StoreEntry<K>> {
  switch (event.kind) {
    case "put":
      return { kind: "entry", entry: { key: event.resource.metadata.name, deleted: false, resource: event.resource } };
    case "malformed": {
      const { kind: _, name, ...details } = event;
      return { kind: "entry", entry: { key: name, deleted: false, ...details } };
    }
    case "delete":
      return { kind: "entry", entry: { key: event.name, deleted: true } };
    default:
      return event;
  }
}
