/**
 * Adapts a store's watch to its two kinds of reader: informers, and commands that show changes.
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

/** A resource under its name, or why the stored document is malformed. A malformed resource still exists. */
export type StoreEntry<K extends ResourceKind> =
  & { readonly key: string; readonly deleted: false }
  & (
    | { readonly resource: ResourceOf[K]; readonly problem?: undefined }
    | { readonly resource?: undefined; readonly problem: string; readonly remains?: UnreadableResource<K> }
  );

/** The resources of one kind, as an informer's source. */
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

/** What {@link watchResources} yields. */
export type ResourceEvent<K extends ResourceKind> = StoreChange<K> | { readonly kind: "current" };

/**
 * Watches a kind for display. Unlike an informer it goes at its reader's pace and throws instead of retrying. Resources
 * that vanish are yielded as deleted, so never use it to decide what to remove.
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

/** A store's event in the informer's terms. */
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
