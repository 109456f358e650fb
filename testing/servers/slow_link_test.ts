import { assertEquals } from "@std/assert";
import { startSlowLink } from "./slow_link.ts";

const LOOPBACK = "127.0.0.1";

/** A link whose connections the test holds at both ends. */
async function start(stack: AsyncDisposableStack) {
  const listener = stack.use(Deno.listen({ hostname: LOOPBACK, port: 0 }));
  const link = stack.use(await startSlowLink(listener.addr.port, { bytesPerMs: 1_000, roundTripMs: 2 }));
  const connect = async () => {
    const client = stack.use(await Deno.connect({ hostname: LOOPBACK, port: link.port }));
    const server = stack.use(await listener.accept());
    return { ask: () => sendByte(client, server), answer: () => sendByte(server, client) };
  };
  return { link, connect };
}

/** Resolves when the byte has arrived. */
async function sendByte(from: Deno.Conn, to: Deno.Conn): Promise<void> {
  await from.write(new Uint8Array(1));
  assertEquals(await to.read(new Uint8Array(1)), 1);
}

Deno.test("a slow link counts a round trip for each request that follows an answer, on any connection", async () => {
  await using stack = new AsyncDisposableStack();
  const { connect, link } = await start(stack);
  const [first, second] = [await connect(), await connect()];
  for (const [before, { answer, ask }] of [first, first, second].entries()) {
    await ask();
    assertEquals(link.roundTrips, before);
    await answer();
    assertEquals(link.roundTrips, before + 1);
  }
});

Deno.test("a slow link counts one round trip for requests that are on their way together", async () => {
  await using stack = new AsyncDisposableStack();
  const { connect, link } = await start(stack);
  const [first, second] = [await connect(), await connect()];
  for (const { ask } of [first, first, second]) await ask();
  for (const { answer } of [first, second, first]) await answer();
  assertEquals([link.roundTrips, link.receivedBytes], [1, 3]);
});

Deno.test("a slow link counts no round trip for what a server sends unasked", async () => {
  await using stack = new AsyncDisposableStack();
  const { connect, link } = await start(stack);
  const { answer, ask } = await connect();
  for (const step of [answer, ask, answer, answer]) await step();
  assertEquals([link.roundTrips, link.receivedBytes], [1, 3]);
});
