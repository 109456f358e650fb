import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { KubeClient } from "./client.ts";
import { DeletionLedger } from "./deletion_ledger.ts";

const objectAt = (name: string, resourceVersion: string) => ({
  metadata: { name, uid: name, resourceVersion, generation: 1, creationTimestamp: "" },
});

const CASES = [
  { witness: "is unchanged", version: "20", deleted: ["web"] },
  { witness: "has changed again", version: "21", deleted: ["web"] },
  { witness: "has gone back", version: "19", deleted: [] },
  { witness: "has vanished", deleted: [] },
  { witness: "was deleted earlier", wasDeleted: true, deleted: ["web"] },
];

for (const { deleted, version, wasDeleted, witness } of CASES) {
  const verdict = deleted.length > 0 ? "deleted" : "lost";
  Deno.test(`after a compaction, a missing deployment is ${verdict} if the last written device ${witness}`, async () => {
    await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
      if (url.includes("Exact")) return Response.json({}, { status: 410 });
      if (!url.includes("/devices/d1")) return Response.json(objectAt("owner", "1"));
      if (version !== undefined) return Response.json(objectAt("d1", version));
      return Response.json({ kind: "Status", details: { group: "fleet", name: "d1" } }, { status: 404 });
    });
    const client = new KubeClient({ server: `http://127.0.0.1:${server.addr.port}`, namespace: "fleet" });
    using _ = { [Symbol.dispose]: () => client.close() };
    const bucket = await (await MemoryFleet.open()).bus.bucket(BUCKETS.resources);
    const list = async (kind: ResourceKind, ...objects: ReturnType<typeof objectAt>[]) => {
      const ledger = new DeletionLedger(client, kind, { bucket, readOnly: false }, new AbortController().signal);
      await ledger.load();
      for (const object of objects) {
        await ledger.recordPresent(object);
        ledger.noteVersion(object);
      }
      return ledger;
    };
    const devices = await list("Device", objectAt("d1", "20"), objectAt("d2", "10"));
    await devices.recordBookmark("30");
    await (await list("FleetDeployment", objectAt("web", "25"))).recordBookmark("30");
    if (wasDeleted) await devices.recordDeleted("d1");

    await (await list("Device", ...version ? [objectAt("d1", version)] : [])).judgeAbsent("40");
    assertEquals(await (await list("FleetDeployment")).judgeAbsent("40"), deleted);
  });
}
