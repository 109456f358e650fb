/**
 * The frames of a support stream, which carries one command, one forwarded TCP connection or one transfer of volumes.
 * Each frame is one NATS message.
 *
 * Offsets in a stream count the {@link messageCost} of all earlier messages in the same direction.
 *
 * @module
 */

/** Maximum size of a frame's body, in bytes. */
export const FRAME_BODY_MAX_BYTES = 32 * 1_024;
/** How far a sender may be ahead of its peer's reader, in bytes. A link of 10 Mbit/s and 100 ms holds half as much. */
export const STREAM_BUFFER_BYTES = 256 * 1_024;
/** How often each end sends a frame although it has nothing new, in ms. */
export const STREAM_TICK_MS = 5_000;
/** How long a stream lasts without a frame from its peer, in ms. */
export const STREAM_SILENCE_MS = 120_000;

/** About what the header, the subjects and TLS add to a message on the link, in bytes. */
const OVERHEAD_BYTES = 200;
const HEADER_BYTES = 33;

const CONTROL_KINDS = ["ack", "ping", "close"] as const;
const MESSAGE_KINDS = ["open", "data", "stderr", "resize", "end", "exit", "report"] as const;
/** A frame's first byte is its kind's index in this list, so new kinds go at the end. */
const KINDS = [...CONTROL_KINDS, ...MESSAGE_KINDS];

/** What a stream delivers exactly once, and in order. */
export interface Message {
  readonly kind: (typeof MESSAGE_KINDS)[number];
  readonly body: Uint8Array;
}

export interface Frame {
  readonly kind: (typeof KINDS)[number];
  /** Starts at 1, and rises whenever the sender goes back to repeat lost messages. */
  readonly round: number;
  /** The peer's latest round from which a message was missing, or 0. */
  readonly lossRound: number;
  /** The offset of this frame's message, or else of the sender's next message. */
  readonly offset: number;
  /** The offset up to which the peer's messages have arrived. */
  readonly received: number;
  /** The offset up to which the reader has taken the peer's messages. */
  readonly consumed: number;
  readonly body: Uint8Array;
}

export function isMessage(frame: Frame): frame is Frame & Message {
  return MESSAGE_KINDS.some((kind) => kind === frame.kind);
}

/** What a message counts against buffers and windows, in bytes. The overhead bounds the number of tiny messages. */
export function messageCost({ body }: Pick<Message, "body">): number {
  return body.length + OVERHEAD_BYTES;
}

export function encodeFrame(frame: Frame): Uint8Array {
  const bytes = new Uint8Array(HEADER_BYTES + frame.body.length);
  const header = new DataView(bytes.buffer);
  header.setUint8(0, KINDS.indexOf(frame.kind));
  header.setUint32(1, frame.round);
  header.setUint32(5, frame.lossRound);
  header.setBigUint64(9, BigInt(frame.offset));
  header.setBigUint64(17, BigInt(frame.received));
  header.setBigUint64(25, BigInt(frame.consumed));
  bytes.set(frame.body, HEADER_BYTES);
  return bytes;
}

/** Decodes a frame. Returns null if the bytes are not a frame. */
export function decodeFrame(bytes: Uint8Array): Frame | null {
  if (bytes.length < HEADER_BYTES || bytes.length > HEADER_BYTES + FRAME_BODY_MAX_BYTES) return null;
  const header = new DataView(bytes.buffer, bytes.byteOffset);
  const kind = KINDS[header.getUint8(0)];
  if (kind === undefined) return null;
  return {
    kind,
    round: header.getUint32(1),
    lossRound: header.getUint32(5),
    offset: Number(header.getBigUint64(9)),
    received: Number(header.getBigUint64(17)),
    consumed: Number(header.getBigUint64(25)),
    // The body is copied, because a view would keep the connection's whole read buffer alive.
    body: new Uint8Array(bytes.subarray(HEADER_BYTES)),
  };
}
