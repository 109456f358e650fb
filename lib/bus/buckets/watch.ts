/**
 * Follows the newest values under a filter across reconnects, server restarts and recreated buckets.
 *
 * @module
 */
import { errorText } from "../../../contracts/core/errors.ts";
import { Backoff, onAbort } from "../../async.ts";
import { systemClock } from "../../deadline.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import type { WatchEvent } from "../port.ts";
import { type KeyRange, PushReader } from "./push_reader.ts";

/**
 * The interval between the server's heartbeats on an idle watch in a cluster, in ms, for the operator and `fleetctl`.
 * Heartbeats reveal a consumer that has died with another server while the connection stayed up. With a shorter
 * interval, a busy server's pause would make the operator list the whole fleet again.
 */
export const CLUSTER_WATCH_HEARTBEAT_MS = 5_000;
/** Heartbeats that may be missed before a watch restarts. */
export const WATCH_HEARTBEATS_MISSED_MAX = 2;

type Item = WatchEvent | { readonly kind: "flow-control"; readonly answer: () => void } | { readonly kind: "loss" };

/**
 * Implements `KvBucket.watch`. After any loss it replays every newest value: resuming by revision would be wrong for a
 * recreated bucket, whose revisions start over.
 *
 * @param onLoss Called for each loss, once everything before it has been yielded
 */
export async function* watchKeys(
  core: BusCore,
  keys: KeyRange,
  signal: AbortSignal,
  onLoss?: () => void,
): AsyncGenerator<WatchEvent, void, undefined> {
  const ended = AbortSignal.any([signal, core.closing]);
  // The server's flow control bounds the length of this queue.
  const queue = new AbortableQueue<Item>(ended);
  for (let isFirst = true;; isFirst = false) {
    const reader = await openWithRetry(core, keys, queue, ended);
    if (reader === null) return;
    try {
      if (!isFirst) yield { kind: "restarted" };
      for (let item = await queue.take(); item?.kind !== "loss"; item = await queue.take()) {
        if (item === null) return;
        if (item.kind === "flow-control") item.answer();
        else yield item;
      }
      onLoss?.();
    } finally {
      reader.close();
      queue.clear();
    }
  }
}

/** Opens a reader that fills the queue, retrying with backoff. Returns null if the watch ends first. */
async function openWithRetry(
  core: BusCore,
  keys: KeyRange,
  queue: AbortableQueue<Item>,
  ended: AbortSignal,
): Promise<PushReader | null> {
  const backoff = new Backoff(systemClock, core.options.backoff);
  while (!ended.aborted) {
    try {
      await untilConnected(core, ended);
      return await PushReader.open(core, {
        ...keys,
        heartbeatMs: heartbeatMs(core),
        silentIntervalsMax: WATCH_HEARTBEATS_MISSED_MAX,
      }, {
        onEntry: (entry) => queue.push({ kind: "entry", entry }),
        onCaughtUp: () => queue.push({ kind: "current" }),
        onFlowControl: (answer) => queue.push({ kind: "flow-control", answer }),
        onLoss: () => queue.push({ kind: "loss" }),
      });
    } catch (error) {
      queue.clear();
      if (ended.aborted) break;
      core.emit({ kind: "error", message: errorText(error) });
      await backoff.pause(ended);
    }
  }
  return null;
}

function heartbeatMs({ clustered, options: { bounds, deviceId } }: BusCore): number {
  // Devices keep the long heartbeat interval even in a cluster, because their traffic is multiplied by the size of the
  // fleet.
  if (!clustered || deviceId !== undefined) return bounds.watchHeartbeatMs;
  return Math.min(bounds.watchHeartbeatMs, CLUSTER_WATCH_HEARTBEAT_MS);
}

export async function untilConnected(core: BusCore, ended: AbortSignal): Promise<void> {
  if (core.connected) return;
  const waiting = Promise.withResolvers<void>();
  const unlisten = core.onStatus((status) => {
    if (status.kind === "connected") waiting.resolve();
  });
  using _ = onAbort(ended, () => waiting.resolve());
  await waiting.promise;
  unlisten();
}

/** An unbounded queue with a single consumer. It keeps no item that has been taken. */
export class AbortableQueue<T> {
  #incoming: T[] = [];
  /**
   * The items that are older than all incoming ones, in reverse order: `pop()` takes constant time, unlike `shift()`.
   */
  #outgoing: T[] = [];
  #wake: (() => void) | undefined;
  readonly #ended: AbortSignal;

  constructor(ended: AbortSignal) {
    this.#ended = ended;
  }

  push(item: T): void {
    this.#incoming.push(item);
    this.#wake?.();
  }

  clear(): void {
    this.#incoming = [];
    this.#outgoing = [];
  }

  /** Waits for the next item. Returns null once the signal has aborted, even if items remain. */
  async take(): Promise<T | null> {
    while (!this.#ended.aborted) {
      if (this.#outgoing.length === 0) [this.#outgoing, this.#incoming] = [this.#incoming.reverse(), this.#outgoing];
      const item = this.#outgoing.pop();
      if (item !== undefined) return item;
      await this.#untilPushed();
    }
    return null;
  }

  async #untilPushed(): Promise<void> {
    const pushed = Promise.withResolvers<void>();
    this.#wake = () => pushed.resolve();
    using _ = onAbort(this.#ended, this.#wake);
    await pushed.promise;
    this.#wake = undefined;
  }
}
