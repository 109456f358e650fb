import type { Source } from "../informer.ts";
import type { BusEntry, KvBucket } from "./port.ts";

/**
 * The keys of a bucket that match a filter, as an informer's source.
 *
 * @param name Names the watch in the log
 * @param bind Called before each watch, so the bucket need not exist yet
 */
export function bucketSource(name: string, bind: () => KvBucket | Promise<KvBucket>, filter: string): Source<BusEntry> {
  return { name, open: async (signal, onLoss) => (await bind()).watch(filter, signal, onLoss) };
}
