/**
 * A byte stream over WebSocket (RFC 6455), and the HTTP requests that lead to one.
 *
 * The runtime's own WebSocket cannot close a link that has gone silent, and does not tell which hop failed.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createHash, randomBytes } from "node:crypto";
import { unescape } from "node:querystring";
import { writeAll } from "../../byte_io.ts";

/** What the transport needs of a connection. Closing it ends a pending read or write. */
export type ByteStream = Pick<Deno.Conn, "close" | "read" | "write">;

/** Maximum size of a response's status line and headers, in bytes: proxies add cookies and policies. */
const HEAD_MAX_BYTES = 32 * 1_024;
/** The largest payload that a frame's 16-bit length can express. Longer writes take several frames. */
const PAYLOAD_MAX_BYTES = 0xffff;
const CONTROL_PAYLOAD_MAX_BYTES = 125;
const ACCEPT_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

const OPCODE = { binary: 2, close: 8, ping: 9, pong: 10 };
const FINAL = 0x80;
const RESERVED = 0x70;
const MASKED = 0x80;
/** The values of a frame's length byte which mean that a length of 16 or 64 bits follows. */
const [LENGTH_16, LENGTH_64] = [126, 127];

/** An HTTP response that refuses a proxy tunnel or a WebSocket upgrade. */
export class HttpRefusal extends Error {
  readonly status: number;

  constructor(status: number) {
    super(`HTTP ${status}`);
    this.status = status;
  }
}

/**
 * Asks a proxy to connect `conn` to `hostAndPort`.
 *
 * @param proxy Its login, if any, is sent by Basic authentication. A proxy that demands NTLM or Kerberos needs a relay
 * @throws {HttpRefusal} or any error of the connection
 */
export async function openTunnel(conn: ByteStream, proxy: URL, hostAndPort: string): Promise<void> {
  const login = Buffer.from(`${unescape(proxy.username)}:${unescape(proxy.password)}`).toString("base64");
  const { status } = await exchange(conn, [
    `CONNECT ${hostAndPort} HTTP/1.1`,
    `Host: ${hostAndPort}`,
    ...proxy.username === "" ? [] : [`Proxy-Authorization: Basic ${login}`],
  ]);
  if (status < 200 || status > 299) throw new HttpRefusal(status);
}

/**
 * Upgrades a connection to WebSocket.
 *
 * @throws {HttpRefusal} or any error of the connection
 */
export async function openWebSocket(conn: ByteStream, url: URL): Promise<ByteStream> {
  const key = randomBytes(16).toString("base64");
  const { head, status } = await exchange(conn, [
    `GET ${url.pathname} HTTP/1.1`,
    `Host: ${url.host}`,
    "Connection: Upgrade",
    "Upgrade: websocket",
    "Sec-WebSocket-Version: 13",
    `Sec-WebSocket-Key: ${key}`,
  ]);
  if (status !== 101) throw new HttpRefusal(status);
  const accept = /^sec-websocket-accept:\s*(\S+)/im.exec(head)?.[1];
  if (accept !== createHash("sha1").update(key + ACCEPT_GUID).digest("base64")) {
    throw new Error("the answer has a wrong Sec-WebSocket-Accept");
  }
  return new WebSocketStream(conn);
}

/**
 * Sends an HTTP request, and reads the head of the response. It reads byte by byte, because what follows the head
 * belongs to the next protocol.
 */
async function exchange(conn: ByteStream, request: readonly string[]): Promise<{ head: string; status: number }> {
  await writeAll(conn, Buffer.from([...request, "User-Agent: harmony-fleet", "\r\n"].join("\r\n")));
  const byte = Buffer.alloc(1);
  let head = "";
  while (!head.endsWith("\n\r\n")) {
    if (head.length === HEAD_MAX_BYTES) throw new Error(`the answer's headers are over ${HEAD_MAX_BYTES} bytes`);
    if (await conn.read(byte) === null) throw new Error("the connection was closed without an answer");
    head += byte.toString("latin1");
    if (!"HTTP/1.".startsWith(head.slice(0, 7))) throw new Error("the answer is not HTTP");
  }
  return { head, status: Number(head.split(" ", 2)[1]?.slice(0, 3)) };
}

/**
 * The payloads of a WebSocket as one stream of bytes. NATS ignores the boundaries of messages, so payloads pass through
 * as they arrive and no frame is buffered.
 */
class WebSocketStream implements ByteStream {
  readonly #conn: ByteStream;
  /** What is left of the current frame's payload. */
  #leftBytes = 0;
  /**
   * The queue of writes, which keeps a pong out of the middle of another frame. Unlike a `Mutex`, it fails every write
   * after one that has failed, because that one may have left half a frame on the wire.
   */
  #sending = Promise.resolve();

  constructor(conn: ByteStream) {
    this.#conn = conn;
  }

  async read(buffer: Uint8Array): Promise<number | null> {
    while (this.#leftBytes === 0) {
      const frame = await this.#readHeader();
      if (frame === null || frame.opcode === OPCODE.close) return null;
      if (frame.opcode <= OPCODE.binary) this.#leftBytes = frame.length;
      else await this.#answerControl(frame.opcode, frame.length);
    }
    const count = await this.#conn.read(buffer.subarray(0, this.#leftBytes));
    this.#leftBytes -= count ?? 0;
    return count;
  }

  async write(bytes: Uint8Array): Promise<number> {
    const payload = bytes.subarray(0, PAYLOAD_MAX_BYTES);
    await this.#send(OPCODE.binary, payload);
    return payload.length;
  }

  /** Closes the connection without the closing handshake, which would never finish on a silent link. */
  close(): void {
    this.#conn.close();
  }

  async #readHeader(): Promise<{ opcode: number; length: number } | null> {
    const header = await this.#readExactly(2);
    if (header === null) return null;
    const [first = 0, length = 0] = header;
    if ((first & RESERVED) !== 0 || (length & MASKED) !== 0) throw invalidFrame();
    const opcode = first & 0x0f;
    if (length < LENGTH_16) return { opcode, length };
    const longer = await this.#readExactly(length === LENGTH_64 ? 8 : 2);
    return longer && { opcode, length: longer.reduce((sum, byte) => sum * 256 + byte, 0) };
  }

  async #answerControl(opcode: number, length: number): Promise<void> {
    if ((opcode !== OPCODE.ping && opcode !== OPCODE.pong) || length > CONTROL_PAYLOAD_MAX_BYTES) throw invalidFrame();
    const payload = await this.#readExactly(length);
    if (payload !== null && opcode === OPCODE.ping) await this.#send(OPCODE.pong, payload);
  }

  /** Reads exactly `length` bytes. Returns null if the stream ends first. */
  async #readExactly(length: number): Promise<Uint8Array | null> {
    const bytes = new Uint8Array(length);
    for (let filled = 0; filled < length;) {
      const count = await this.#conn.read(bytes.subarray(filled));
      if (count === null) return null;
      filled += count;
    }
    return bytes;
  }

  #send(opcode: number, payload: Uint8Array): Promise<void> {
    const { length } = payload;
    const size = length < LENGTH_16 ? [MASKED | length] : [MASKED | LENGTH_16, length >> 8, length & 0xff];
    const mask = randomBytes(4);
    const masked = payload.map((byte, index) => byte ^ (mask[index % 4] ?? 0));
    const frame = Buffer.concat([Uint8Array.of(FINAL | opcode, ...size), mask, masked]);
    return this.#sending = this.#sending.then(() => writeAll(this.#conn, frame));
  }
}

function invalidFrame(): Error {
  return new Error("the server sent an invalid WebSocket frame");
}
