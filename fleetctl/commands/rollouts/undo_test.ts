import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { AgentReleaseSpec } from "../../../contracts/releases/agent_release.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { rolloutHistoryKey, type RolloutHistoryRecord } from "../../../contracts/history/history_records.ts";
import { STABLE_VERSIONS_PREFIX } from "../../../contracts/history/stable_versions.ts";
import { contentOf, versionOf } from "../../../fleet/history/content.ts";
import { offersUndo } from "../../../fleet/history/rollback_targets.ts";
import type { StagedKind, StagedResource } from "../../../fleet/ports/resource_store.ts";
import { recordOf } from "../../../fleet/rollout/rollout_history.ts";
import { Tally } from "../../../fleet/rollout/tally.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { ARTIFACT, deployment, digest, release } from "../../../testing/samples/operator_samples.ts";
import { EXIT } from "../../errors.ts";

function agent(digit: string, url = `https://artifacts.example/${digit}`, changes: Partial<AgentReleaseSpec> = {}) {
  const artifacts = [{ ...ARTIFACT, url, sha256: digest(digit) }];
  return release({ name: "x", version: `1.${digit}.0`, artifacts, ...changes });
}

function web(tag: string) {
  return deployment({ name: "x", podmanV0: { containers: [{ name: "app", image: `registry.example/app:${tag}` }] } });
}

/** Applies a resource named x. With `outcome`, also records its rollout as the operator would. */
async function rollOut(fleet: MemoryFleet, resource: StagedResource, outcome?: Partial<RolloutHistoryRecord>) {
  const { kind, spec } = resource;
  const manifest = bytesOf({ ...resource, metadata: { name: "x", labels: resource.metadata.labels } });
  assertEquals((await runLine(fleet, "apply -f -", { readInput: () => Promise.resolve(manifest) })).code, EXIT.ok);
  if (outcome === undefined) return;
  const { generation, uid } = (await stored(fleet, kind)).metadata;
  const sample = recordOf({ resource: release({ name: "x" }), tally: new Tally(), startMs: 0 });
  const record = { ...sample, ...contentOf(spec), generation, uid, version: versionOf(spec), ...outcome };
  const key = rolloutHistoryKey(record, kind === "AgentRelease" ? "rollout" : "deployment-rollout");
  await fleet.reportAt(BUCKETS.taskHistory, key, record, 0);
}

async function stored(fleet: MemoryFleet, kind: StagedKind = "AgentRelease"): Promise<StagedResource> {
  const resource = await fleet.store.get(kind, "x");
  if (resource === null) throw new Error(`There is no ${kind} named x`);
  return resource;
}

/** Stores the list as the operator would, from the specs by generation. */
async function listStable(fleet: MemoryFleet, kind: StagedKind, specs: Record<number, StagedResource>, uid?: string) {
  const versions = Object.entries(specs).reverse().map(([generation, { spec }]) => ({
    digest: versionOf(spec),
    generation: Number(generation),
    ..."podmanV0" in spec ? contentOf(spec) : { release: contentOf(spec) },
  }));
  const list = { schema: 1, uid: uid ?? (await stored(fleet, kind)).metadata.uid, versions };
  await fleet.reportAt(BUCKETS.releaseRollout, `${STABLE_VERSIONS_PREFIX[kind]}x`, list, 0);
}

type Outcome = Partial<RolloutHistoryRecord>;
const STABLE = { good: true, current: 4 };
const SERVED = { current: 3 };
const DIED = { ...SERVED, died: { at: ago(0), devices: ["d0"] } };
const AT_CANARY = { current: 1, targets: 4, atCanaries: 1 };
const FOUR_ONLINE = [{}, {}, {}, {}];
const OFFLINE = { liveness: "Lost" } as const;
const ON_HOLD = { localHold: { reason: "repair", until: ago(-3_600_000) } };

/**
 * What an undo does after a stable version 1, these rollouts, and a version 9 that fails. It either goes back to a
 * generation, or offers two. The devices default to four online targets.
 */
const SKIPS: Record<string, [generations: number[], [tag: string, Outcome][], Partial<DeviceStatus>[]?]> = {
  "a version ran on over half of the targets": [[2, 1], [["2", SERVED]]],
  "a version ran on half of the targets": [[1], [["2", { current: 2 }]]],
  "the other targets are offline or on hold": [[2, 1], [["2", { current: 1 }]], [{}, OFFLINE, ON_HOLD]],
  "no target is online": [[2, 1], [["2", { current: 1 }]], [OFFLINE, OFFLINE]],
  "no target is online, and none ran the version": [[1], [["2", { current: 0 }]], [OFFLINE]],
  "no target is online, and the version stayed with its canary": [[1], [["2", AT_CANARY]], [OFFLINE, OFFLINE]],
  "most targets are off, and the version stayed with its canary": [[1], [["2", AT_CANARY]], [{}, OFFLINE, OFFLINE]],
  "half of the targets are off, and the canary is the other half": [[2, 1], [["2", AT_CANARY]], [{}, OFFLINE]],
  "most targets are on hold, and the canary is the rest": [[2, 1], [["2", AT_CANARY]], [{}, ON_HOLD, ON_HOLD]],
  "no target is online, and half were canaries": [[1], [["2", { current: 2, targets: 4, atCanaries: 2 }]], [OFFLINE]],
  "no target is online, and most were canaries": [[2, 1], [["2", { ...SERVED, targets: 5, atCanaries: 3 }]], [OFFLINE]],
  "no target is online, and only a retry stayed with its canary": [
    [2, 1],
    [["2", SERVED], ["3", AT_CANARY], ["2", AT_CANARY]],
    [OFFLINE],
  ],
  "installs failed on other devices": [[2, 1], [["2", { ...SERVED, failed: 3, heldBy: "BrakeApplied" }]]],
  "devices died": [[1], [["2", DIED]]],
  "a canary failed": [[1], [["2", { ...SERVED, heldBy: "CanaryFailed" }]]],
  "a canary restarted": [[1], [["2", { ...SERVED, heldBy: "CanaryRestarted" }]]],
  "a canary fell silent": [[1], [["2", { ...SERVED, heldBy: "CanarySilent" }]]],
  "a canary was withdrawn": [[2, 1], [["2", { ...SERVED, heldBy: "CanaryWithdrawn" }]]],
  "several versions served": [[3, 1], [["2", SERVED], ["3", SERVED], ["4", DIED]]],
  "the version was undone": [[3], [["2", SERVED], ["1", STABLE]]],
  "a later version was undone": [[2, 1], [["2", SERVED], ["3", SERVED], ["2", { current: 1 }]]],
  "the version was undone, and served again": [[4, 3], [["2", SERVED], ["1", STABLE], ["2", SERVED]]],
  "the version died after it had served": [[1], [["2", SERVED], ["3", {}], ["2", DIED]]],
  "the version served after it had died": [[4, 1], [["2", DIED], ["3", {}], ["2", SERVED]]],
  "the version served before the stable one": [[3], [["2", SERVED], ["3", STABLE]]],
  "the version that served is the present one": [[1], [["9", SERVED], ["3", SERVED]]],
};

for (const [noun, make] of [["release", agent], ["deployment", web]] as const) {
  const { kind } = make("1");
  const content = async (fleet: MemoryFleet) => contentOf((await stored(fleet, kind)).spec);

  Deno.test(`${noun} undo goes back past a bad rollout, ends a pause, and does not flip back`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("1"), { good: true });
    await rollOut(fleet, make("2"), { good: false });
    await rollOut(fleet, make("3"), { good: true });
    await runLine(fleet, `${noun} pause x`);
    assertEquals((await runLine(fleet, `${noun} undo x --dry-run`)).code, EXIT.ok);
    assertEquals(await content(fleet), contentOf(make("3").spec));
    assertMatch((await runLine(fleet, `${noun} undo x`)).out, /of generation 1( \(\S+\))?, and is no longer paused\n/);
    assertEquals([await content(fleet), (await stored(fleet, kind)).spec.paused], [contentOf(make("1").spec), false]);
    const again = await runLine(fleet, `${noun} undo x`);
    assertEquals([again.code, again.out, again.err.trimEnd().split("\n").length], [EXIT.conflict, "", 1]);
    assertStringIncludes(again.err, "is left to go back to");
    assertStringIncludes((await runLine(fleet, `${noun} history x`)).out, `: fleetctl ${noun} undo\n`);
  });

  Deno.test(`${noun} undo --to takes any rollout that the history lists`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("1"), { good: false });
    assertStringIncludes((await runLine(fleet, `${noun} undo x`)).err, `is on record; 'fleetctl delete ${noun} x'`);
    await rollOut(fleet, make("2"), { good: true });
    assertStringIncludes((await runLine(fleet, `${noun} undo x --to 2`)).out, "unchanged");
    assertStringIncludes((await runLine(fleet, `${noun} undo x --to 9`)).err, "no rollout of generation 9");
    assertEquals((await runLine(fleet, `${noun} undo x --to 1.1.0`)).code, EXIT.usage);
    assertEquals((await runLine(fleet, `${noun} undo y`)).code, EXIT.notFound);
    const { err } = await runLine(fleet, `${noun} undo x --to 1`);
    assertStringIncludes(err, "did not become stable");
    assertEquals(err.includes(`fleetctl ${noun} retry x`), noun === "release");
    assertEquals(await content(fleet), contentOf(make("1").spec));
  });

  Deno.test(`${noun} undo follows the stable versions, whatever the history says`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("1"), { good: true });
    await rollOut(fleet, make("2"));
    await rollOut(fleet, make("3"), { good: false });
    await rollOut(fleet, make("4"), { good: true });
    await rollOut(fleet, make("5"));
    await listStable(fleet, kind, { 2: make("2"), 3: make("3") });
    assertStringIncludes((await runLine(fleet, `${noun} history x`)).err, "but 'undo --to 2' goes back to it");
    for (const tag of ["3", "2"]) {
      assertEquals((await runLine(fleet, `${noun} undo x`)).err, "");
      assertEquals(await content(fleet), contentOf(make(tag).spec));
    }
    assertStringIncludes((await runLine(fleet, `${noun} undo x`)).err, "is left to go back to");
    fleet.lose(BUCKETS.taskHistory);
    await runLine(fleet, `${noun} undo x --to 3`);
    assertEquals(await content(fleet), contentOf(make("3").spec));
  });

  Deno.test(`${noun} undo asks the history only if the ${noun} has no list`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("1"), { good: true });
    await rollOut(fleet, make("2"));
    const dryRun = () => runLine(fleet, `${noun} undo x --dry-run`);
    await listStable(fleet, kind, {});
    assertEquals((await dryRun()).code, EXIT.conflict);
    await fleet.reportAt(BUCKETS.releaseRollout, `${STABLE_VERSIONS_PREFIX[kind]}x`, { schema: 99 }, 0);
    assertStringIncludes((await dryRun()).err, "list of stable versions is unreadable");
    await listStable(fleet, kind, { 7: make("7") }, crypto.randomUUID());
    assertMatch((await dryRun()).out, /of generation 1( \(\S+\))?\n/);
  });

  Deno.test(`${noun} undo --to reaches back past a deletion, and prefers the present ${noun}`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("1"), { good: true });
    await rollOut(fleet, make("2"), { good: true });
    await fleet.store.delete(kind, "x");
    await rollOut(fleet, make("3"), { good: true });
    for (const [generation, tag] of [[2, "2"], [1, "3"]] as const) {
      await runLine(fleet, `${noun} undo x --to ${generation}`);
      assertEquals(await content(fleet), contentOf(make(tag).spec));
    }
  });

  const afterRollouts = async (rollouts: [string, Outcome][], devices: Partial<DeviceStatus>[] = FOUR_ONLINE) => {
    const fleet = await MemoryFleet.open();
    for (const [tag, outcome] of [["1", STABLE] as const, ...rollouts]) await rollOut(fleet, make(tag), outcome);
    await rollOut(fleet, make("9"));
    for (const [index, status] of devices.entries()) {
      await fleet.device(`d${index}`, ["edge"], sampleDeviceStatus({ desiredRelease: "x", ...status }));
    }
    for (const id of ["e1", "e2"]) await fleet.device(id, ["office"], sampleDeviceStatus({ desiredRelease: "other" }));
    return fleet;
  };

  for (const [situation, [generations, rollouts, devices]] of Object.entries(SKIPS)) {
    const offersChoice = generations.length > 1;
    Deno.test(`${noun} undo ${offersChoice ? "offers a choice" : "goes straight back"} if ${situation}`, async () => {
      const { code, err, out } = await runLine(await afterRollouts(rollouts, devices), `${noun} undo x --yes`);
      const named = offersChoice ? err.match(/(?<=--to )\d+/g) : out.match(/(?<=of generation )\d+/g);
      assertEquals([code, named?.map(Number)], [offersChoice ? EXIT.usage : EXIT.ok, generations]);
    });
  }

  Deno.test(`${noun} undo changes nothing in place of a skip, and both commands that it prints work`, async () => {
    for (const [index, tag] of ["2", "1"].entries()) {
      const fleet = await afterRollouts([["2", SERVED]]);
      const terminal = Object.assign(new MemoryTerminal(), { answer: true });
      assertEquals((await runLine(fleet, `${noun} undo x`, { terminal })).code, EXIT.usage);
      const { code, err, out } = await runLine(fleet, `${noun} undo x --dry-run`);
      assertEquals([code, out, await content(fleet)], [EXIT.usage, "", contentOf(make("9").spec)]);
      await assertGolden(`fleetctl/${noun}_undo_choices.txt`, err);
      await runLine(fleet, err.match(/(?<=run: fleetctl ).*/g)?.[index] ?? "");
      assertEquals(await content(fleet), contentOf(make(tag).spec));
    }
  });

  Deno.test(`${noun} undo finds a skipped version without the stable one's record, and warns without a history`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("0"), SERVED);
    await rollOut(fleet, make("1"));
    await listStable(fleet, kind, { 2: make("1") });
    await rollOut(fleet, make("2"), SERVED);
    const dryRun = () => runLine(fleet, `${noun} undo x --dry-run`);
    assertEquals((await dryRun()).code, EXIT.ok);
    await rollOut(fleet, make("3"));
    assertEquals((await dryRun()).err.match(/--to \d+/g), ["--to 3", "--to 2"]);
    fleet.lose(BUCKETS.taskHistory);
    const { code, err } = await dryRun();
    assertEquals([code, err.includes("warning: cannot tell whether this undo skips")], [EXIT.ok, true]);
  });

  Deno.test(`advice offers ${noun} undo until the rollout has succeeded`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("2"));
    await listStable(fleet, kind, { 1: make("1"), 2: make("2") });
    const resource = await stored(fleet, kind);
    const offers = (phase: string) =>
      offersUndo({ ...resource, status: { failed: 3, rollout: { phase } } } as StagedResource, fleet.access);
    assertEquals([await offers("Observing"), await offers("Succeeded")], [true, false]);
  });

  Deno.test(`${noun} undo changes nothing if it is declined, or if a fix arrives while it asks`, async () => {
    const fleet = await MemoryFleet.open();
    await rollOut(fleet, make("1"), { good: true });
    await rollOut(fleet, make("2"));
    const terminal = Object.assign(new MemoryTerminal(), { answer: false });
    await runLine(fleet, `${noun} undo x`, { terminal });
    assertEquals([terminal.questions.length, await content(fleet)], [1, contentOf(make("2").spec)]);
    terminal.confirm = () => rollOut(fleet, make("3")).then(() => true);
    await runLine(fleet, `${noun} undo x`, { terminal });
    assertStringIncludes(terminal.stderr, "it has just been changed to");
    assertEquals(await content(fleet), contentOf(make("3").spec));
  });
}

Deno.test("release undo says which devices go back at once and which in waves", async () => {
  const fleet = await MemoryFleet.open();
  await rollOut(fleet, agent("1"), { good: true });
  await rollOut(fleet, agent("2"));
  for (let index = 10; index < 27; index++) {
    const goodBinaries = index < 15 ? [digest("1")] : [];
    await fleet.device(`d${index}`, ["edge"], sampleDeviceStatus({ agentVersion: "1.2.0", goodBinaries }));
  }
  await assertGolden("fleetctl/release_undo.txt", (await runLine(fleet, "release undo x --dry-run")).out);
  assertStringIncludes((await runLine(fleet, "release undo x")).out, "at once: 5 devices");
});

Deno.test("release undo takes the newest URL, and warns of its signature and of Flux", async () => {
  const fleet = await MemoryFleet.open();
  await rollOut(fleet, agent("1", "https://artifacts.example/1?sig=old"), { good: true });
  const renewed = agent("1", "https://artifacts.example/1?sig=renewed");
  await rollOut(fleet, renewed);
  const bad = agent("2", undefined, { priority: 7 });
  await rollOut(fleet, { ...bad, metadata: { ...bad.metadata, labels: { "kustomize.toolkit.fluxcd.io/name": "f" } } });
  const preview = await runLine(fleet, "release undo x --dry-run");
  assertEquals(preview.out.includes("renewed"), false);
  const { err } = await runLine(fleet, "release undo x");
  assertEquals([err, err.match(/may have expired|Flux manages/g)?.length], [preview.err, 2]);
  assertEquals((await stored(fleet)).spec, { ...renewed.spec, priority: 7 });
});

Deno.test("release undo tells the binaries of one version apart, but not their URLs", async () => {
  const fleet = await MemoryFleet.open();
  const rebuilt = (url?: string) => agent("3", url, { version: "1.2.0" });
  await rollOut(fleet, rebuilt("https://mirror.example/3"));
  await listStable(fleet, "AgentRelease", { 1: agent("1"), 2: agent("2"), 3: rebuilt() });
  await runLine(fleet, "release undo x");
  assertEquals((await stored(fleet)).spec, agent("2").spec);
});

Deno.test("deployment undo says that it leaves a changed secret as it is", async () => {
  const fleet = await MemoryFleet.open();
  await rollOut(fleet, web("2"));
  await listStable(fleet, "FleetDeployment", { 1: web("1") });
  const valueChange = { type: "secret", name: "token", group: "edge" } as const;
  const status = { targets: 0, ready: 0, failed: 0, pending: 0, observedGeneration: 1, conditions: [], valueChange };
  const { resourceVersion } = (await stored(fleet, "FleetDeployment")).metadata;
  await fleet.store.replaceStatus("FleetDeployment", "x", status, resourceVersion);
  assertStringIncludes((await runLine(fleet, "deployment undo x")).err, "secret token of group edge has changed too");
});

Deno.test("release undo finds the artifacts of a rollout that an earlier operator recorded", async () => {
  const fleet = await MemoryFleet.open();
  await rollOut(fleet, agent("1"), { artifacts: undefined as never, good: undefined as never, targets: 3, current: 3 });
  await rollOut(fleet, agent("2"));
  await runLine(fleet, "release undo x");
  assertEquals((await stored(fleet)).spec, agent("1").spec);
});
