/**
 * A TCP proxy on loopback that limits bandwidth and adds latency. It models neither loss nor slow start.
 *
 * @module
 */
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

export interface Link {
  readonly bytesPerMs: number;
  readonly roundTripMs: number;
}

export async function startSlowLink(
  targetPort: number,
  { bytesPerMs, roundTripMs }: Link,
): Promise<{ readonly port: number } & Disposable> {
  // All connections share the bandwidth of each direction.
  const [up, down] = [{ freeAtMs: 0 }, { freeAtMs: 0 }];
  const forward = (from: Socket, to: Socket, line: { freeAtMs: number }, openAtMs: number) => {
    let delivered: Promise<unknown> = Promise.resolve();
    from.on("data", (bytes) => {
      line.freeAtMs = Math.max(line.freeAtMs, openAtMs, performance.now()) + bytes.length / bytesPerMs;
      const arrival = sleep(Math.max(0, line.freeAtMs + roundTripMs / 2 - performance.now()));
      delivered = Promise.all([delivered, arrival]).then(() => to.write(bytes));
    });
    from.on("close", () => delivered.then(() => to.end())).on("error", () => to.destroy()).setNoDelay();
  };
  const server = createServer((client) => {
    const target = connect(targetPort, "127.0.0.1");
    // The TCP handshake takes a round trip.
    forward(client, target, up, performance.now() + roundTripMs);
    forward(target, client, down, 0);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return { port: (server.address() as AddressInfo).port, [Symbol.dispose]: () => void server.close() };
}
