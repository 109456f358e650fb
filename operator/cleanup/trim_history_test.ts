import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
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
