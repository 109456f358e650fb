import { assertEquals } from "@std/assert";
import { SYSTEM_INTENT_MAX_AGE_S } from "../../contracts/core/limits.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { systemClock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import { silentLogger } from "../../lib/log.ts";
import { RUN_ID, taskRun } from "../../testing/samples/task_samples.ts";
import { IntentCache, RunCache } from "./caches.ts";
import { pure } from "../../testing/pure.ts";

const OTHER = "8d2f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";

pure("RunCache treats a recreated name as a new run, and the old one as deleted", () => {
  const cache = new RunCache();
  assertEquals(cache.put(taskRun()), [RUN_ID]);
  assertEquals(cache.put(taskRun({ uid: OTHER })), [RUN_ID, OTHER]);
  assertEquals([cache.run(RUN_ID), cache.isDeleted(RUN_ID), cache.run(OTHER)?.metadata.uid], [undefined, true, OTHER]);
});

pure("RunCache does not count a run that merely vanished as deleted", () => {
  const cache = new RunCache();
  cache.put(taskRun());
  assertEquals(cache.delete("upgrade", "vanished"), [RUN_ID]);
  assertEquals([cache.run(RUN_ID), cache.isDeleted(RUN_ID)], [undefined, false]);
  cache.put(taskRun());
  assertEquals(cache.delete("upgrade", "deleted"), [RUN_ID]);
  assertEquals(cache.isDeleted(RUN_ID), true);
  cache.forget(RUN_ID);
  assertEquals(cache.isDeleted(RUN_ID), false);
  assertEquals(cache.delete("upgrade", "deleted"), []);
});

pure("RunCache does not let a response revive a run or take another run's name", () => {
  const cache = new RunCache();
  cache.put(taskRun());
  cache.refresh(taskRun({ createdAtMs: 0 }));
  assertEquals(cache.run(RUN_ID)?.metadata.creationTimestamp, "1970-01-01T00:00:00.000Z");
  cache.put(taskRun({ uid: OTHER }));
  cache.refresh(taskRun());
  assertEquals([cache.run(RUN_ID), cache.isDeleted(RUN_ID), cache.run(OTHER)?.metadata.uid], [undefined, true, OTHER]);
  cache.forget(RUN_ID);
  cache.refresh(taskRun());
  assertEquals([cache.run(RUN_ID), cache.run(OTHER)?.metadata.uid], [undefined, OTHER]);
});

pure("RunCache treats an unreadable run as neither present nor deleted", () => {
  const cache = new RunCache();
  cache.put(taskRun());
  cache.putMalformed("upgrade");
  assertEquals([cache.run(RUN_ID), cache.isDeleted(RUN_ID), cache.malformed.has("upgrade")], [undefined, false, true]);
  cache.put(taskRun());
  assertEquals([cache.malformed.has("upgrade"), cache.run(RUN_ID) !== undefined], [false, true]);
});

pure("RunCache notices that a run was deleted or recreated while it was unreadable", () => {
  const cache = new RunCache();
  cache.put(taskRun());
  cache.putMalformed("upgrade");
  cache.putMalformed("upgrade");
  assertEquals(cache.delete("upgrade", "deleted"), [RUN_ID]);
  assertEquals([cache.isDeleted(RUN_ID), cache.malformed.has("upgrade")], [true, false]);
  assertEquals(cache.goneRun(RUN_ID)?.metadata.name, "upgrade");
  cache.put(taskRun());
  assertEquals(cache.goneRun(RUN_ID), undefined);
  cache.putMalformed("upgrade");
  assertEquals(cache.put(taskRun({ uid: OTHER })), [RUN_ID, OTHER]);
  assertEquals(cache.isDeleted(RUN_ID), true);
});

function intentCache() {
  const cache = new IntentCache();
  const reported: string[] = [];
  const handlers = cache.handlers(
    systemUpgrade.intentBucket,
    ({ deviceId, runId }) => reported.push(`${deviceId} ${runId === RUN_ID ? "run" : "other"}`),
    silentLogger,
  );
  return { cache, handlers, reported };
}

function entry(key: string, revision: number) {
  return { key, revision, deleted: false, receivedAtMs: revision, value: new Uint8Array() };
}

Deno.test("IntentCache tracks added and removed intents by run", () => {
  const { cache, reported, handlers } = intentCache();
  handlers.onPut(entry(`d1.${RUN_ID}`, 1));
  handlers.onPut(entry(`d2.${OTHER}`, 2));
  assertEquals([[...cache.of(RUN_ID).keys()], [...cache.of(OTHER).keys()]], [["d1"], ["d2"]]);
  handlers.onDelete?.(`d1.${RUN_ID}`, "deleted");
  assertEquals([cache.of(RUN_ID).size, [...cache.runIds], reported], [0, [OTHER], ["d1 run", "d2 other"]]);
});

Deno.test("IntentCache does not revert to an older intent on a late event", () => {
  const { cache, handlers } = intentCache();
  cache.put(systemUpgrade, { runId: RUN_ID, deviceId: "d1" }, { revision: 9, receivedAtMs: 9 });
  handlers.onPut(entry(`d1.${RUN_ID}`, 5));
  assertEquals(cache.of(RUN_ID).get("d1")?.revision, 9);
});

Deno.test("IntentCache drops an intent missing from a new listing, unless it is in another bucket", async () => {
  const { cache, handlers } = intentCache();
  handlers.onPut(entry(`d1.${RUN_ID}`, 1));
  handlers.onPut(entry(`d2.${RUN_ID}`, 2));
  cache.put({ ...systemUpgrade, intentBucket: "agent-upgrade-intent" }, { runId: OTHER, deviceId: "d1" }, {
    revision: 1,
    receivedAtMs: 1,
  });
  const stopping = new AbortController();
  let sizeWhileListing = 0;
  async function* open() {
    yield { kind: "entry", entry: entry(`d2.${RUN_ID}`, 2) } as const;
    sizeWhileListing = cache.of(RUN_ID).size;
    yield { kind: "current" } as const;
    stopping.abort();
  }
  const options = { retry: { minMs: 1, maxMs: 1 }, clock: systemClock, log: silentLogger };
  await new Informer({ name: "intents", open }, handlers, options).run(stopping.signal);
  assertEquals([sizeWhileListing, [...cache.of(RUN_ID).keys()], cache.of(OTHER).size], [2, ["d2"], 1]);
});

Deno.test("IntentCache ignores invalid keys", () => {
  const { cache, handlers } = intentCache();
  for (const key of ["d1", `D1.${RUN_ID}`, "d1.run", `d1.${RUN_ID}.x`]) handlers.onPut(entry(key, 1));
  assertEquals([...cache.runIds], []);
});

Deno.test("IntentCache forgets intents that have expired from the bucket", () => {
  const { cache, handlers } = intentCache();
  handlers.onPut(entry(`d1.${RUN_ID}`, 1_000));
  const ageMs = SYSTEM_INTENT_MAX_AGE_S * 1_000;
  cache.forgetAged(RUN_ID, 1_000 + ageMs);
  assertEquals(cache.of(RUN_ID).size, 1);
  cache.forgetAged(RUN_ID, 1_001 + ageMs);
  assertEquals(cache.of(RUN_ID).size, 0);
});
