import type { Source } from "../informer.ts";
import type { BusEntry, KvBucket } from "./port.ts";

/**
 * Creates an informer's source that watches the keys of a bucket that match `filter`.
 *
 * @param name Names the watch in the log
 * @param bind Opens the bucket. It is called before each watch, so the bucket need not exist yet
 */
export function bucketSource(name: string, bind: () => KvBucket | Promise<KvBucket>, filter: string): Source<BusEntry> {
  return { name, open: async (signal, onLoss) => (await bind()).watch(filter, signal, onLoss) };
}
