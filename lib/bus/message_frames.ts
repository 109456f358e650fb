/**
 * Cuts whole messages out of what a server sends. The package's parser runs each byte of a control line through its
 * state machine, which takes half the time of a large snapshot. It still gets whatever is split, rare or malformed.
 *
 * @module
 */

/** A `MSG` or `HMSG`, in the package's terms. All its bytes are views of the input. */
interface MessageFrame {
  readonly subject: Uint8Array;
  readonly reply?: Uint8Array;
  readonly sid: number;
  /** Bytes of `data` that are headers; -1 for a `MSG`. */
  readonly hdr: number;
  readonly size: number;
  readonly data: Uint8Array;
  /** The offset of the next frame. */
  readonly end: number;
}

const [SPACE, CR, LF, ZERO, H, M, S, G] = [0x20, 0x0d, 0x0a, 0x30, 0x48, 0x4d, 0x53, 0x47];

/**
 * Reads `MSG subject sid [reply] size` or `HMSG subject sid [reply] hdr size`, and the data.
 *
 * @returns null for anything else, or if the message is incomplete
 */
export function messageAt(bytes: Uint8Array, start: number): MessageFrame | null {
  const hasHeaders = bytes[start] === H;
  const verb = hasHeaders ? start + 1 : start;
  if (bytes[verb] !== M || bytes[verb + 1] !== S || bytes[verb + 2] !== G || bytes[verb + 3] !== SPACE) return null;
  const subjectEnd = fieldEnd(bytes, verb + 4);
  const sidEnd = fieldEnd(bytes, subjectEnd + 1);
  if (bytes[subjectEnd] !== SPACE || bytes[sidEnd] !== SPACE) return null;
  // The next field is the reply, possibly empty, unless the line ends too soon for that.
  const nextEnd = fieldEnd(bytes, sidEnd + 1);
  const hasReply = bytes[nextEnd] === SPACE && (!hasHeaders || bytes[fieldEnd(bytes, nextEnd + 1)] === SPACE);
  const replyEnd = hasReply ? nextEnd : sidEnd;
  const hdrEnd = hasHeaders ? fieldEnd(bytes, replyEnd + 1) : replyEnd;
  const lineEnd = fieldEnd(bytes, hdrEnd + 1);
  const sid = digits(bytes, subjectEnd + 1, sidEnd);
  const hdr = hasHeaders ? digits(bytes, replyEnd + 1, hdrEnd) : -1;
  const size = digits(bytes, hdrEnd + 1, lineEnd);
  const dataEnd = lineEnd + 2 + size;
  if (!(sid >= 0 && hdr <= size && bytes[hdrEnd] === SPACE && endsLine(bytes, lineEnd) && endsLine(bytes, dataEnd))) {
    return null;
  }
  const subject = bytes.subarray(verb + 4, subjectEnd);
  const data = bytes.subarray(lineEnd + 2, dataEnd);
  const end = dataEnd + 2;
  if (replyEnd <= sidEnd + 1) return { subject, sid, hdr, size, data, end };
  return { subject, reply: bytes.subarray(sidEnd + 1, replyEnd), sid, hdr, size, data, end };
}

function fieldEnd(bytes: Uint8Array, at: number): number {
  while ((bytes[at] ?? 0) > SPACE) at++;
  return at;
}

function endsLine(bytes: Uint8Array, at: number): boolean {
  return bytes[at] === CR && bytes[at + 1] === LF;
}

/** A decimal number; NaN for anything else. */
function digits(bytes: Uint8Array, start: number, end: number): number {
  let value = start < end ? 0 : NaN;
  for (let at = start; at < end; at++) {
    const digit = (bytes[at] ?? 0) - ZERO;
    value = digit >= 0 && digit <= 9 ? 10 * value + digit : NaN;
  }
  return value;
}
