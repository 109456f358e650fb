/**
 * A device's watch of its own keys, which at rest costs the server one plain subscription. It starts as an ordinary
 * watch, but drops the consumer after the listing and follows the bucket's notices instead. A notice is a message
 * without a value that announces a write.
 *
 * @module
 */
import type { Msg } from "@nats-io/nats-core";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { keySubject, noticeSubject } from "../../../contracts/subjects.ts";
import { Backoff, onAbort, pause } from "../../async.ts";
import { backoffMs, doubledMs, systemClock } from "../../deadline.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import { checkKey, matchesFilter } from "../key.ts";
import { LastingSubscription } from "../messaging/lasting_subscription.ts";
import { NoticeFollower, type ReadKeys } from "./notice_follower.ts";
import type { BusEntry, WatchEvent } from "../port.ts";
import type { KeyRange } from "./push_reader.ts";
import { untilConnected, watchKeys } from "./watch.ts";

/**
 * The longest times between a device's periodic rereads of a bucket, in watch heartbeat intervals. If the notice of a
 * change is lost, the next reread finds the change. The time is 5 minutes after a change, and then doubles up to an
 * hour, or 6 hours on a metered link.
 */
const REREAD_HEARTBEATS = { first: 10, atRest: 120, metered: 720 };

interface DeviceWatchSource extends KeyRange {
  readonly read: ReadKeys;
}

/** Implements `KvBucket.watch` for a device's own keys, whose writes the bucket can announce (see `hasNotices`). */
export class DeviceWatch {
  readonly #core: BusCore;
  readonly #source: DeviceWatchSource;
  readonly #follower: NoticeFollower;
  /**
   * Controls the current read of all keys (the listing) and the watch for changes after it. Aborting it starts a new
   * listing.
   */
  #round = new AbortController();
  #isDenied = false;
  /** Whether the latest listing by a consumer was complete, so that the follower can repeat it. */
  #hasListed = false;

  constructor(core: BusCore, source: DeviceWatchSource) {
    this.#core = core;
    this.#source = source;
    this.#follower = new NoticeFollower({
      ...source,
      hasGeneration: source.bucket === BUCKETS.desiredState,
      rereadMs: (quietRereads) => this.#rereadMs(quietRereads),
      clock: systemClock,
    });
  }

  async *events(signal: AbortSignal, onLoss?: () => void): AsyncGenerator<WatchEvent, void, undefined> {
    const core = this.#core;
    const ended = AbortSignal.any([signal, core.closing]);
    if (ended.aborted) return;
    // Subscribe to the notices of writes before listing the keys, so that no write in between is missed.
    using _notices = new LastingSubscription(core, {
      subject: noticeSubject(this.#source.bucket, this.#source.filter),
      onMessage: (message) => this.#onNotice(message),
      onDenied: () => this.#onDenied(),
    });
    const unlisten = core.onStatus(({ kind }) => {
      if (kind === "disconnected") this.#round.abort();
    });
    using _ = onAbort(ended, () => this.#round.abort());
    try {
      let hasYielded = false;
      while (!ended.aborted) {
        this.#round = new AbortController();
        let isRestart = hasYielded;
        for await (const event of this.#listAndFollow(this.#round)) {
          if (isRestart) yield { kind: "restarted" };
          if (ended.aborted) return;
          isRestart = false;
          hasYielded = true;
          yield event;
        }
        if (ended.aborted) return;
        onLoss?.();
        // Pause before listing again, so that replicas that disagree cannot cause listings in a tight loop.
        await pause(systemClock, backoffMs(0, core.options.backoff), ended);
      }
    } finally {
      unlisten();
    }
  }

  async *#listAndFollow(round: AbortController): AsyncGenerator<WatchEvent, void, undefined> {
    await untilConnected(this.#core, round.signal);
    const entries = await this.#repeatListing(round.signal);
    if (round.signal.aborted) return;
    if (entries === null) {
      yield* this.#consume(round);
    } else {
      for (const entry of entries) yield { kind: "entry", entry };
      yield { kind: "current" };
    }
    // The listing may be out of date if it came from a cluster. A server without JetStream of its own counts too,
    // because it may pass requests on to a cluster.
    const mayLag = this.#core.clustered || this.#core.serverInfo?.jetstream !== true;
    for await (const entry of this.#follower.followChanges(round.signal, mayLag)) yield { kind: "entry", entry };
  }

  /**
   * Returns the last list of the device's keys from memory if they are unchanged. Returns null if a consumer must list
   * them.
   */
  async #repeatListing(signal: AbortSignal): Promise<BusEntry[] | null> {
    const { backoff, bounds } = this.#core.options;
    const retries = new Backoff(systemClock, { ...backoff, minMs: bounds.requestTimeoutMs });
    while (this.#hasListed && !this.#isDenied && !signal.aborted) {
      try {
        return await this.#follower.repeatListing();
      } catch (error) {
        // After any error but a timeout, the caller lists with a consumer instead, which retries and reports a lasting
        // failure.
        if (!isFleetError(error) || error.code !== "E_BUS_TIMEOUT") break;
        // Retry the read after a timeout. An overloaded server would never recover if a whole fleet asked it for
        // consumers instead.
        this.#core.emit({ kind: "error", message: error.message });
        await retries.pause(signal);
      }
    }
    return null;
  }

  /** Lists the keys with a consumer. If the login may not receive notices, watches on until `round` aborts. */
  async *#consume(round: AbortController): AsyncGenerator<WatchEvent, void, undefined> {
    const consuming = new AbortController();
    using _ = onAbort(round.signal, () => consuming.abort());
    const events = watchKeys(this.#core, this.#source, consuming.signal, () => round.abort());
    // Frees the consumer even if the caller is not waiting for an event.
    using _release = onAbort(consuming.signal, () => void events.return());
    this.#hasListed = false;
    this.#follower.beginListing();
    try {
      for await (const event of events) {
        if (event.kind === "entry") this.#follower.addToListing(event.entry);
        if (event.kind === "current" && !this.#isDenied) {
          this.#hasListed = true;
          consuming.abort();
        }
        yield event;
      }
    } finally {
      consuming.abort();
    }
  }

  /**
   * Returns the time until the next periodic read of the keys. It has jitter, so that devices that connected together
   * do not read together.
   */
  #rereadMs(quietRereads: number): number {
    const { backoff, bounds, isMetered } = this.#core.options;
    const { atRest, first, metered } = REREAD_HEARTBEATS;
    const minMs = first * bounds.watchHeartbeatMs;
    const maxMs = (isMetered ? metered : atRest) * bounds.watchHeartbeatMs;
    return doubledMs(quietRereads, { minMs, maxMs }) * (1 - backoff.random() / 2);
  }

  #onNotice(message: Msg): void {
    const { bucket, filter } = this.#source;
    try {
      const key = message.headers?.last("Nats-Subject").slice(keySubject(bucket, "").length) ?? "";
      const revision = Number(message.headers?.last("Nats-Sequence"));
      const receivedAtMs = Date.parse(message.headers?.last("Nats-Time-Stamp") ?? "");
      checkKey(key);
      if (!matchesFilter(filter, key) || !Number.isSafeInteger(revision)) return;
      this.#follower.onNotice(key, { revision, receivedAtMs });
    } catch {
      // The message is ignored: a real notice has neither malformed headers nor an invalid key.
    }
  }

  #onDenied(): void {
    this.#isDenied = true;
    this.#round.abort();
  }
}
