import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { readKey } from "../../contracts/history/reads.ts";
import { ago, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { trimHistory } from "./trim_history.ts";

Deno.test("a flood of labels pushes only older labels out of the history", async () => {
  const { access, bus } = await MemoryFleet.open();
  const history = await bus.bucket(BUCKETS.taskHistory);
  const others = ["run", "tick.a.b", "change.a.b", "restart.a.d0.b"];
  for (const key of others) await history.put(key, new Uint8Array(100_000));
  const stamp = { at: ago(0), author: { command: "fleetctl" } };
  await access.recordDeviceChanges(stamp, [{ deviceId: "d0", events: [{ action: "Exec" }] }]);
  // These changes need more than one record, and 15 MB of the bucket's 16 MiB.
  const flood = Array.from({ length: 14_000 }, (_, index) => (
    { deviceId: "d0", events: [{ action: "Labeled", label: "a", detail: `${index}`.padEnd(1_000) }] }
  ));
  await access.recordDeviceChanges(stamp, flood);

  assert(await trimHistory({ bucket: (name) => bus.bucket(name), space: bus.space }) > 0);
  for (const key of others) assert(await history.get(key), key);
  const { found, unreadable } = await access.deviceHistory("d0");
  assertEquals([found[0]?.detail?.trim(), found.at(-1)?.action, unreadable], ["13999", "Exec", []]);
});

Deno.test("a flood of reads pushes out only the same caller's older reads", async () => {
  const { bus } = await MemoryFleet.open();
  const history = await bus.bucket(BUCKETS.taskHistory);
  const keyOf = (name: string, deviceId: string) =>
    readKey({ schema: 1, at: ago(0), author: { name, command: "dashboard" }, deviceId, what: "logs" });
  // These take 59% of the bucket, and the flood another 30%.
  const others = Array.from({ length: 99 }, (_, index) => `device.1.other.${index}`);
  for (const key of [...others, keyOf("ada", "d0")]) await history.put(key, new Uint8Array(100_000));
  const flood = Array.from({ length: 500 }, (_, index) => keyOf("robot", `d${index}`));
  for (const key of flood) await history.put(key, new Uint8Array(10_000));

  await trimHistory({ bucket: (name) => bus.bucket(name), space: bus.space });
  for (const key of [...others, keyOf("ada", "d0"), keyOf("robot", "d499")]) assert(await history.get(key), key);
  const { maxBytes, usedBytes } = await bus.space.usage(BUCKETS.taskHistory);
  assert(usedBytes <= 0.65 * maxBytes);
});
