import { assertEquals, assertStrictEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { createLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import {
  INTERNED_TEXTS_MAX,
  INTERNED_TEXTS_PER_DEVICE,
  Interner,
  logStatesMax,
  MALFORMED_LOG_WINDOW_MS,
  MalformedLog,
} from "./documents.ts";

Deno.test("equal objects are shared, and never confused with a text that spells their JSON", () => {
  const interner = new Interner();
  const text = interner.text('{"name":"Debian"}');
  const os = interner.json({ name: "Debian" });
  assertEquals([os, interner.text(text)], [{ name: "Debian" }, text]);
  assertStrictEquals(interner.json({ name: "Debian" }), os);
});

for (const beyond of [-1, 0, 1]) {
  Deno.test(`an interner starts over past the limit for its fleet, and goes on sharing: ${beyond} beyond`, () => {
    const interner = new Interner(20_000);
    const count = INTERNED_TEXTS_MAX + INTERNED_TEXTS_PER_DEVICE * 20_000 + beyond;
    for (let index = 0; index < count; index++) interner.internByKey(`t${index}`, () => "shared");
    assertEquals(interner.internByKey(`t${count - 1}`, () => "new"), "shared");
    assertEquals(interner.internByKey("t0", () => "new"), beyond > 0 ? "new" : "shared");
  });
}

for (const beyond of [-1, 0, 1, 500]) {
  Deno.test(`malformed heartbeats are logged once per window: ${beyond} beyond the limit`, async () => {
    const clock = new FakeClock();
    const lines: string[] = [];
    const malformed = new MalformedLog(createLogger({ sink: (line) => lines.push(line) }), 100, clock);
    const count = logStatesMax(100) + beyond;
    const beat = () => {
      for (let index = 0; index < count; index++) malformed.report(BUCKETS.deviceHeartbeat, `d${index}`, "not JSON");
      return lines.splice(0);
    };
    const first = beat();
    assertEquals([first.length, first.at(-1)?.includes("too many")], [
      logStatesMax(100) + Math.sign(beyond),
      beyond > 0,
    ]);
    await clock.advance(MALFORMED_LOG_WINDOW_MS - 1);
    assertEquals(beat(), []);
    await clock.advance(1);
    assertEquals([beat().length, malformed.count], [first.length, 3 * count]);
  });
}
