import type { ResourceKind } from "../../contracts/resource.ts";
import type { Source, SourceEvent } from "../../lib/informer.ts";
import type { ResourceOf, ResourceStore, StoreEvent } from "./port.ts";

/** A resource under its name, or why the stored document is malformed. A malformed resource still exists. */
export type StoreEntry<K extends ResourceKind> =
  & { readonly key: string; readonly deleted: false }
  & (
    | { readonly resource: ResourceOf[K]; readonly problem?: undefined }
    | { readonly resource?: undefined; readonly problem: string }
  );

/** The resources of one kind, as an informer's source. */
export function storeSource<K extends ResourceKind>(
  store: Pick<ResourceStore, "watch">,
  kind: K,
): Source<StoreEntry<K>> {
  return {
    name: kind,
    async *open(signal) {
      for await (const event of store.watch(kind, signal)) yield sourceEvent(event);
    },
  };
}

function sourceEvent<K extends ResourceKind>(event: StoreEvent<K>): SourceEvent<StoreEntry<K>> {
  switch (event.kind) {
    case "put":
      return { kind: "entry", entry: { key: event.resource.metadata.name, deleted: false, resource: event.resource } };
    case "malformed":
      return { kind: "entry", entry: { key: event.name, deleted: false, problem: event.problem } };
    case "delete":
      return { kind: "entry", entry: { key: event.name, deleted: true, ...(event.vanished && { vanished: true }) } };
    default:
      return event;
  }
}
