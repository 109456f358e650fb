/**
 * Reads and writes many resources without waiting for each reply in turn.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { getOrSalvage, type MaybeReadable } from "../../fleet/stores/unreadable.ts";
import { note, withProgress } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";

/** Maximum number of requests in flight to NATS. With this many, a latency of 50 ms does not slow a batch down. */
const NATS_IN_FLIGHT_MAX = 128;
/**
 * Maximum number of requests in flight to Kubernetes. An API server lets a person have about 50 requests in flight. It
 * queues further ones, or answers 429.
 */
const KUBERNETES_IN_FLIGHT_MAX = 48;
/**
 * Sets a batch's concurrency: the number of items is divided by this number and rounded up, within the limits on
 * requests in flight. So a batch of up to this many items runs one item at a time.
 */
const ROUNDS = 20;
/** If at least this many resources are wanted, list their whole kind once instead of reading each by name. */
const LIST_FROM_NAMES = 200;

interface Batch<Item, Result> {
  /** The activity to show in the progress line, such as `applying`. */
  readonly what: string;
  readonly items: readonly Item[];
  /** True if the batch only reads. Ctrl-C then does not wait for the requests in flight. */
  readonly onlyReads?: boolean | undefined;
  /** Whether an item must wait until all earlier items have succeeded. */
  readonly waits?: (item: Item, previous: Item) => boolean;
  readonly run: (item: Item) => Promise<Result>;
  /** Called for each item that succeeded, in the order of the items. The callback is allowed to print. */
  readonly done?: (item: Item, result: Result) => Promise<unknown> | void;
}

/**
 * Calls `run` for each item of a batch, several at a time, and shows progress. After a failure or an interrupt, it
 * starts no more items, and lets the running ones finish.
 *
 * @throws the reason of the interrupt, or the error of the first item that failed
 */
export function runBatch<Item, Result>(
  { done, items, onlyReads, run, waits, what }: Batch<Item, Result>,
  { deferInterrupt, fleet: { store }, signal, terminal }: CommandContext,
): Promise<void> {
  const widthMax = store.id.kind === "embedded" ? NATS_IN_FLIGHT_MAX : KUBERNETES_IN_FLIGHT_MAX;
  const width = Math.min(widthMax, Math.ceil(items.length / ROUNDS));
  const interrupt = onlyReads ? undefined : signal;
  return withProgress(terminal, what, async (report, aside) => {
    using _ = onlyReads ? undefined : deferInterrupt?.();
    const inFlight: { readonly item: Item; readonly result: Promise<Result> }[] = [];
    const errors: unknown[] = [];
    let hasFailed = false;
    let finished = 0;
    const finishAllBut = async (count: number) => {
      for (const { item, result } of inFlight.splice(0, inFlight.length - count)) {
        try {
          const value = await result;
          report(`${++finished} of ${items.length}`);
          if (done !== undefined) await aside(() => done(item, value));
        } catch (error) {
          hasFailed = true;
          errors.push(error);
        }
      }
    };
    for (const item of items) {
      const previous = inFlight.at(-1);
      await finishAllBut(previous && waits?.(item, previous.item) ? 0 : width - 1);
      if (hasFailed || interrupt?.aborted) break;
      const result = run(item);
      result.catch(() => hasFailed = true);
      inFlight.push({ item, result });
    }
    await finishAllBut(0);
    interrupt?.throwIfAborted();
    if (hasFailed) throw errors[0];
  });
}

/**
 * Reports how far a repeatable command got before an error or interrupt, and tells the user to run it again.
 *
 * @param progress Such as `3 of 5 documents were applied`
 */
export function noteUnfinished(progress: string, { signal, terminal }: CommandContext, goal = "continue") {
  const end = signal?.aborted ? "interrupt" : "error";
  return note(terminal, `${progress} before the ${end}; run the same command again to ${goal}`);
}

/**
 * Reads the named resources into a map. A resource that does not exist maps to null. A resource that exists but cannot
 * be decoded, even in part, is left out of the map.
 */
export async function readNamed<K extends ResourceKind>(
  kind: K,
  names: readonly string[],
  context: CommandContext,
): Promise<ReadonlyMap<string, MaybeReadable<K> | null>> {
  const { fleet: { store }, terminal } = context;
  const what = "reading the fleet";
  if (names.length >= LIST_FROM_NAMES) {
    try {
      return await withProgress(terminal, what, () => listNamed(store, kind, names));
    } catch (error) {
      // If listing is forbidden, fall back to reading each resource by name. The user's role might still allow that.
      if (!isFleetError(error, "E_STORE_AUTH")) throw error;
    }
  }
  const found = new Map<string, MaybeReadable<K> | null>();
  const read = async (name: string) => {
    try {
      found.set(name, await getOrSalvage(store, kind, name));
    } catch (error) {
      if (!isFleetError(error, "E_STORE_MALFORMED")) throw error;
    }
  };
  await runBatch({ what, items: names, onlyReads: true, run: read }, context);
  return found;
}

async function listNamed<K extends ResourceKind>(store: ResourceStore, kind: K, names: readonly string[]) {
  const found = new Map<string, MaybeReadable<K> | null>(names.map((name) => [name, null]));
  const listed = await store.list(kind, ({ name, remains }) => {
    if (remains === undefined) found.delete(name);
    else if (found.has(name)) found.set(name, remains);
  });
  for (const resource of listed) if (found.has(resource.metadata.name)) found.set(resource.metadata.name, resource);
  return found;
}
