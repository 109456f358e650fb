/** What commands download: only what their answers need, and those answers are the same as after reading everything. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { workloadKey } from "../../../contracts/history/history_workloads.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { isStable } from "../../../contracts/rollouts/rollout_record.ts";
import { isStaged } from "../../../fleet/kinds/staged.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { effectiveStarts } from "../../../fleetctl/changes/confirm.ts";
import { changesIdleLabels } from "../../../fleetctl/changes/idle_labels.ts";
import { type FleetImpact, fleetImpact } from "../../../fleetctl/changes/impact.ts";
import { changeResources } from "../../../fleetctl/changes/plan.ts";
import { startLines } from "../../../fleetctl/changes/rollout_preview.ts";
import { readRolloutSources } from "../../../fleetctl/changes/rollout_targets.ts";
import { countingFleet } from "../../../testing/fleetctl/counting_fleet.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { Dice } from "../fleet/dice.ts";
import { type ContainerFleet, containerTest, image } from "./container_fleet.ts";

const SECRET = { secrets: [{ name: "key" }] };
const LABEL = { deviceEnv: { SITE: { from: "label", label: "site", default: "" } } } as const;

function open({ broker, clock }: ContainerFleet) {
  return countingFleet(broker.connect(), () => clock.nowMs());
}

async function run(fleet: FleetAccess, line: string): Promise<string> {
  const readInput = () => Promise.resolve(new TextEncoder().encode(line));
  const world = { openFleet: () => Promise.resolve(fleet), readInput };
  const { err, out } = await runLine(await MemoryFleet.open(), line, world);
  return out + err;
}

/** Runs a command, and counts the past workloads and the devices whose reports it downloads. */
async function fleetctl(world: ContainerFleet, line: string) {
  const { downloads, fleet } = await open(world);
  const text = await run(fleet, line);
  const reports = downloads.filter(({ bucket }) => bucket === BUCKETS.deploymentStatus);
  const workloads = downloads.filter(({ key }) => key.startsWith(workloadKey(""))).length;
  return { text, downloads, workloads, reports: new Set(reports.map(({ key }) => key)).size };
}

async function rollOut(world: ContainerFleet, ...[spec]: Parameters<ContainerFleet["deploy"]>): Promise<void> {
  await world.deploy({ soakSeconds: 0, ...spec });
  await world.untilCondition("Ready AllReady");
  await world.run(2);
}

async function running(world: ContainerFleet, devices: number, spec = image("a")): Promise<void> {
  await world.addMany(devices);
  await fleetctl(world, "secret set key --group edge");
  await world.operator();
  await rollOut(world, spec);
}

containerTest("status and undo read the past workloads that they name, and history reads each once", async (world) => {
  await running(world, 2);
  for (const tag of "bcdef") await rollOut(world, image(tag));
  await world.run(35);
  Object.assign(world.devices[0] ?? {}, { isOnline: false });
  await world.deploy({ paused: true });
  await world.run(35);
  const status = await fleetctl(world, "status");
  assertStringIncludes(status.text, "app:f");
  const undo = await fleetctl(world, "deployment undo web --dry-run");
  assertStringIncludes(undo.text, "app:e");
  const history = await fleetctl(world, "deployment history web");
  assertEquals([status.workloads, undo.workloads, history.workloads], [2, 0, 6]);
});

containerTest("status --quiet reads the devices' images only if it prints", async (world) => {
  await running(world, 12);
  const [quiet, loud] = [await fleetctl(world, "status --quiet"), await fleetctl(world, "status")];
  assertEquals([quiet.text, quiet.reports, loud.reports], ["", 0, 12]);
  for (const device of world.devices) device.isOnline = false;
  await world.run(1_000);
  const urgent = await fleetctl(world, "status --quiet");
  assertEquals([urgent.text, urgent.reports], [(await fleetctl(world, "status")).text, 12]);
});

containerTest("an edit of a device reads a deployment only if it can move a rollout or a value", async (world) => {
  await running(world, 4, image("a", LABEL));
  const reportsFor = async (edit: string) => (await fleetctl(world, `${edit} --dry-run`)).reports;
  assertEquals(await reportsFor("label device d1 note=moved"), 0);
  assertEquals(await reportsFor("label device d1 site=dock"), 4);
  await world.deploy(image("missing"));
  await world.untilCondition("Held WaveFailed");
  assertEquals(await reportsFor("label device d1 note=moved"), 4);
});

containerTest("a label that nothing uses reads no other device, unless a rollout is under way", async (world) => {
  await running(world, 4, image("a", LABEL));
  const othersFor = async (label: string) => {
    const { downloads } = await fleetctl(world, `label device d1 ${label} --dry-run`);
    return new Set(downloads.map(({ key }) => key).filter((key) => /^device\.d[^1]$/i.test(key))).size;
  };
  assertEquals([await othersFor("note=moved"), await othersFor("site=dock")], [0, 3]);
  await world.apply({ paused: true });
  await world.run(2);
  assertEquals(await othersFor("note=moved"), 3);
  await world.apply({ paused: false, soakSeconds: 0, targetSelector: { matchLabels: {} } });
  await world.until("AllCurrent");
  await world.run(2);
  assertEquals(await othersFor("note=moved"), 0);
  await world.apply({ targetSelector: { matchLabels: { note: "moved" } } });
  await world.run(2);
  assertEquals([await othersFor("note=other"), await othersFor("note=moved")], [0, 3]);
});

containerTest("secret commands read only the devices that may still use the secret", async (world) => {
  await running(world, 4, image("a", SECRET));
  assertEquals((await fleetctl(world, "secret list")).reports, 4);
  assertEquals((await fleetctl(world, "secret set other --group edge --dry-run")).reports, 0);
  await fleetctl(world, "device hold d1 --reason test");
  await world.run(2);
  await world.deploy(image("b"));
  await world.run(30);
  const { reports, text } = await fleetctl(world, "secret list -o json");
  assertEquals([JSON.parse(text).items[0].devices, reports], [1, 1]);
});

containerTest("completing a name downloads no resource", async (world) => {
  await world.addMany(2);
  const { downloads, fleet } = await open(world);
  const { out } = await runLine(await MemoryFleet.open(), "__complete fleetctl\tdescribe\tdevice\td", {
    openFleet: () => Promise.resolve(fleet),
  });
  assertEquals([out, downloads], ["d0\nd1\n", []]);
});

/** The same fleet, in which all history comes with its workloads. */
function withWholeHistory(fleet: FleetAccess): FleetAccess {
  return {
    ...fleet,
    deploymentChangeOutlines: fleet.deploymentChanges,
    async deploymentRollouts(name) {
      const history = await fleet.deploymentRollouts(name);
      return { ...history, found: await fleet.withWorkloads(history.found) };
    },
  };
}

/** The same fleet, in which no status vouches for a deployment, so that all its devices must be read. */
function withoutStatuses(fleet: FleetAccess): FleetAccess {
  const { store } = fleet;
  const list: typeof store.list = async (kind) =>
    (await store.list(kind)).map((one) => kind === "FleetDeployment" ? { ...one, status: undefined } : one);
  return { ...fleet, store: { ...store, get: store.get.bind(store), list } };
}

/** The same fleet, in which a stable rollout has had its last wave, which takes over a thousand devices. */
function pastWaves(fleet: FleetAccess): FleetAccess {
  const { store } = fleet;
  const list: typeof store.list = async (kind) =>
    (await store.list(kind)).map((one) => {
      const rollout = isStaged(one) ? one.status?.rollout : undefined;
      return isStable(rollout) ? { ...one, status: { ...one.status, rollout: { ...rollout, waves: [] } } } : one;
    });
  return {
    ...fleet,
    store: { ...store, get: store.get.bind(store), list },
    async rolloutRecord(kind, name) {
      const stored = await fleet.rolloutRecord(kind, name);
      if (stored.kind !== "value" || !isStable(stored.value)) return stored;
      const emptied = { wave: 4, size: undefined, offered: [], started: [], succeeded: [], soaks: [] };
      const cohorts = stored.value.cohorts?.map((cohort) => defined({ ...cohort, ...emptied }));
      return { ...stored, value: defined({ ...stored.value, cohorts }) };
    },
  };
}

const labeled = (labels: Record<string, string>) => (device: Device): Device => (
  { ...device, metadata: { ...device.metadata, labels: { ...device.metadata.labels, ...labels } } }
);
const inGroups = (...groups: string[]) => (device: Device): Device => ({ ...device, spec: { ...device.spec, groups } });
const EDITS = [
  labeled({ note: "moved" }),
  labeled({ site: "dock" }),
  labeled({ canary: "true" }),
  inGroups("edge"),
  inGroups("edge", "more"),
  inGroups(),
  (device: Device): Device => ({ ...device, spec: { groups: device.spec.groups, metered: true } }),
];

/** Compares the previews of edits. Returns those that were predicted without reading all targets. */
async function comparePreviews(fleet: FleetAccess, names: readonly string[]): Promise<FleetImpact[]> {
  const kinds = ["Device", "AgentRelease", "FleetDeployment"] as const;
  const before = (await Promise.all(kinds.map((kind) => fleet.store.list(kind)))).flat();
  const cheap: FleetImpact[] = [];
  for (const [name, edit] of names.flatMap((name) => EDITS.map((edit) => [name, edit] as const))) {
    const change = { before, after: changeResources(before, { kind: "Device", names: [name] }, edit) };
    const sources = await readRolloutSources(fleet, change);
    const isIdle = changesIdleLabels(before.filter((one) => isStaged(one) || one.metadata.name === name), change.after);
    if (!isIdle && !sources.values().some(({ latecomers }) => latecomers)) continue;
    const whole = await readRolloutSources(fleet, change, [...sources.keys()]);
    const [impact, wanted] = [sources, whole].map((one) => fleetImpact(before, change.after, [], fleet.nowMs(), one));
    assertEquals(impact, wanted, `edit ${EDITS.indexOf(edit)} of ${name}`);
    if (isIdle && wanted !== undefined) {
      const lines = startLines(effectiveStarts(wanted), (text) => text);
      assertEquals([wanted.newAttempts, wanted.workloadsChanged, lines], [0, 0, []], `idle edit of ${name}`);
    }
    if (impact !== undefined) cheap.push(impact);
  }
  return cheap;
}

function disturb(world: ContainerFleet, dice: Dice): Promise<unknown> {
  const device = dice.pick(world.devices);
  const workload = (tag: string) => image(tag, dice.pick([{}, SECRET, LABEL]));
  return dice.pick<() => Promise<unknown>>([
    () => world.deploy(workload(dice.pick([..."abcd"]))),
    () => world.deploy(workload(dice.pick([..."abcd"]))),
    () => world.deploy(workload(dice.pick(["a", "flaky", "missing", "crash"]))),
    () => world.deploy({ paused: dice.chance(0.4) }),
    () => world.apply({ version: `2.${dice.below(3)}.0`, soakSeconds: 0, paused: dice.chance(0.2) }),
    () => Promise.resolve(device.isOnline = !device.isOnline),
    () => fleetctl(world, `device hold ${device.id} --reason test`),
    () => fleetctl(world, `device unhold ${device.id}`),
    () => fleetctl(world, `secret set key --group edge --timeout ${1 + dice.below(99)}`),
    () => world.edit(device.id, { site: "mall" }, dice.pick([[], ["edge"]])),
  ])();
}

const [FIRST_SEED = 1, LAST_SEED = 4] = Deno.env.get("READS_SEEDS")?.split("-").map(Number) ?? [];
for (let seed = FIRST_SEED; seed <= LAST_SEED; seed++) {
  containerTest(`findings and previews are the same as after reading everything (seed ${seed})`, async (world) => {
    const dice = new Dice(seed);
    await world.add("spare");
    await world.edit("spare", {}, []);
    await running(world, 6, image("a", dice.pick([{}, SECRET, LABEL])));
    const { fleet } = await open(world);
    const cheap = await comparePreviews(pastWaves(fleet), ["spare", "d1"]);
    assert(cheap.some(({ rollouts }) => rollouts[0]?.wave === 1), "no new target was predicted alone");
    for (let step = 0; step < 10; step++) {
      await disturb(world, dice);
      await world.run(dice.pick([3, 12, 40]));
      const { id } = dice.pick(world.devices);
      await comparePreviews(dice.chance(0.7) ? pastWaves(fleet) : fleet, ["spare", id]);
      for (const line of ["status -o json", `describe device ${id}`, "deployment undo web --dry-run"]) {
        assertEquals(await run(fleet, line), await run(withWholeHistory(fleet), line), line);
      }
      for (const line of ["secret list -o json", "secret set key --group edge --dry-run"]) {
        assertEquals(await run(fleet, line), await run(withoutStatuses(fleet), line), line);
      }
    }
  });
}
