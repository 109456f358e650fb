/** Today's programs work with what a preview of 0.2.0 was the first to store. `fixtures/README.md` describes it. */
import { assertArrayIncludes, assertEquals, assertObjectMatch } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { isTerminalRun } from "../../contracts/tasks/task_run.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { nameOf } from "../../testing/builds/earlier_release.ts";
import { keptScript } from "../../testing/builds/kept_script.ts";
import { Fleet } from "../../testing/fleet/fleet.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { succeeds } from "../../testing/fleetctl/run_command.ts";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import { STABLE_VERSIONS_PREVIEW, testWithRelease } from "./kept_releases.ts";
import { type Manifest, MixedFleet, operatorLogin, resource, until } from "./mixed_fleet.ts";
import { StoredRelease } from "./stored_release.ts";

const stored = new StoredRelease(nameOf(STABLE_VERSIONS_PREVIEW));
const entries = await stored.entries();

Deno.test(`${stored.name}: today's operator and fleetctl take over`, async (t) => {
  await using fleet = await Fleet.start({ deviceIds: [] });
  await stored.putInto(fleet.bus);
  const program = await keptScript("fleet-operator");
  await using operator = await FleetOperator.create({ ...operatorLogin(fleet), fleetSize: 10, program });
  operator.start();
  const { configFile } = await FleetctlProgram.create({
    ...operatorLogin(fleet),
    program: await keptScript("fleetctl"),
  });
  const store = new EmbeddedStore(await fleet.bus.bucket(BUCKETS.resources));

  await t.step("an open reboot ends at its deadline, and a finished one counts as no system upgrade", async () => {
    const open = await until("the open reboot to end", async () => {
      const status = (await store.get("TaskRun", "rebooting"))?.status;
      return status !== undefined && isTerminalRun(status.phase) ? status : null;
    });
    assertObjectMatch(open, { phase: "Failed", targets: 1 });
    assertObjectMatch({ ...(await store.get("TaskRun", "rebooted"))?.status }, { phase: "Complete", succeeded: 1 });
    assertEquals((await store.get("Device", "device-1"))?.status?.systemUpgradedAt, undefined);
  });

  await t.step("an undo goes back to the stable version of a deployment or a release", async () => {
    await succeeds(`--config ${configFile} deployment undo owned --yes`);
    const [container] = (await store.get("FleetDeployment", "owned"))?.spec.podmanV0.containers ?? [];
    assertEquals([container?.env, container?.volumes?.[0]?.uid], [{ EDITION: "1" }, 1_000]);
    await succeeds(`--config ${configFile} release undo agent --yes`);
    assertEquals((await store.get("AgentRelease", "agent"))?.spec.version, "0.2.0");
  });
});

Deno.test(`${stored.name}: the recording has an entry of schema 5, stable versions and a reboot's intent`, () => {
  const documentsIn = (name: string) => entries.filter(({ bucket }) => bucket === name).map(({ document }) => document);
  const entry = documentsIn(BUCKETS.desiredState).find(({ name }) => name === "owned");
  const reboots = documentsIn(BUCKETS.systemUpgradeIntent).filter(({ operation }) => operation === "RebootV1");
  assertEquals(entry?.["schema"], 5);
  assertArrayIncludes(entries.map(({ key }) => key), ["_stable-deployment.owned", "_stable-release.agent"]);
  assertEquals(reboots.map(({ deviceId }) => deviceId), ["mute"]);
});

testWithRelease("an earlier agent takes today's agent, and a container of schema 5 keeps running", async (release) => {
  const { programs, version } = release;
  const agent = { version, path: programs["fleet-agent"].path };
  await using mixed = await MixedFleet.start({
    devices: { "device-1": { agent, updater: [programs["fleet-updater"].path] } },
  });
  await mixed.place();
  const recorded = entries.find(({ key }) => key === "fleetdeployment.owned");
  await mixed.apply(resource("FleetDeployment", "owned", recorded?.document["spec"] as Manifest));
  await untilReported(mixed.fleet.bus, ["owned 1 ready", "web 1 ready"], "device-1");
  const [engine] = mixed.engines.values();
  const containers = engine?.all;
  await mixed.release({ version: "1.2.0" });
  assertEquals(await mixed.ends("1.2.0"), ["complete"]);
  assertEquals([await mixed.versions(), engine?.all], [["1.2.0"], containers]);
}, { only: [STABLE_VERSIONS_PREVIEW] });
