/**
 * A fleet that an earlier release has left in the middle of its rollouts goes on under today's programs, and under a mix
 * of both. `fixtures/README.md` describes that fleet.
 */
import { assertEquals, assertNotEquals, assertObjectMatch } from "@std/assert";
import { agentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { deviceInfo } from "../../contracts/devices/device.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { reportedDeployments, untilReported } from "../../testing/agent/reported_deployments.ts";
import { keptScript } from "../../testing/builds/kept_script.ts";
import type { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { FAST_OPERATOR } from "../../testing/operator/fleet_operator.ts";
import { ScriptedDevice } from "../../testing/scripted/scripted_device.ts";
import { ScriptedWorkloads } from "../../testing/scripted/scripted_workloads.ts";
import { JoinedFleet } from "./joined_fleet.ts";
import { testWithRelease } from "./kept_releases.ts";
import { until } from "./mixed_fleet.ts";
import { JOINED_FLEETS, StoredRelease } from "./stored_release.ts";

/** A device of another architecture than the recorded one would be in a wave of its own. */
const OTHER_ARCH = Deno.build.arch === "x86_64" ? "" : " (skipped: the fleet was recorded on x86_64)";

const HELD = ["agent-held", "web-held", "db-held"];

/** Brings the scripted devices back as they were recorded. Their upgrades end once `finishUpgrades` is called. */
async function resumeScripted({ bus }: JoinedFleet, stored: StoredRelease) {
  const entries = await stored.entries();
  const documentOf = (bucket: string, id: string) =>
    entries.find((entry) => entry.bucket === bucket && entry.key === id)?.document;
  const ids = entries.filter(({ bucket, key }) => bucket === BUCKETS.deviceInfo && /^(?:shop|kiosk)-/.test(key))
    .map(({ key }) => key);
  const prepared = Promise.withResolvers<void>();
  const ending = new AbortController();
  const running: Promise<void>[] = [];
  const agents: ScriptedDevice[] = [];
  const changes: string[] = [];
  for (const id of ids) {
    const info = deviceInfo(documentOf(BUCKETS.deviceInfo, id), "");
    const agent = new ScriptedDevice(bus, id, {
      version: info.agentVersion,
      workloads: info.workloads,
      heartbeatMs: FAST_OPERATOR.heartbeatIntervalMs,
      prepared: prepared.promise,
    });
    const intent = documentOf(BUCKETS.upgradeIntent, id);
    const isUpgrading = documentOf(BUCKETS.upgradeStatus, id)?.["phase"] === "preparing";
    if (intent !== undefined && !isUpgrading) agent.executed.push(agentUpgradeAttempt(intent, ""));
    // It learns what it runs without a word, so that its recorded reports stay.
    let isBack = false;
    const workloads = new ScriptedWorkloads(bus, id, {
      outcome: (name) => {
        if (!isBack) return "silent";
        changes.push(`${id} ${name}`);
        return "ready";
      },
    });
    await workloads.take();
    isBack = true;
    running.push(agent.run(ending.signal), workloads.run(ending.signal));
    agents.push(agent);
  }
  return {
    ids,
    finishUpgrades: prepared.resolve,
    /** Each time that a device would have replaced a deployment's containers: `shop-11 web`. */
    changes: () => changes.toSorted(),
    /** The devices that have never been told to upgrade, and those that were told twice. */
    upgradedOtherThanOnce: () => agents.filter(({ executed }) => executed.length !== 1).map(({ id }) => id).sort(),
    async [Symbol.asyncDispose]() {
      ending.abort();
      await Promise.all(running);
    },
  };
}

/** What the engine was asked to do to containers, other than look at them. */
function touched({ calls }: FakeEngine): string[] {
  const names = calls.flatMap((call) => /^(?:create|start|stop|remove|rename) ([\w-]+)\./.exec(call)?.[1] ?? []);
  return [...new Set(names)].sort();
}

/** The values of the secrets that have arrived since the engine was restored. */
function arrived({ secretValues }: FakeEngine): string[] {
  return [...secretValues.values()].map((value) => new TextDecoder().decode(value)).sort();
}

async function rolloutOf(fleet: JoinedFleet, name: string) {
  const kind = name.startsWith("agent") ? "AgentRelease" : "FleetDeployment";
  return (await (await fleet.store()).get(kind, name))?.status?.rollout;
}

async function holdsOf(fleet: JoinedFleet) {
  return await Promise.all(HELD.map(async (name) => (await rolloutOf(fleet, name))?.hold?.id ?? "none"));
}

/** Starts a machine with the recorded join file, and checks that its container gets the group's secret and label. */
async function joinNewcomer(fleet: JoinedFleet, stored: StoredRelease, agent: string): Promise<string> {
  await fleet.install("newcomer", await fleet.recorded(stored, "join.json"));
  fleet.startAgent("newcomer", agent);
  const engine = fleet.engineOf("newcomer");
  const container = await until("the newcomer's container", () => engine.named("steady.app"));
  const id = container.labels["fleet.nationtech.io/device-id"] ?? "";
  await untilReported(fleet.bus, ["steady 1 ready"], id);
  assertEquals(arrived(engine), ["key of the office"]);
  assertObjectMatch(engine.specOf(container.id).env, { SITE: "town" });
  return id;
}

/** Lets the first wave of `db` succeed, and waits until `till-2` runs with the changed secret. */
async function finishSecretWave(fleet: JoinedFleet, scriptedIds: readonly string[], till: FakeEngine): Promise<void> {
  for (const id of scriptedIds) await fleet.endPending(id, "db", { phase: "ready" });
  await fleet.run("wait deployment db --for condition=Ready");
  assertEquals(arrived(till), ["second of db"]);
}

for (const stored of JOINED_FLEETS) {
  Deno.test(`${stored.name}: today's programs take the fleet over${OTHER_ARCH}`, {
    ignore: OTHER_ARCH !== "",
  }, async (t) => {
    await using fleet = await JoinedFleet.create();
    await fleet.restoreServer(stored);
    const holds = await holdsOf(fleet);
    const canary = await fleet.restoreMachine(stored, "till-1");
    const waiting = await fleet.restoreMachine(stored, "till-2");
    await using scripted = await resumeScripted(fleet, stored);
    await fleet.startControlPlane(await keptScript("fleet-operator"));
    const agent = await keptScript("fleet-agent");
    const store = await fleet.store();

    await t.step("devices log in with their keys, at the address that they have moved to", async () => {
      for (const id of ["till-1", "till-2"]) fleet.startAgent(id, agent);
      for (const id of ["till-1", "till-2"]) {
        await until(id, async () => (await store.get("Device", id))?.status?.agentVersion === "1.0.0");
      }
    });

    await t.step("the join file admits a device, which gets its secret and its registry login", async () => {
      const id = await joinNewcomer(fleet, stored, agent);
      const delivered = await snapshotMap(await fleet.bus.bucket(BUCKETS.deviceSecrets), `${id}.*`);
      const documents = [...delivered.values()].map(({ value }) => JSON.parse(new TextDecoder().decode(value)));
      assertEquals(documents.flatMap(({ password }) => password ?? []), ["password of the robot"]);
    });

    await t.step("a device that waited can be approved, and what was revoked stays out", async () => {
      for (const machine of ["applicant", "stolen"]) await fleet.restoreMachine(stored, machine);
      await fleet.install("intruder", await fleet.recorded(stored, "revoked-join.json"));
      await fleet.run("device approve --all");
      fleet.startAgent("applicant", agent);
      await fleet.startAgent("stolen", agent).printed(/this device is revoked/);
      await fleet.startAgent("intruder", agent).printed(/its token is revoked/);
      await until("the applicant's container", () => fleet.engineOf("applicant").named("steady.app"));
    });

    const soaked = ["kiosk-2", "kiosk-3", "kiosk-4", "kiosk-5"].map((id) => `${id} soaking`);
    await t.step("a soak ends, and the devices behind an unfinished wave keep waiting", async () => {
      await fleet.run("wait deployment soaking --for condition=Ready");
      assertEquals(scripted.changes(), soaked);
      assertEquals(scripted.upgradedOtherThanOnce(), ["kiosk-5", "shop-11"]);
      assertEquals([touched(canary), touched(waiting)], [[], []]);
    });

    const changesOf = (...names: string[]) =>
      [...soaked, ...names.flatMap((name) => [`shop-10 ${name}`, `shop-11 ${name}`])].sort();
    await t.step("waves that succeed widen, and only the devices that waited change", async () => {
      scripted.finishUpgrades();
      for (const id of scripted.ids) await fleet.endPending(id, "web", { phase: "ready" });
      await finishSecretWave(fleet, scripted.ids, waiting);
      await fleet.run("wait deployment web --for condition=Ready");
      await fleet.run("wait release agent --for condition=Ready");
      assertEquals(scripted.changes(), changesOf("db", "web"));
      assertEquals(scripted.upgradedOtherThanOnce(), ["kiosk-5"]);
      assertEquals([touched(canary), touched(waiting)], [[], ["db", "web"]]);
    });

    await t.step("holds last until a person lets their rollouts proceed", async () => {
      assertEquals([await holdsOf(fleet), holds.includes("none")], [holds, false]);
      const before = waiting.named("web-held.app")?.id;
      await fleet.run("release proceed agent-held --yes");
      for (const name of ["web-held", "db-held"]) await fleet.run(`deployment proceed ${name} --yes`);
      const expected = changesOf("db", "web", "db-held", "web-held");
      await until("the scripted devices", () => scripted.changes().length >= expected.length);
      await until("the upgrade of kiosk-5", () => scripted.upgradedOtherThanOnce().length === 0);
      await until("till-2", async () => {
        const reports = await reportedDeployments(fleet.bus, "till-2");
        const isReplaced = waiting.calls.filter((call) => /^start \w+-held\./.test(call)).length === 2;
        return isReplaced && reports.every(({ phase }) => phase === "ready");
      });
      assertEquals(scripted.changes(), expected);
      assertNotEquals(waiting.named("web-held.app")?.id, before);
      assertEquals(arrived(waiting), ["second of db", "second of db-held"]);
      assertEquals([touched(canary), touched(waiting)], [[], ["db", "db-held", "web", "web-held"]]);
    });
  });
}

testWithRelease("today's agent joins its control plane, and its agent gets a secret from today's", async (release) => {
  const stored = new StoredRelease(`${release.name}/joined`);
  await using fleet = await JoinedFleet.create();
  await fleet.restoreServer(stored);
  const till = await fleet.restoreMachine(stored, "till-2");
  await using scripted = await resumeScripted(fleet, stored);
  const stopEarlier = await fleet.startControlPlane(release.programs["fleet-operator"].path);
  await joinNewcomer(fleet, stored, await keptScript("fleet-agent"));
  await stopEarlier();

  await fleet.startControlPlane(await keptScript("fleet-operator"));
  fleet.startAgent("till-2", release.programs["fleet-agent"].path);
  await finishSecretWave(fleet, scripted.ids, till);
  assertEquals(touched(till), ["db"]);
});
