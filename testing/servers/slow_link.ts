/**
 * A TCP relay on loopback that limits bandwidth, adds latency and can be cut. It models neither loss nor slow start, and
 * its queue has no limit, so a sender never has to wait.
 *
 * @module
 */
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** The payload of a packet, in bytes. */
const PACKET_BYTES = 1_400;
/** A fast link delivers what it carries in this many ms at once, since a timer for each packet would be too slow. */
const BURST_MS = 5;

export interface Link {
  readonly bytesPerMs: number;
  readonly roundTripMs: number;
}

export interface SlowLink extends AsyncDisposable {
  readonly port: number;
  /** The bytes that have reached the clients. */
  readonly receivedBytes: number;
  /** The connections that it has accepted. */
  readonly connections: number;
  /** Ends every connection, and drops what is on its way. */
  cut(): void;
}

interface Packet {
  readonly dueMs: number;
  readonly deliver: () => void;
}

/** One direction of the link. All connections share its bandwidth. */
class Line {
  readonly #link: Link;
  #queue: Packet[] = [];
  #freeAtMs = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(link: Link) {
    this.#link = link;
  }

  /** @param notBeforeMs When the sender may begin, by the monotonic clock */
  send(sizeBytes: number, notBeforeMs: number, deliver: () => void): void {
    this.#freeAtMs = Math.max(this.#freeAtMs, notBeforeMs, performance.now()) + sizeBytes / this.#link.bytesPerMs;
    this.#queue.push({ dueMs: this.#freeAtMs + this.#link.roundTripMs / 2, deliver });
    if (this.#timer === undefined) this.#deliverDue();
  }

  clear(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#queue = [];
    this.#freeAtMs = 0;
  }

  #deliverDue(): void {
    this.#timer = undefined;
    while ((this.#queue[0]?.dueMs ?? Infinity) <= performance.now()) this.#queue.shift()?.deliver();
    const [next] = this.#queue;
    if (next !== undefined) {
      this.#timer = setTimeout(() => this.#deliverDue(), Math.max(1, next.dueMs - performance.now()));
    }
  }
}

export async function startSlowLink(targetPort: number, link: Link): Promise<SlowLink> {
  const [up, down] = [new Line(link), new Line(link)];
  const packetBytes = Math.max(PACKET_BYTES, Math.round(link.bytesPerMs * BURST_MS));
  const sockets = new Set<Socket>();
  const counts = { receivedBytes: 0, connections: 0 };
  const forward = (from: Socket, to: Socket, line: Line, openAtMs: number) => {
    sockets.add(from);
    from.setNoDelay().on("error", () => {}).on("data", (bytes: Uint8Array) => {
      for (let at = 0; at < bytes.length; at += packetBytes) {
        const packet = bytes.subarray(at, at + packetBytes);
        line.send(packet.length, openAtMs, () => {
          if (!to.writable) return;
          if (line === down) counts.receivedBytes += packet.length;
          to.write(packet);
        });
      }
    }).on("close", () => {
      if (sockets.delete(from)) line.send(0, openAtMs, () => to.end());
    });
  };
  const server = createServer((client) => {
    counts.connections++;
    const target = connect(targetPort, "127.0.0.1");
    // The TCP handshake takes a round trip.
    forward(client, target, up, performance.now() + link.roundTripMs);
    forward(target, client, down, performance.now() + link.roundTripMs);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const cut = async () => {
    const open = [...sockets];
    sockets.clear();
    for (const line of [up, down]) line.clear();
    await Promise.all(open.map((socket) => new Promise((resolve) => socket.destroy().on("close", resolve))));
  };
  return Object.assign(counts, {
    port: (server.address() as AddressInfo).port,
    cut: () => void cut(),
    async [Symbol.asyncDispose]() {
      const closed = new Promise((resolve) => server.close(resolve));
      await cut();
      await closed;
    },
  });
}
