/**
 * One end of a reliable stream, as a state machine without I/O or a clock. NATS delivers frames in order, but loses
 * those that are under way when either end reconnects. Every frame says how much its sender has sent, so the receiver
 * sees a gap, and the sender then repeats everything from there.
 *
 * Two limits hold a sender back. The *buffer* bounds what the peer's reader has not taken, and so bounds memory. The
 * *window* bounds what has not arrived, and so bounds how long a heartbeat queues behind the stream.
 *
 * @module
 */
import {
  type Frame,
  FRAME_BODY_MAX_BYTES,
  isMessage,
  type Message,
  messageCost,
  STREAM_BUFFER_BYTES,
  STREAM_SILENCE_MS,
} from "../../../contracts/support/frames.ts";

/** The round trip at which a window stops growing, in ms. */
const TARGET_DELAY_MS = 1_000;
/** The window of a new or idle stream, in bytes. A link of 64 kbit/s carries those of 16 streams in two seconds. */
const WINDOW_MIN_BYTES = 1_024;
/** The most that a window grows in a round trip, as a factor. A throttled link often lets a first burst through. */
const GROWTH_MAX = 3;
/** The size to which data is cut while the window is small, in bytes. With its overhead, it fits the smallest window. */
const CHUNK_MIN_BYTES = 800;

const NO_BODY: Uint8Array = new Uint8Array();

interface SentMessage {
  readonly message: Message;
  readonly atMs: number;
  /** How much was under way once the message had been sent. */
  readonly flightBytes: number;
}

export class StreamMachine {
  #unsent: Message[] = [];
  #inFlight: SentMessage[] = [];
  /** How far this end's messages have come. */
  readonly #outgoing = { sent: 0, received: 0, consumed: 0, round: 1 };
  readonly #inbox: Message[] = [];
  /** How far the peer's messages have come. */
  readonly #incoming = { received: 0, consumed: 0, lossRound: 0 };
  #reportedConsumed = 0;
  #isAckDue = false;
  #windowBytes = WINDOW_MIN_BYTES;
  #measuredAtMs = -Infinity;
  #heardAtMs: number;

  constructor(nowMs: number) {
    this.#heardAtMs = nowMs;
  }

  /** Whether all messages have been sent. A writer waits for this before it writes more. */
  get isWritable(): boolean {
    return this.#unsent.length === 0;
  }

  /** Whether the peer's reader has taken all messages. */
  get isDrained(): boolean {
    return this.isWritable && this.#outgoing.consumed === this.#outgoing.sent;
  }

  /** The time since the peer's last frame. */
  silenceMs(nowMs: number): number {
    return nowMs - this.#heardAtMs;
  }

  isPeerLost(nowMs: number): boolean {
    return this.silenceMs(nowMs) >= STREAM_SILENCE_MS;
  }

  /** The size to which a writer should cut its next piece of data. */
  chunkBytes(nowMs: number): number {
    const quarter = Math.floor(this.#window(nowMs) / 4);
    return Math.min(Math.max(quarter, CHUNK_MIN_BYTES), FRAME_BODY_MAX_BYTES);
  }

  write(message: Message): void {
    this.#unsent.push(message);
  }

  /** Takes the next message that has arrived, which makes room for more. */
  read(): Message | undefined {
    const message = this.#inbox.shift();
    if (message === undefined) return undefined;
    this.#incoming.consumed += messageCost(message);
    // The peer waits for this news only after its last message, or when the buffer is nearly full.
    const isLast = message.kind === "end" || message.kind === "exit";
    if (isLast || this.#incoming.consumed - this.#reportedConsumed >= STREAM_BUFFER_BYTES / 4) this.#isAckDue = true;
    return message;
  }

  /** Takes in a frame from the peer. */
  receive(frame: Frame, nowMs: number): void {
    this.#heardAtMs = nowMs;
    this.#takeAcknowledgement(frame, nowMs);
    if (frame.lossRound === this.#outgoing.round) this.#startNextRound();
    if (frame.kind === "ping") this.#isAckDue = true;
    const incoming = this.#incoming;
    if (frame.offset > incoming.received && frame.round > incoming.lossRound) {
      incoming.lossRound = frame.round;
      this.#isAckDue = true;
    }
    // Once a gap is reported, the peer repeats the rest of that round, so a frame of it that comes late is dropped.
    if (!isMessage(frame) || frame.offset !== incoming.received || frame.round <= incoming.lossRound) return;
    const endOffset = frame.offset + messageCost(frame);
    if (endOffset - incoming.consumed > STREAM_BUFFER_BYTES) return;
    this.#inbox.push({ kind: frame.kind, body: frame.body });
    incoming.received = endOffset;
    this.#isAckDue = true;
  }

  /** Returns the frames to send now. Call it after each write, read and received frame. */
  takeFrames(nowMs: number): Frame[] {
    const frames: Frame[] = [];
    const outgoing = this.#outgoing;
    this.#windowBytes = this.#window(nowMs);
    for (const message of this.#unsent) {
      const endOffset = outgoing.sent + messageCost(message);
      const flightBytes = endOffset - outgoing.received;
      if (endOffset - outgoing.consumed > STREAM_BUFFER_BYTES) break;
      if (flightBytes > this.#windowBytes && this.#inFlight.length > 0) break;
      frames.push(this.frame(message.kind, message.body));
      this.#inFlight.push({ message, atMs: nowMs, flightBytes });
      outgoing.sent = endOffset;
    }
    this.#unsent.splice(0, frames.length);
    if (this.#isAckDue) frames.push(this.frame("ack"));
    return frames;
  }

  /** Makes a frame that tells the peer how far both directions have come. */
  frame(kind: Frame["kind"], body = NO_BODY): Frame {
    this.#isAckDue = false;
    this.#reportedConsumed = this.#incoming.consumed;
    return { kind, body, round: this.#outgoing.round, offset: this.#outgoing.sent, ...this.#incoming };
  }

  /** The current window. An idle stream starts small again, because other streams may fill the link by now. */
  #window(nowMs: number): number {
    const isIdle = this.#inFlight.length === 0 && nowMs - this.#measuredAtMs > TARGET_DELAY_MS;
    return isIdle ? WINDOW_MIN_BYTES : this.#windowBytes;
  }

  #takeAcknowledgement({ consumed, received }: Frame, nowMs: number): void {
    const outgoing = this.#outgoing;
    outgoing.consumed = Math.max(outgoing.consumed, consumed);
    while (outgoing.received < received) {
      const arrived = this.#inFlight.shift();
      if (arrived === undefined) return;
      outgoing.received += messageCost(arrived.message);
      // The window becomes what this stream's share of the link carries within the target delay. Streams that share a
      // link see the same delay, so together they keep to the target without knowing of each other.
      const growth = Math.min(TARGET_DELAY_MS / (nowMs - arrived.atMs), GROWTH_MAX);
      this.#windowBytes = WINDOW_MIN_BYTES + arrived.flightBytes * growth;
      this.#measuredAtMs = nowMs;
    }
  }

  #startNextRound(): void {
    this.#unsent = [...this.#inFlight.map(({ message }) => message), ...this.#unsent];
    this.#inFlight = [];
    this.#outgoing.sent = this.#outgoing.received;
    this.#outgoing.round++;
    this.#windowBytes = WINDOW_MIN_BYTES;
  }
}
