/** The operator of the previous release beside today's agents and `fleetctl`, and the two operators after one another. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { keptScript } from "../../testing/builds/kept_script.ts";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { CANARY_LABEL, CANARY_VALUE, isTerminalRun } from "../../contracts/tasks/task_run.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { ScriptedDevice } from "../../testing/scripted/scripted_device.ts";
import { ScriptedSystem } from "../../testing/scripted/scripted_system.ts";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import type { EarlierRelease } from "../../testing/builds/earlier_release.ts";
import { testWithRelease } from "./kept_releases.ts";
import { MixedFleet, operatorLogin, resource, runWell, until } from "./mixed_fleet.ts";
import { importTestSupport } from "./earlier_test_support.ts";

/** A fleet with the rights and the operator of the earlier release, which runs, today's, which does not yet, and `fleetctl` of both releases. */
async function startFleet(release: EarlierRelease, deviceIds: readonly string[]) {
  const { programs } = release;
  // Who runs a fleet gives devices their rights once, and again when a release needs others.
  const { fleetAccountsConfig: accounts }: typeof import("../../testing/servers/nats/server_config.ts") =
    await importTestSupport(release, "server_config.ts");
  const devices = Object.fromEntries(deviceIds.map((id) => [id, {}]));
  const mixed = await MixedFleet.start({ devices, operator: programs["fleet-operator"], accounts });
  const login = operatorLogin(mixed.fleet);
  const today = await FleetOperator.create({
    ...login,
    name: "today",
    fleetSize: 10,
    program: await keptScript("fleet-operator"),
  });
  const earlierFleetctl = await FleetctlProgram.create({ ...login, program: programs.fleetctl.path });
  return {
    mixed,
    earlier: mixed.operator,
    today,
    earlierFleetctl,
    async [Symbol.asyncDispose]() {
      await today.stop();
      await mixed[Symbol.asyncDispose]();
    },
  };
}

async function exchange(present: FleetOperator, next: FleetOperator): Promise<void> {
  await present.stop();
  next.start();
}

testWithRelease("today's devices work with the earlier operator, and operators follow one another", async (release) => {
  await using fleet = await startFleet(release, ["device-1"]);
  const { earlier, earlierFleetctl, mixed, today } = fleet;
  const device = mixed.fleet.device("device-1");
  await mixed.place();
  // A release that is taken back: the fleet returns to the agent before.
  await mixed.releaseProgram(release.version, release.programs["fleet-agent"]);
  assertEquals(await mixed.ends(release.version), ["complete"]);
  const agent = await device.agentPid();

  await exchange(earlier, today);
  await mixed.place(2);
  assertEquals(await device.agentPid(), agent, "the agent was left alone");
  await mixed.release({ version: "2.0.0" });
  assertEquals(await mixed.ends("2.0.0"), ["complete"]);

  // Another size makes the earlier operator update every stream.
  await today.stop();
  const { bus } = mixed.fleet;
  await bus.ensureBuckets(BUCKET_SPECS, 7, 1);
  earlier.start();
  await mixed.place(3);
  await until("the agent to hold no consumer", async () => {
    const { consumers } = await bus.core.apiCall("$JS.API.CONSUMER.NAMES.KV_desired-state", null, "list consumers");
    return !JSON.stringify(consumers).includes("device-1_");
  });
  assertStringIncludes(await runWell(earlierFleetctl, ["describe", "device", "device-1"]), "UpToDate");
  await runWell(earlierFleetctl, ["delete", "deployment", "web"]);
  await until("its containers to go", () => mixed.engines.get("device-1")?.all.length === 0);
  assertEquals(await device.selectedVersion(), "2.0.0");
});

testWithRelease("a run that one operator began is finished by the other", async (release) => {
  await using fleet = await startFleet(release, []);
  const { earlier, earlierFleetctl, mixed, today } = fleet;
  const { bus } = mixed.fleet;
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  const ending = new AbortController();
  let gate = Promise.withResolvers<void>();
  const systems = ["canary", "other"].map((id) => new ScriptedSystem(bus, id, { gate: () => gate.promise }));
  const running = systems.flatMap((system) => [
    new ScriptedDevice(bus, system.id, { capabilities: ["https", "AptFullUpgradeV1"] }).run(ending.signal),
    system.run(ending.signal),
  ]);
  await using devices = new AsyncDisposableStack();
  devices.defer(async () => {
    ending.abort();
    await Promise.all(running);
  });
  await mixed.apply(
    resource("Device", "canary", { groups: ["edge"] }, { [CANARY_LABEL]: CANARY_VALUE }),
    resource("Device", "other", { groups: ["edge"] }),
  );
  for (const { id } of systems) {
    await until(
      `${id} to be known`,
      async () => (await store.get("Device", id))?.status?.capabilities?.length === 2,
    );
  }

  for (const [name, present, next] of [["first", earlier, today], ["second", today, earlier]] as const) {
    const before = systems.map(({ executed }) => executed.length);
    await mixed.run("task", "run", name, "--group", "edge", "--yes");
    await until("the canary to begin", () => systems[0]?.executed.length === (before[0] ?? 0) + 1);
    await exchange(present, next);
    gate.resolve();
    const run = await until(`${name} to end`, async () => {
      const found = await store.get("TaskRun", name);
      return found?.status !== undefined && isTerminalRun(found.status.phase) ? found : null;
    });
    assertEquals([run.status?.phase, run.status?.reason, run.status?.succeeded], ["Complete", "AllSucceeded", 2]);
    assertEquals(systems.map(({ executed }) => executed.length), before.map((count) => count + 1));
    gate = Promise.withResolvers();
  }
  for (const program of [earlierFleetctl, mixed.fleetctl]) {
    const { items } = JSON.parse(await runWell(program, ["task", "history", "-o", "json"]));
    assertEquals(items.map(({ name }: { name: string }) => name).sort(), ["first", "second"]);
  }
});
