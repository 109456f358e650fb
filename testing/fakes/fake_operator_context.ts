/**
 * An operator context for driving one controller by hand: events are delivered synchronously, and queues only record.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { EMBEDDED_STORE, type ResourceStore, type StoreEvent } from "../../fleet/ports/resource_store.ts";
import { sourceEvent } from "../../fleet/stores/store_source.ts";
import type { WatchEvent } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { type Entry, type Handlers, type SourceEvent, VanishedKeys } from "../../lib/informer.ts";
import { silentLogger } from "../../lib/log.ts";
import { FleetCache } from "../../operator/cache/fleet_cache.ts";
import { deviceSpecGroups } from "../../operator/cache/group_source.ts";
import type { OperatorContext } from "../../operator/controller/context.ts";
import type { WatchedTime } from "../../operator/runtime/broker_time.ts";
import { Interner, MalformedLog } from "../../operator/runtime/documents.ts";
import type { Reconcile } from "../../operator/runtime/work_queue.ts";

/** A broker's clock that never steps, and a watch that never breaks. */
export function steadyTime(nowMs: () => number, watchedSinceMs: number): WatchedTime {
  return { nowMs, watchedSinceMs, confirm: () => Promise.resolve(true), onStep: () => {} };
}

/** Dependencies that are not supplied fail when they are used. */
export class FakeOperatorContext {
  readonly context: OperatorContext;
  readonly #sinks = new Map<string, (event: SourceEvent<Entry>) => void>();
  readonly #reconcilers = new Map<string, Reconcile>();
  #enqueued: string[] = [];

  constructor(overrides: Partial<OperatorContext> = {}) {
    const { clock = systemClock } = overrides;
    this.context = {
      store: { id: EMBEDDED_STORE } as ResourceStore,
      bucket: (name) => Promise.reject(new Error(`no bucket ${name} in this test`)),
      fleet: new FleetCache(),
      groups: deviceSpecGroups,
      time: steadyTime(() => clock.nowMs(), 0),
      interner: new Interner(),
      malformed: new MalformedLog(silentLogger),
      statusWriteIntervalMs: 1_000,
      foreignWriteSettleMs: 1_000,
      clock,
      log: silentLogger,
      inform: ({ name }, handlers) => this.#sinks.set(name, sink(handlers as Handlers<Entry>)),
      queue: (what, reconcile) => {
        this.#reconcilers.set(what, reconcile);
        return {
          add: (key) => this.#enqueued.push(`${what} ${key}`),
          addAfter: (key) => this.#enqueued.push(`${what} ${key} later`),
        };
      },
      ...overrides,
    };
  }

  bucketEvent(bucket: BucketName, event: WatchEvent): void {
    registered(this.#sinks, bucket)(event);
  }

  storeEvent<K extends ResourceKind>(kind: K, event: StoreEvent<K>): void {
    registered(this.#sinks, kind)(sourceEvent(event));
  }

  reconcile(queue: string, key: string): Promise<number | null> {
    return registered(this.#reconcilers, queue)(key);
  }

  /** What was enqueued since the last call, as `<queue> <key>` or `<queue> <key> later`. */
  enqueued(): string[] {
    return this.#enqueued.splice(0);
  }
}

function registered<T>(byName: ReadonlyMap<string, T>, name: string): T {
  const found = byName.get(name);
  if (found === undefined) throw new Error(`no controller has registered ${name}`);
  return found;
}

function sink({ cachedKeys, onDelete, onPut }: Handlers<Entry>): (event: SourceEvent<Entry>) => void {
  const vanished = new VanishedKeys(cachedKeys);
  return (event) => {
    for (const key of vanished.observe(event)) onDelete?.(key, "vanished");
    if (event.kind !== "entry") return;
    if (event.entry.deleted) onDelete?.(event.entry.key, "deleted");
    else onPut(event.entry);
  };
}
