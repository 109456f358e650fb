import { assertEquals } from "@std/assert";
import { FakeClock } from "../testing/fakes/fake_clock.ts";
import { HUNG_AFTER_MS, isHung } from "./hung_shard.ts";

const MINUTE_MS = 60_000;

function watchShard() {
  const clock = new FakeClock();
  const ended = new AbortController();
  const shard = { clock, ended, output: "", verdict: undefined as boolean | undefined };
  isHung(() => Promise.resolve(shard.output), ended.signal, clock).then((verdict) => shard.verdict = verdict);
  return shard;
}

Deno.test("a slow shard does not hang while its tests finish, however long they take together", async () => {
  const shard = watchShard();
  for (const seed of [1, 2, 3]) {
    await shard.clock.advance(HUNG_AFTER_MS - MINUTE_MS);
    shard.output += `the fleet converges (seed ${seed}) ... ok (19m0s)\n`;
  }
  assertEquals(shard.verdict, undefined);
  shard.ended.abort();
  await shard.clock.advance(0);
  assertEquals([shard.verdict, shard.clock.sleeping], [false, 0]);
});

Deno.test("a shard hangs once no test has finished within the limit, whatever else it prints", async () => {
  const shard = watchShard();
  await shard.clock.advance(5 * MINUTE_MS);
  shard.output = "the first test ... ok (5m0s)\nthe second test ...\n";
  await shard.clock.advance(HUNG_AFTER_MS - MINUTE_MS);
  assertEquals(shard.verdict, undefined);
  shard.output += "a server is still listening\n";
  await shard.clock.advance(2 * MINUTE_MS);
  assertEquals(shard.verdict, true);
});
