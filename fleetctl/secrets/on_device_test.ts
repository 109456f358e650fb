import { assertEquals, assertMatch } from "@std/assert";
import { BUCKETS, desiredEntryKey } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { ago, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { containerOf, entryDocument } from "../../testing/samples/workload_samples.ts";
import { rotationAdvice } from "./on_device.ts";

async function open() {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"]);
  const readInput = () => Promise.resolve(new TextEncoder().encode("value"));
  return {
    fleet,
    run: (line: string) => runLine(fleet, line, { readInput }),
    advice: async (id = "d1") => (await rotationAdvice(fleet.access, id)).join("\n"),
  };
}

Deno.test("a retired device may still hold its own secrets, and those of the deployments that targeted it", async () => {
  const { advice, fleet, run } = await open();
  for (const group of ["edge", "lab"]) {
    const container = containerOf("db", { image: `${group}.example/db:1`, secrets: [{ name: `${group}-password` }] });
    await fleet.deployment(group, { allowedGroups: [group], podmanV0: { containers: [container] } });
    await run(`secret set --registry ${group}.example --username robot --group ${group}`);
  }
  await run("secret set till-key --device d1");
  await run("device retire d1");
  assertEquals(
    await advice(),
    "if it was stolen, rotate what it had: login to edge.example of group edge, secret edge-password, " +
      "secret till-key of device d1\ncannot tell whether it had others: it is retired, and its deployments may have " +
      "changed since. Look through 'fleetctl secret list'",
  );
});

Deno.test("a device without secrets is said to have none, but not one that the fleet does not know", async () => {
  const { advice } = await open();
  assertEquals(await advice(), "it has no secret or registry login to rotate");
  assertMatch(await advice("unknown"), /^cannot tell which secrets it had: the fleet has no record/);
});

Deno.test("the list is called incomplete if the device runs a workload that is no longer stored", async () => {
  const { advice, fleet } = await open();
  const entry = entryDocument(2, [containerOf("db", { secrets: [{ name: "new-key" }] })], 2);
  const { deploymentId, name } = entry;
  const key = desiredEntryKey("d1", String(deploymentId));
  const report = { schema: 1, deviceId: "d1", deploymentId, name, phase: "ready", containers: [] };
  const runs = (generation: number) =>
    fleet.reportAt(BUCKETS.deploymentStatus, key, { ...report, generation, since: ago(0), updatedAt: ago(0) }, 0);
  await runs(1);
  assertMatch(await advice(), /^cannot tell which secrets it had: it may still run an earlier version/);
  await fleet.reportAt(BUCKETS.desiredState, key, entry, 0);
  assertMatch(await advice(), /had: secret new-key\ncannot tell whether it had others/);
  await runs(2);
  assertEquals(await advice(), "if it was stolen, rotate what it had: secret new-key");
});

Deno.test("a store or bucket that cannot be read is named, beside what the others show", async () => {
  const { advice, fleet, run } = await open();
  await run("secret set till-key --device d1");
  const list = () => Promise.reject(new FleetError("the store is down", { code: "E_STATE" }));
  const store = Object.assign(Object.create(fleet.store), { get: list, list });
  const lines = await rotationAdvice({ ...fleet.access, store }, "d1");
  assertMatch(lines.join("\n"), /till-key of device d1\ncannot tell whether it had others: the store is down\./);
  fleet.lose(BUCKETS.desiredState);
  assertMatch(await advice(), /cannot tell whether it had others: .*desired-state/);
});

Deno.test("a device that was replaced before its revocation knows the secrets of its successor too", async () => {
  const { advice, run } = await open();
  await run("secret set till-key --device d1");
  await run("secret set other --device d9");
  await run("device replace d1 d9");
  assertMatch(await advice(), /had: secret till-key of device d1, secret till-key of device d9\n/);
});
