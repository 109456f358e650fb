/**
 * Keeps a cache in step with a watched source, like client-go's Reflector: it lists, watches, retries, and reports only
 * puts, deletions and "current". The cache belongs to the caller; between listings the informer stores nothing per key.
 *
 * `bucketSource` (`lib/bus/bucket_source.ts`) and `storeSource` (`fleet/stores/store_source.ts`) are its sources.
 *
 * @module
 */
import { errorText, isFleetError } from "../contracts/core/errors.ts";
import { Backoff, EventLoopSlice, onAbort } from "./async.ts";
import type { BackoffOptions, Clock } from "./deadline.ts";
import type { LogFields, Logger } from "./log.ts";

/** The value of a key, or the marker of its deletion. */
export interface Entry {
  readonly key: string;
  readonly deleted: boolean;
}

/**
 * An event of a watch. A watch yields every existing entry, then `current`, and then each change. After `restarted`,
 * that sequence begins again.
 */
export type SourceEvent<E extends Entry> =
  | { readonly kind: "entry"; readonly entry: E | { readonly key: string; readonly deleted: true } }
  | { readonly kind: "restarted" }
  | { readonly kind: "current" };

/** Something that can be listed and watched. */
export interface Source<E extends Entry> {
  /** The source's name in the log. */
  readonly name: string;
  /** Watches until the signal aborts. Calls `onLoss` when it loses contact and will restart by itself. */
  open(signal: AbortSignal, onLoss: () => void): AsyncIterable<SourceEvent<E>> | Promise<AsyncIterable<SourceEvent<E>>>;
}

/**
 * How a key has disappeared. `deleted`: the source reported the deletion. `vanished`: the key is merely missing from a
 * new listing. A lost store looks the same, so never destroy anything because a key vanished.
 */
export type Deletion = "deleted" | "vanished";

/** A `Set` of keys, or something more compact for a large cache. */
export interface KeySet extends Iterable<string> {
  delete(key: string): unknown;
}

/**
 * The callbacks through which an informer updates a cache. A handler that throws fails the watch, which is then
 * retried.
 */
export interface Handlers<E extends Entry> {
  /**
   * Returns a copy of the cache's keys, including those that the program has added after its own writes. It is called
   * as each listing starts, and the keys that the listing omits are reported as vanished. Without this callback, no key
   * is reported as vanished.
   */
  readonly cachedKeys?: () => KeySet;
  /**
   * Called for each value. Each listing repeats unchanged entries, possibly with lower revisions if the source was
   * recreated.
   */
  readonly onPut: (entry: E) => void;
  /** Called for each deleted or vanished key, even one that is not in the cache. */
  readonly onDelete?: (key: string, how: Deletion) => void;
  /**
   * Called when a listing of all keys is complete, after the cached keys that it omits have been reported as vanished.
   */
  readonly onCurrent?: () => void;
}

/** The options of an informer. All informers of a program usually share them. */
export interface InformerOptions {
  readonly retry: BackoffOptions;
  /** Yields to the event loop after this long, in ms; for large sources. Default never. */
  readonly sliceMs?: number | undefined;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Follows one source for one cache. */
export class Informer<E extends Entry = Entry> {
  readonly #source: Source<E>;
  readonly #handlers: Handlers<E>;
  readonly #options: InformerOptions;
  readonly #backoff: Backoff;
  readonly #synced = Promise.withResolvers<void>();
  #watching: AbortController | undefined;
  #hasSynced = false;
  #isCurrent = false;

  constructor(source: Source<E>, handlers: Handlers<E>, options: InformerOptions) {
    this.#source = source;
    this.#handlers = handlers;
    this.#options = options;
    this.#backoff = new Backoff(options.clock, options.retry);
  }

  /** Whether the first listing has completed. Stays true. */
  get hasSynced(): boolean {
    return this.#hasSynced;
  }

  /** Resolves when the first listing has completed, or when {@link run} ends without one. */
  get synced(): Promise<void> {
    return this.#synced.promise;
  }

  /** Whether the cache is up to date: false from a loss of the source until the next listing completes. */
  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  /**
   * Ends the current watch, so that all entries are listed again after a pause. Call it if the cache had to skip
   * entries.
   */
  relist(): void {
    this.#watching?.abort();
  }

  /** Runs until the signal aborts, reopening a watch that ends or fails. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const watching = this.#watching = new AbortController();
      using _ = onAbort(signal, () => watching.abort());
      try {
        await this.#listAndWatch(watching.signal);
        if (!watching.signal.aborted) this.#log("warn", "watch ended, restarting it");
      } catch (error) {
        const code = isFleetError(error) ? error.code : undefined;
        if (!watching.signal.aborted) this.#log("warn", "cannot watch", { code, error: errorText(error) });
      }
      this.#isCurrent = false;
      await this.#backoff.pause(signal);
    }
    this.#synced.resolve();
  }

  async #listAndWatch(signal: AbortSignal): Promise<void> {
    const { cachedKeys, onCurrent, onDelete, onPut } = this.#handlers;
    const slice = new EventLoopSlice(this.#options.sliceMs ?? Infinity, this.#options.clock);
    const events = await this.#source.open(signal, () => this.#isCurrent = false);
    const vanished = new VanishedKeys(cachedKeys);
    for await (const event of events) {
      this.#backoff.reset();
      for (const key of vanished.observe(event)) onDelete?.(key, "vanished");
      if (event.kind === "entry") {
        const { entry } = event;
        if (entry.deleted) onDelete?.(entry.key, "deleted");
        else onPut(entry);
      } else if (event.kind === "restarted") {
        this.#isCurrent = false;
      } else {
        this.#isCurrent = this.#hasSynced = true;
        this.#log("debug", "watching");
        onCurrent?.();
        this.#synced.resolve();
      }
      if (slice.isOver) await slice.renew();
      if (signal.aborted) return;
    }
  }

  #log(level: "debug" | "warn", message: string, fields: LogFields = {}): void {
    const { name } = this.#source;
    this.#options.log.state(`watch ${name}`, message, { watch: name, ...fields }, level);
  }
}

/** An informer of any entry type, as seen by the code that starts it. */
export type RunnableInformer = Pick<Informer, "isCurrent" | "run" | "synced">;

const NONE: readonly string[] = [];

/** Finds the cached keys that a listing omits. One instance serves one watch. */
export class VanishedKeys {
  readonly #cachedKeys: (() => KeySet) | undefined;
  #unlisted: KeySet | undefined;
  #isFirst = true;

  constructor(cachedKeys: (() => KeySet) | undefined) {
    this.#cachedKeys = cachedKeys;
  }

  /**
   * Tracks one event, and must be called before the cache applies that event. Returns the vanished keys at the
   * `current` that ends a listing, and otherwise none.
   */
  observe(event: SourceEvent<Entry>): Iterable<string> {
    // The cached keys are copied only at the first event: opening can take as long as an outage, and the cache may grow
    // meanwhile.
    if (this.#isFirst || event.kind === "restarted") this.#unlisted = this.#cachedKeys?.();
    this.#isFirst = false;
    if (event.kind === "entry") this.#unlisted?.delete(event.entry.key);
    if (event.kind !== "current") return NONE;
    const vanished = this.#unlisted ?? NONE;
    this.#unlisted = undefined;
    return vanished;
  }
}
