import { assertEquals, assertRejects } from "@std/assert";
import { settle } from "../../testing/fakes/fake_clock.ts";
import { FreshReads } from "./fresh_reads.ts";

Deno.test("callers that arrive during a read share the next one, which survives a failure of the first", async () => {
  const requests: PromiseWithResolvers<string>[] = [];
  const reads = new FreshReads(() => {
    const request = Promise.withResolvers<string>();
    requests.push(request);
    return request.promise;
  });
  const early = reads.get("a");
  await settle();
  const late = Array.from({ length: 1_000 }, () => reads.get("a"));
  await settle();
  assertEquals(requests.length, 1);
  requests[0]?.reject(new Error("away"));
  await assertRejects(() => early, Error, "away");
  await settle();
  requests[1]?.resolve("new");
  assertEquals([new Set(await Promise.all(late)), requests.length], [new Set(["new"]), 2]);
});

Deno.test("a finished read is never reused, and keys do not share reads", async () => {
  let count = 0;
  const reads = new FreshReads((key) => Promise.resolve(`${key} ${++count}`));
  assertEquals(await Promise.all([reads.get("a"), reads.get("a"), reads.get("b")]), ["a 1", "a 1", "b 2"]);
  assertEquals(await reads.get("a"), "a 3");
});
