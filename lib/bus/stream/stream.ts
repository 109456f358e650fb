/**
 * Runs a {@link StreamMachine} on a channel of the bus.
 *
 * @module
 */
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { decodeBody, encodeBody, type StreamEnding, streamEnding } from "../../../contracts/support/documents.ts";
import {
  decodeFrame,
  encodeFrame,
  type Frame,
  type Message,
  STREAM_SILENCE_MS,
  STREAM_TICK_MS,
} from "../../../contracts/support/frames.ts";
import { pause } from "../../async.ts";
import type { Channel, ChannelListener } from "../port.ts";
import type { Clock } from "../../deadline.ts";
import { StreamMachine } from "./stream_machine.ts";

/** Why a stream has ended. The stream's methods throw it from then on. */
export class StreamEnded extends FleetError {
  readonly reason: StreamEnding["reason"];
  readonly underWay: StreamEnding["underWay"];

  constructor(reason: StreamEnding["reason"], message: string, { underWay }: EndingDetails = {}) {
    super(bounded(message), { code: "E_STREAM_ENDED", failureClass: "environment" });
    this.reason = reason;
    this.underWay = underWay;
  }
}

type EndingDetails = Pick<StreamEnding, "underWay">;

export class Stream implements Disposable {
  readonly #machine: StreamMachine;
  readonly #channel: Channel;
  readonly #clock: Clock;
  readonly #ending = new AbortController();
  #changed = Promise.withResolvers<void>();

  /** Opens a channel, and sends a first frame at once. */
  constructor(openChannel: (listener: ChannelListener) => Channel, clock: Clock) {
    this.#clock = clock;
    this.#machine = new StreamMachine(clock.monotonicMs());
    this.#channel = openChannel({
      onMessage: (bytes) => this.#receive(bytes),
      onReconnected: () => this.#send(this.#machine.frame("ping")),
    });
    void this.#tick();
  }

  /** Aborts with a {@link StreamEnded} when either end closes the stream, or the peer is lost. */
  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  /** The time since the peer's last frame. A peer that is connected sends one every {@link STREAM_TICK_MS}. */
  get silenceMs(): number {
    return this.#machine.silenceMs(this.#clock.monotonicMs());
  }

  /** Waits for the peer's next message. */
  async read(): Promise<Message> {
    while (true) {
      this.ended.throwIfAborted();
      const message = this.#machine.read();
      this.#flush();
      if (message !== undefined) return message;
      await this.#changed.promise;
    }
  }

  /** Sends bytes, and waits while the link or the peer's reader is behind. The caller may then reuse its buffer. */
  async write(kind: "data" | "stderr", bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      this.ended.throwIfAborted();
      const body = new Uint8Array(bytes.subarray(at, at + this.#machine.chunkBytes(this.#clock.monotonicMs())));
      at += body.length;
      this.#machine.write({ kind, body });
      this.#flush();
      await this.#until(() => this.#machine.isWritable);
    }
  }

  /** Queues a message with a JSON document, or without a body. */
  post(kind: "open" | "resize" | "report" | "end" | "exit", document?: unknown): void {
    this.#machine.write({ kind, body: document === undefined ? new Uint8Array() : encodeBody(document) });
    this.#flush();
  }

  /** Sends this end's last message, and waits until the peer has read it. */
  async finish(kind: "end" | "exit", document?: unknown): Promise<void> {
    this.post(kind, document);
    await this.#until(() => this.#machine.isDrained);
  }

  /** Ends the stream at once, and tells the peer why. Unread messages are lost. Only the first call has an effect. */
  close(reason: StreamEnding["reason"], message: string, details: EndingDetails = {}): void {
    const ending = new StreamEnded(reason, message, details);
    this.#send(this.#machine.frame("close", encodeBody({ reason, message: ending.message, ...details })));
    this.#end(ending);
  }

  [Symbol.dispose](): void {
    this.close("Closed", "the stream was closed");
  }

  #receive(bytes: Uint8Array): void {
    const frame = decodeFrame(bytes);
    if (frame === null) return;
    this.#machine.receive(frame, this.#clock.monotonicMs());
    if (frame.kind === "close") return this.#end(endingOf(frame));
    this.#flush();
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  async #tick(): Promise<void> {
    while (!this.ended.aborted) {
      if (this.#machine.isPeerLost(this.#clock.monotonicMs())) {
        return this.close("Interrupted", `the connection was lost for ${STREAM_SILENCE_MS / 1_000} s`);
      }
      this.#send(this.#machine.frame("ack"));
      await pause(this.#clock, STREAM_TICK_MS, this.ended);
    }
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      this.ended.throwIfAborted();
      await this.#changed.promise;
    }
  }

  #flush(): void {
    for (const frame of this.#machine.takeFrames(this.#clock.monotonicMs())) this.#send(frame);
  }

  #send(frame: Frame): void {
    if (!this.ended.aborted) this.#channel.send(encodeFrame(frame));
  }

  #end(ending: StreamEnded): void {
    this.#channel[Symbol.dispose]();
    this.#ending.abort(ending);
    this.#changed.resolve();
  }
}

/** Makes the only frame of a stream that is refused before it opens. */
export function refusalFrame(refusal: StreamEnding): Uint8Array {
  return encodeFrame(new StreamMachine(0).frame("close", encodeBody(refusal)));
}

/** Reads the reason in a `close` frame. */
export function endingOf({ body }: Frame): StreamEnded {
  try {
    const { message, reason, ...details } = decodeBody(streamEnding, body);
    return new StreamEnded(reason, message, details);
  } catch (error) {
    return new StreamEnded("Failed", errorText(error));
  }
}
