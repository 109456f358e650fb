import { assertEquals, assertRejects } from "@std/assert";
import { bodyChunks } from "./response_body.ts";

/** A response that sends one byte and then nothing. */
function silentResponse(onCancel: () => void): Response {
  const body = new ReadableStream({ start: (stream) => stream.enqueue(Uint8Array.of(1)), cancel: onCancel });
  return new Response(body);
}

Deno.test("bodyChunks() fails on an abort, so that a part of the body never counts as all of it", async () => {
  let isCanceled = false;
  const stop = new AbortController();
  const chunks = bodyChunks(silentResponse(() => isCanceled = true), stop.signal);
  assertEquals((await chunks.next()).value, Uint8Array.of(1));
  const waiting = chunks.next();
  stop.abort(new Error("stopped"));
  await assertRejects(() => waiting, Error, "stopped");
  assertEquals(isCanceled, true);
});

Deno.test("bodyChunks() cancels the body when its caller stops early", async () => {
  let isCanceled = false;
  for await (const _ of bodyChunks(silentResponse(() => isCanceled = true), new AbortController().signal)) break;
  assertEquals(isCanceled, true);
});
