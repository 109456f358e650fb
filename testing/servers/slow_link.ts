/**
 * A TCP relay on loopback that limits bandwidth, adds latency, and can be cut or fall silent. It models neither loss nor
 * slow start, and takes all that a sender writes, so a sender never has to wait.
 *
 * @module
 */
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

/** The payload of a packet, in bytes. */
const PACKET_BYTES = 1_400;
/** A fast link delivers what it carries in this many ms at once, since a timer for each packet would be too slow. */
const BURST_MS = 5;

export interface Link {
  readonly bytesPerMs: number;
  readonly roundTripMs: number;
  /** How much one connection may have on its way, like TCP's window. Default any amount, behind which the others queue. */
  readonly windowBytes?: number;
}

/** The way to one server. */
export interface Relay {
  readonly port: number;
  /** The bytes that have reached the clients. */
  readonly receivedBytes: number;
  /** The connections that it has accepted. */
  readonly connections: number;
  /**
   * The round trips in sequence: requests that are on their way together count once. It is an upper bound, because what a
   * client sends after an answer need not depend on it.
   */
  readonly roundTrips: number;
}

export interface SlowLink extends Relay, AsyncDisposable {
  /** Puts another server behind the same link. */
  relay(targetPort: number): Promise<Relay>;
  /** Ends every connection, and drops what is on its way. */
  cut(): void;
  /** Like {@link cut}, but the clients get a reset. */
  reset(): void;
  /**
   * Loses everything until the result is disposed, and tells nobody. The connections stay dead, as behind a NAT that has
   * forgotten them: a client that sends again gets a reset, and one that only listens hears nothing.
   */
  fallSilent(): Disposable;
  /** Delays what the clients send until the result is disposed. Nothing is lost. */
  pauseUplink(): Disposable;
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
  #isPaused = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(link: Link) {
    this.#link = link;
  }

  /** @param notBeforeMs When the sender may begin, by the monotonic clock */
  send(sizeBytes: number, notBeforeMs: number, deliver: () => void): void {
    this.#freeAtMs = Math.max(this.#freeAtMs, notBeforeMs, performance.now()) + sizeBytes / this.#link.bytesPerMs;
    this.#queue.push({ dueMs: this.#freeAtMs + this.#link.roundTripMs / 2, deliver });
    this.#awaitNext();
  }

  clear(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#queue = [];
    this.#freeAtMs = 0;
  }

  pause(): Disposable {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#isPaused = true;
    return {
      [Symbol.dispose]: () => {
        this.#isPaused = false;
        this.#awaitNext();
      },
    };
  }

  #deliverDue(): void {
    while ((this.#queue[0]?.dueMs ?? Infinity) <= performance.now()) this.#queue.shift()?.deliver();
    this.#timer = undefined;
    this.#awaitNext();
  }

  #awaitNext(): void {
    const [next] = this.#queue;
    if (next === undefined || this.#timer !== undefined || this.#isPaused) return;
    this.#timer = setTimeout(() => this.#deliverDue(), Math.max(1, next.dueMs - performance.now()));
  }
}

/** One direction of one connection. */
class Flow {
  readonly #line: Line;
  readonly #link: Link;
  readonly #openAtMs: number;
  readonly #waiting: { readonly sizeBytes: number; readonly deliver: () => void }[] = [];
  #onItsWayBytes = 0;

  constructor(line: Line, link: Link) {
    this.#line = line;
    this.#link = link;
    // The TCP handshake takes a round trip.
    this.#openAtMs = performance.now() + link.roundTripMs;
  }

  send(sizeBytes: number, deliver: () => void): void {
    this.#waiting.push({ sizeBytes, deliver });
    this.#fillWindow();
  }

  #fillWindow(): void {
    while (this.#onItsWayBytes < (this.#link.windowBytes ?? Infinity)) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#onItsWayBytes += next.sizeBytes;
      this.#line.send(next.sizeBytes, this.#openAtMs, () => {
        this.#onItsWayBytes -= next.sizeBytes;
        next.deliver();
        this.#fillWindow();
      });
    }
  }
}

export async function startSlowLink(targetPort: number, link: Link): Promise<SlowLink> {
  const [up, down] = [new Line(link), new Line(link)];
  const packetBytes = Math.max(PACKET_BYTES, Math.round(link.bytesPerMs * BURST_MS));
  const servers: Server[] = [];
  const sockets = new Set<Socket>();
  /** Those that an outage has cut off. */
  const dead = new WeakSet<Socket>();
  let isSilent = false;
  /** @param onSent Is called for each packet, and returns what to call when that arrives */
  const forward = (from: Socket, to: Socket, line: Line, onSent: (sizeBytes: number) => () => void) => {
    const flow = new Flow(line, link);
    sockets.add(from);
    if (isSilent) dead.add(from);
    from.setNoDelay().on("error", () => {}).on("data", (bytes: Uint8Array) => {
      if (dead.has(from)) {
        if (line === up && !isSilent) from.resetAndDestroy();
        return;
      }
      for (let at = 0; at < bytes.length; at += packetBytes) {
        const packet = bytes.subarray(at, at + packetBytes);
        const onDelivered = onSent(packet.length);
        flow.send(packet.length, () => {
          if (!to.writable) return;
          onDelivered();
          to.write(packet);
        });
      }
    }).on("close", () => {
      if (sockets.delete(from) && !dead.has(from)) flow.send(0, () => to.end());
    });
  };
  const relay = async (port: number) => {
    const counts = { receivedBytes: 0, connections: 0, roundTrips: 0 };
    let tripAtServer = 0;
    const server = createServer((client) => {
      counts.connections++;
      const target = connect(port, "127.0.0.1");
      forward(client, target, up, () => {
        const trip = counts.roundTrips + 1;
        return () => tripAtServer = Math.max(tripAtServer, trip);
      });
      forward(target, client, down, (sizeBytes) => {
        const trip = tripAtServer;
        return () => {
          counts.receivedBytes += sizeBytes;
          counts.roundTrips = Math.max(counts.roundTrips, trip);
        };
      });
    });
    servers.push(server);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return Object.assign(counts, { port: (server.address() as AddressInfo).port });
  };
  const endAll = async (end: (socket: Socket) => Socket) => {
    const open = [...sockets];
    sockets.clear();
    for (const line of [up, down]) line.clear();
    await Promise.all(open.map((socket) => new Promise((resolve) => end(socket).on("close", resolve))));
  };
  const cut = () => endAll((socket) => socket.destroy());
  return Object.assign(await relay(targetPort), {
    relay,
    cut: () => void cut(),
    reset: () => void endAll((socket) => socket.connecting ? socket.destroy() : socket.resetAndDestroy()),
    pauseUplink: () => up.pause(),
    fallSilent() {
      isSilent = true;
      for (const socket of sockets) dead.add(socket);
      for (const line of [up, down]) line.clear();
      return { [Symbol.dispose]: () => void (isSilent = false) };
    },
    async [Symbol.asyncDispose]() {
      const closed = servers.map((server) => new Promise((resolve) => server.close(resolve)));
      await cut();
      await Promise.all(closed);
    },
  });
}
