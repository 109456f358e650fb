import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { historyFilter } from "../../../contracts/history/history_records.ts";
import { aroundWrites } from "../../../fleet/history/changes.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import type { FleetctlWorld } from "../../runner.ts";

async function fleetOf(size: number): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  for (let index = 0; index < size; index++) {
    await fleet.device(`d${index}`, ["edge"], sampleDeviceStatus(), { site: "lab" });
  }
  return fleet;
}

async function historyOf(fleet: MemoryFleet, device: string): Promise<string[]> {
  const { found } = await fleet.access.deviceHistory(device);
  return found.map(({ action, detail = "" }) => `${action} ${detail}`.trim()).reverse();
}

/** A world in which `afterWrite` runs between each write and its reply. */
function disturbed({ access, store }: MemoryFleet, afterWrite: () => void): Partial<FleetctlWorld> {
  const wrapped = aroundWrites(store, (_kind, _name, write) => write().finally(afterWrite));
  return { openFleet: async () => ({ ...access, store: wrapped, close: async () => {} }) };
}

Deno.test("a device's history names the author of each change, and nothing that changed nothing", async () => {
  const fleet = await fleetOf(2);
  const manifest = { apiVersion: API_VERSION, kind: "Device", metadata: { name: "d0" }, spec: { groups: ["tills"] } };
  const run = async (line: string) => {
    const { code, err, out } = await runLine(fleet, line, {
      environment: (name) => name === "USER" ? "oncall" : undefined,
      readInput: async () => new TextEncoder().encode(JSON.stringify(manifest)),
    });
    assertEquals(code, 0, err);
    return out;
  };
  const expected: string[] = [];
  for (
    const [line = "", ...events] of [
      ["label device d0 site=hall --overwrite", "Labeled site=hall (was lab)"],
      ["label device d0 site=hall"],
      ["label device d0 site- --dry-run"],
      ["label device d0 site-", "Unlabeled site=hall"],
      ["apply -f d0.json", "GroupsAdded tills", "GroupsRemoved edge"],
      ["device hold d0 --reason audit", "Held until 2026-06-02T12:00:00.000Z: audit"],
      ["device unhold d0", "HoldEnded"],
      ["device meter d0", "Metered"],
      ["device unmeter d0", "Unmetered"],
      ["device retire d0 --reason sold", "Retired sold"],
      ["device reinstate d0", "Reinstated"],
      ["delete device d0", "Deleted"],
      ["apply -f d0.json", "Created", "GroupsAdded tills"],
    ]
  ) {
    await run(line);
    expected.push(...events);
    assertEquals(await historyOf(fleet, "d0"), expected, line);
  }
  assertEquals(await historyOf(fleet, "d1"), []);
  assertMatch(await run("describe device d0"), /History:\n.*\n.* oncall +GroupsAdded +tills\n[^]*and 3 more/);
  assertEquals(JSON.parse(await run("describe device d0 -o json")).history.length, expected.length);
});

Deno.test("labelling many devices records each of them in a few small records", async () => {
  const fleet = await fleetOf(1_000);
  await runLine(fleet, "label devices --all ring=2");
  const sizes: number[] = [];
  await (await fleet.bus.bucket(BUCKETS.taskHistory)).snapshot(">", ({ value }) => sizes.push(value.length));
  assert(sizes.length < 150, `${sizes.length} records`);
  assert(sizes.reduce((sum, size) => sum + size) < 40 * 1_000);
  for (let index = 0; index < 1_000; index++) assertEquals(await historyOf(fleet, `d${index}`), ["Labeled ring=2"]);
});

Deno.test("an interrupted command records exactly the devices that it has changed", async () => {
  const fleet = await fleetOf(60);
  const interrupt = new AbortController();
  let writes = 0;
  const world = disturbed(fleet, () => ++writes === 30 && interrupt.abort());
  await assertRejects(() => runLine(fleet, "label devices --all ring=2", { ...world, signal: interrupt.signal }));
  for (const { metadata } of await fleet.store.list("Device")) {
    assertEquals(await historyOf(fleet, metadata.name), metadata.labels?.ring ? ["Labeled ring=2"] : []);
  }
});

Deno.test("a change whose reply is lost is recorded once", async () => {
  const fleet = await fleetOf(1);
  for (const line of ["label device d0 ring=2", "device retire d0", "delete device d0"]) {
    let writes = 0;
    const world = disturbed(fleet, () => {
      if (++writes === 1) throw new FleetError("no reply", { code: "E_BUS_UNKNOWN_OUTCOME" });
    });
    await runLine(fleet, line, world);
  }
  assertEquals(await historyOf(fleet, "d0"), ["Labeled ring=2", "Retired", "Deleted"]);
});

Deno.test("a history that cannot be written costs one warning and no change", async () => {
  const fleet = await fleetOf(30);
  fleet.lose(BUCKETS.taskHistory);
  const { code, err, out } = await runLine(fleet, "label devices --all ring=2");
  assertEquals([code, out.match(/ labeled/g)?.length, err.match(/history will not show/g)?.length], [0, 30, 1]);
});

Deno.test("a deployment's history names who set a label just before its rollout", async () => {
  const fleet = await fleetOf(1);
  await fleet.deployment("web");
  await runLine(fleet, "label device d0 ring=2", { environment: (name) => name === "USER" ? "oncall" : undefined });
  const common = { schema: 1, name: "web", uid: await fleet.uidOf("web"), generation: 1 };
  for (const [name, laterMs] of [["ring", 1_000], ["site", 2_000], ["ring", 3_600_000]] as const) {
    const record = { ...common, at: ago(-laterMs), valueChange: { type: "label", name, device: "d0" } };
    await fleet.reportAt(
      BUCKETS.taskHistory,
      historyFilter("deployment-values", "web").replace(">", `${laterMs}`),
      record,
      0,
    );
  }
  const { out } = await runLine(fleet, "deployment history web");
  assertEquals(out.match(/(?<=changed by ).*/g), ["an unknown author", "an unknown author", "oncall: fleetctl label"]);
});
