import { assertEquals } from "@std/assert";
import { FakeClock } from "../testing/fakes/fake_clock.ts";
import { aborted } from "./async.ts";
import { type Entry, Informer, type SourceEvent } from "./informer.ts";
import { silentLogger } from "./log.ts";

/** `+key` is a put and `-key` a deletion. A function runs between two events. */
type Step = `${"+" | "-"}${string}` | "current" | "restarted" | "loss" | "fail" | "end" | ((world: World) => unknown);

interface World {
  readonly cache: Set<string>;
  readonly informer: Informer;
  readonly reported: string[];
}

/** Runs an informer over one script per watch, then stops it. */
async function play(...watches: Step[][]): Promise<World> {
  async function* open(signal: AbortSignal, onLoss: () => void): AsyncGenerator<SourceEvent<Entry>> {
    for (const step of watches.shift() ?? ["fail"]) {
      if (typeof step === "function") step(world);
      else if (step === "fail") throw new Error("unreachable");
      else if (step === "end") return;
      else if (step === "loss") onLoss();
      else if (step === "current" || step === "restarted") yield { kind: step };
      else yield { kind: "entry", entry: { key: step.slice(1), deleted: step.startsWith("-") } };
    }
    await aborted(signal);
  }
  const clock = new FakeClock();
  const cache = new Set<string>();
  const reported: string[] = [];
  const informer = new Informer({ name: "script", open }, {
    cachedKeys: () => new Set(cache),
    onPut: ({ key }) => {
      if (key === "poison") throw new Error("handler failed");
      cache.add(key);
      reported.push(key);
    },
    onDelete: (key, how) => {
      cache.delete(key);
      reported.push(`${key} ${how}`);
    },
    onCurrent: () => reported.push("current"),
  }, { retry: { minMs: 100, maxMs: 100 }, clock, log: silentLogger });
  const world = { cache, informer, reported };
  const stop = new AbortController();
  const running = informer.run(stop.signal);
  await clock.advance(1_000);
  stop.abort();
  await running;
  return world;
}

Deno.test("a key missing from a new listing has vanished, however the watch was interrupted", async () => {
  const first: Step[] = ["+a", "+b", "+c", "current"];
  const second: Step[] = ["+a", "-b", "current"];
  const expected = ["a", "b", "c", "current", "a", "b deleted", "c vanished", "current"];
  assertEquals((await play([...first, "restarted", ...second])).reported, expected);
  for (const end of ["fail", "end", "+poison", ({ informer }) => informer.relist()] satisfies Step[]) {
    assertEquals((await play([...first, end], second)).reported, expected);
  }
});

Deno.test("an incomplete listing removes nothing, and does not count towards the next", async () => {
  const first: Step[] = ["+a", "+b", "current", "restarted", "+a", "+c"];
  assertEquals([...(await play([...first, "fail"])).cache], ["a", "b", "c"]);
  assertEquals([...(await play([...first, "restarted", "+b", "current"])).cache], ["b"]);
});

Deno.test("a key written through before a listing can vanish, one written during it cannot", async () => {
  const { cache } = await play([
    ({ cache }) => cache.add("before"),
    "+a",
    ({ cache }) => cache.add("during"),
    "current",
  ]);
  assertEquals([...cache], ["a", "during"]);
});

Deno.test("isCurrent is false from a loss until the next listing completes; hasSynced stays true", async () => {
  const states: boolean[][] = [];
  const note: Step = ({ informer }) => states.push([informer.hasSynced, informer.isCurrent]);
  await play(["+a", note, "current", note, "loss", note, "restarted", "current", note, "fail"], [note]);
  assertEquals(states, [[false, false], [true, true], [true, false], [true, true], [true, false]]);
});

Deno.test("stopping ends the retry pause and releases those who wait for the first listing", async () => {
  const { informer } = await play();
  await informer.synced;
  assertEquals(informer.hasSynced, false);
});
