import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import { changeKey, deploymentChangeRecord } from "../../contracts/history/history_records.ts";
import { workloadKey } from "../../contracts/history/history_workloads.ts";
import { WORKLOAD_MAX_BYTES } from "../../contracts/core/limits.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { largeWorkload } from "../../testing/samples/large_workload.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { changeRecords, explainChanges, storedChange } from "./changes.ts";

/** A deployment with the largest workload that there can be. */
function largest(tag: string, generation: number) {
  const podmanV0 = largeWorkload(tag, WORKLOAD_MAX_BYTES);
  const resource = deployment({ name: "web", podmanV0, soakSeconds: generation });
  return { ...resource, metadata: { ...resource.metadata, generation } };
}

const LIFE = [null, largest("a", 1), largest("b", 2), largest("b", 3), null];
const CHANGES = LIFE.slice(1).flatMap((after, index) => changeRecords(LIFE[index] ?? null, after, index));

async function recorded() {
  const fleet = await MemoryFleet.open();
  for (const change of CHANGES) await fleet.access.recordChange("FleetDeployment", change);
  return { fleet, history: await fleet.bus.bucket(BUCKETS.taskHistory) };
}

Deno.test("a secret is listed once, at the time when it was set, even if that was before an earlier deployment", () => {
  const record = (uid: string, generation: number, second: number, more = {}) => (
    { schema: 1, name: "web", uid, generation, at: new Date(second * 1_000).toISOString(), ...more }
  );
  const [edit, set] = [{ tooLarge: true }, { valueChange: { type: "secret", name: "key", group: "edge" } }];
  const records = [
    ...[record("old", 1, 2, edit), record("old", 1, 3)],
    ...[record("new", 1, 4, edit), record("new", 2, 6, edit)],
    ...[1, 5, 5, 7].map((second) => record("new", 2, second, set)),
  ];
  assertEquals(explainChanges(records).map(({ at }) => Date.parse(at) / 1_000), [7, 6, 5, 4, 1, 3, 2]);
});

Deno.test("each workload is stored once, after the records that name it, and readers put it back", async () => {
  const { fleet, history } = await recorded();
  assertEquals<unknown>(await fleet.access.deploymentChanges("web"), { found: CHANGES, unreadable: [] });
  const entries = await snapshotMap(history, ">");
  assertEquals([...entries.values()].filter(({ value }) => value.length > 1_000).length, 2);
  for (const change of CHANGES) {
    const { key, workloads } = storedChange("FleetDeployment", change);
    const record = entries.get(key);
    const stored = workloads.map((workload) => entries.get(workloadKey(workloadVersion(workload))));
    assert(stored.length > 0 && stored.every((entry) => entry && record && entry.revision > record.revision));
  }
});

Deno.test("a client that knows no references takes no change for a deletion", () => {
  const known = CHANGES.map((change) => deploymentChangeRecord(storedChange("FleetDeployment", change).record, ""));
  assertEquals(explainChanges(known).map(({ action }) => action), ["deleted", "changed", "changed", "created"]);
});

Deno.test("a change whose workload is not what its digest says is listed without it", async () => {
  const { fleet } = await recorded();
  const key = workloadKey(workloadVersion(largest("a", 1).spec.podmanV0));
  await fleet.reportAt(BUCKETS.taskHistory, key, largest("z", 1).spec.podmanV0, 0);
  const created = explainChanges((await fleet.access.deploymentChanges("web")).found).at(-1);
  assertEquals([created?.action, created?.spec], ["created", undefined]);
});

Deno.test("a record that holds its own specs is read as it is", async () => {
  const fleet = await MemoryFleet.open();
  const changes = changeRecords(null, deployment({ name: "web" }), 0);
  for (const change of changes) {
    await fleet.reportAt(BUCKETS.taskHistory, changeKey(change, "deployment-change"), change, 0);
  }
  assertEquals<unknown>((await fleet.access.deploymentChanges("web")).found, changes);
});
