/**
 * Reads an ephemeral push consumer through a plain subscription: the newest value of every key under a filter, then
 * changes, in revision order. Snapshots and watches are built on it.
 *
 * Any loss that the client or server can detect ends the reader with an error, and nothing is delivered after a gap or
 * after `close()`. The package's ordered consumer resumes by sequence instead, so it misses the values of a recreated
 * bucket.
 *
 * @module
 */
import type { Msg, Subscription } from "@nats-io/nats-core";
import type { BucketName } from "../../../contracts/buckets.ts";
import { type FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import { busError } from "../bus_error.ts";
import { newConsumerName } from "./consumer_name.ts";
import { CatchUpDetector, deliveryStart, parseDelivery } from "./delivery.ts";
import { retryAcrossFailover } from "../messaging/failover.ts";
import { createInbox } from "../nats_core.ts";
import { OPERATION_HEADER, readNewest } from "./newest.ts";
import type { BusEntry } from "../port.ts";

/** Time after which the server drops a consumer that nobody listens to, in ms. */
export const CONSUMER_IDLE_MS = 5_000;
/**
 * Time after which the server drops a device's unused consumer, in ms. It is short because devices may not delete their
 * consumers. A stream that allows 1,000 consumers can then serve up to 1,000 listings a second.
 */
const DEVICE_CONSUMER_IDLE_MS = 1_000;

const NANOS_PER_MS = 1_000_000;

/**
 * The device connections whose consumers use flow control. A connection is added when it loses a listing, which may
 * have been too large to be sent at once. Other devices avoid flow control because it is costly: to remove such a
 * consumer, the server scans the API requests of the last minutes, which takes quadratic time when a whole fleet
 * starts.
 */
const needFlowControl = new WeakSet<BusCore>();

/** The callbacks of a reader. None of them may throw. */
interface PushHandlers {
  readonly onEntry: (entry: BusEntry) => void;
  /** Every key that existed when the reader opened has been delivered. Called at most once. */
  readonly onCaughtUp: () => void;
  /**
   * Called when the server pauses for flow control. Call `answer` once all earlier entries are consumed, to make it
   * send more.
   */
  readonly onFlowControl: (answer: () => void) => void;
  /** The reader failed. Called at most once, never after `close()`. */
  readonly onLoss: (error: FleetError) => void;
}

/** The keys that a snapshot or a watch reads. */
export interface KeyRange {
  readonly bucket: BucketName;
  readonly filter: string;
  /** Whether the server sends each entry with an empty value. */
  readonly omitsValues: boolean;
  /** Skips the entries that the server received before this time, unless the reader starts at a revision. */
  readonly sinceMs?: number;
}

interface PushSource extends KeyRange {
  /** The first revision to read. Default: the newest value of every key. */
  readonly from?: number;
  /** Interval of the server's idle heartbeats; at least 100 ms. */
  readonly heartbeatMs: number;
  /** The reader fails after this many intervals without a message. */
  readonly silentIntervalsMax: number;
}

export class PushReader {
  readonly #core: BusCore;
  readonly #source: PushSource;
  readonly #handlers: PushHandlers;
  readonly #consumer: string;
  readonly #inbox: string;
  readonly #keyStart: number;
  #subscription: Subscription | undefined;
  #heartbeatTimer: ReturnType<typeof setInterval> | undefined;
  readonly #unlisten: () => void;
  readonly #caughtUp: CatchUpDetector;
  #deliveryStart = -1;
  #consumerSequence = 0;
  #sawMessage = false;
  #silentIntervals = 0;
  #created = false;
  #isListing = true;
  #done = false;

  /**
   * Creates the consumer and starts reading. Entries may arrive before this returns. On failure, nothing is left open.
   */
  static open(core: BusCore, source: PushSource, handlers: PushHandlers): Promise<PushReader> {
    const { bounds, deviceId } = core.options;
    // Retry for a while, because a cluster goes on placing consumers on a dead server for some time. Devices skip these
    // quick retries, because a fleet has so many devices.
    const windowMs = deviceId === undefined ? Math.max(bounds.leaderWaitMs, bounds.requestTimeoutMs) : 0;
    return retryAcrossFailover(core, windowMs, async (timeoutMs) => {
      const reader = new PushReader(core, source, handlers);
      try {
        await reader.#create(timeoutMs);
        return reader;
      } catch (error) {
        reader.close();
        throw error;
      }
    });
  }

  private constructor(core: BusCore, source: PushSource, handlers: PushHandlers) {
    this.#core = core;
    this.#source = source;
    this.#handlers = handlers;
    const { consumerNamePrefix, deliveryPrefix } = core.options;
    this.#consumer = newConsumerName(consumerNamePrefix);
    this.#inbox = createInbox(deliveryPrefix);
    this.#keyStart = keySubject(source.bucket, "").length;
    const newestRevision = async () => {
      const newest = await readNewest(core, source.bucket, source.filter);
      // An entry from before the start will never arrive.
      return newest === null || newest.receivedAtMs <= (source.sinceMs ?? -1) ? 0 : newest.revision;
    };
    this.#caughtUp = new CatchUpDetector(newestRevision, () => {
      this.#isListing = false;
      handlers.onCaughtUp();
    });
    // Messages sent while disconnected are lost, and the server soon drops the consumer.
    this.#unlisten = core.onStatus((status) => {
      if (status.kind === "disconnected") this.#reportLoss("the connection was lost");
    });
    core.closing.addEventListener("abort", this.#onClosing);
  }

  readonly #onClosing = () => {
    this.#end(busError("E_BUS_CLOSED", `Cannot read ${this.#source.bucket}: the connection is closed`));
  };

  async #create(timeoutMs: number): Promise<void> {
    const { bucket, filter, from = 0, heartbeatMs, omitsValues, sinceMs } = this.#source;
    const stream = streamName(bucket);
    const subject = keySubject(bucket, filter);
    const what = `read ${bucket}/${filter}`;
    this.#core.requireConnected(what);
    const apiPrefix = await this.#core.apiPrefix();
    if (this.#done) throw busError("E_BUS_UNREACHABLE", `Cannot ${what}: the connection was lost`);
    this.#subscription = this.#core.connection.subscribe(this.#inbox, {
      callback: (error, message) => this.#onMessage(error, message),
    });
    const idleMs = this.#core.options.deviceId === undefined ? CONSUMER_IDLE_MS : DEVICE_CONSUMER_IDLE_MS;
    // A bucket keeps one value per key, so reading all of it needs no filter. That saves the server a fifth of its work.
    const isWhole = filter === ">";
    const config = {
      name: this.#consumer,
      deliver_subject: this.#inbox,
      ...(from > 0
        ? { deliver_policy: "by_start_sequence", opt_start_seq: from }
        : sinceMs !== undefined
        ? { deliver_policy: "by_start_time", opt_start_time: new Date(sinceMs).toISOString() }
        : { deliver_policy: isWhole ? "all" : "last_per_subject" }),
      ...!isWhole && { filter_subject: subject },
      ...omitsValues && { headers_only: true },
      ack_policy: "none",
      max_deliver: 1,
      mem_storage: true,
      // With more replicas, each consumer would cost the cluster a Raft group.
      num_replicas: 1,
      flow_control: this.#core.options.deviceId === undefined || needFlowControl.has(this.#core),
      idle_heartbeat: heartbeatMs * NANOS_PER_MS,
      inactive_threshold: idleMs * NANOS_PER_MS,
    };
    const answer = await this.#core.apiCall(
      `${apiPrefix}.CONSUMER.CREATE.${stream}.${this.#consumer}${isWhole ? "" : `.${subject}`}`,
      { stream_name: stream, config, action: "create" },
      what,
      timeoutMs,
    ).catch((error) => {
      // Ignore the timeout if a message has arrived, which proves that the consumer exists. A retry would create a
      // second consumer, and deliver the same entries again.
      if (isFleetError(error, "E_BUS_TIMEOUT") && this.#sawMessage) return null;
      throw error;
    });
    this.#created = true;
    if (this.#done) throw busError("E_BUS_UNREACHABLE", `Cannot ${what}: the connection was lost`);
    // With nothing to deliver, no message will trigger the check whether the reader has caught up, so trigger it here.
    if (answer?.num_pending === 0 && this.#consumerSequence === 0) this.#caughtUp.onIdle();
    this.#sawMessage = true;
    this.#heartbeatTimer = setInterval(() => void this.#checkSilence(), heartbeatMs);
  }

  #onMessage(error: Error | null, message: Msg): void {
    if (this.#done) return;
    if (error !== null) return this.#reportLoss("the server denied the subscription", error);
    this.#sawMessage = true;
    if (message.subject === this.#inbox) return this.#onStatusMessage(message);
    const reply = message.reply ?? "";
    if (this.#deliveryStart < 0) this.#deliveryStart = deliveryStart(reply, this.#consumer);
    const delivery = parseDelivery(reply, this.#deliveryStart);
    if (delivery === null) return this.#reportLoss("the server sent a message without a position");
    if (delivery.consumerSequence !== this.#consumerSequence + 1) return this.#reportLoss("a message was lost");
    this.#consumerSequence++;
    // Check the length first: skipping header decoding accounts for much of this reader's speed.
    const deleted = message.data.length === 0 && (message.headers?.has(OPERATION_HEADER) ?? false);
    this.#handlers.onEntry({
      key: message.subject.slice(this.#keyStart),
      value: message.data,
      revision: delivery.streamSequence,
      receivedAtMs: delivery.storedAtMs,
      deleted,
    });
    this.#caughtUp.onEntry(delivery.streamSequence, delivery.pending);
  }

  /** Handles a heartbeat, a flow control request, or the end of the consumer. */
  #onStatusMessage(message: Msg): void {
    const { headers } = message;
    if (headers === undefined || headers.code !== 100) {
      return this.#reportLoss(`the server ended the consumer: ${headers?.description ?? "no status"}`);
    }
    const { reply } = message;
    if (reply !== undefined && reply !== "") {
      return this.#handlers.onFlowControl(() => this.#answer(reply));
    }
    const last = headers.get("Nats-Last-Consumer");
    if (last !== "" && Number(last) !== this.#consumerSequence) return this.#reportLoss("a message was lost");
    const stalled = headers.get("Nats-Consumer-Stalled");
    if (stalled !== "") this.#handlers.onFlowControl(() => this.#answer(stalled));
    else this.#caughtUp.onIdle();
  }

  #answer(subject: string): void {
    if (!this.#done && this.#core.connected) this.#core.connection.publish(subject);
  }

  async #checkSilence(): Promise<void> {
    const { heartbeatMs, silentIntervalsMax } = this.#source;
    this.#silentIntervals = this.#sawMessage ? 0 : this.#silentIntervals + 1;
    this.#sawMessage = false;
    if (this.#silentIntervals !== silentIntervalsMax) return;
    await this.#core.untilBacklogArrived(heartbeatMs);
    const isStillSilent = !this.#sawMessage && this.#silentIntervals >= silentIntervalsMax;
    if (isStillSilent && !this.#done) this.#reportLoss("the server stopped sending heartbeats");
  }

  #reportLoss(why: string, cause?: unknown): void {
    if (this.#isListing) needFlowControl.add(this.#core);
    const { bucket, filter } = this.#source;
    this.#end(busError("E_BUS_UNREACHABLE", `Cannot keep reading ${bucket}/${filter}: ${why}`, cause));
  }

  #end(error: FleetError): void {
    if (this.#done) return;
    this.close();
    this.#handlers.onLoss(error);
  }

  close(): void {
    if (this.#done) return;
    this.#done = true;
    this.#caughtUp.stop();
    clearInterval(this.#heartbeatTimer);
    this.#unlisten();
    this.#core.closing.removeEventListener("abort", this.#onClosing);
    this.#subscription?.unsubscribe();
    // Delete the consumer if possible. A failure is harmless, because the server drops an idle consumer anyway. Devices
    // may not delete consumers at all.
    if (!this.#created || this.#core.options.deviceId !== undefined || !this.#core.connected) return;
    const subject = `${API_PREFIX}.CONSUMER.DELETE.${streamName(this.#source.bucket)}.${this.#consumer}`;
    this.#core.apiCall(subject, null, "delete a consumer").catch(() => {});
  }
}
