/** Today's deployments on devices with earlier agents. */
import { assertEquals, assertMatch, assertNotEquals, assertRejects } from "@std/assert";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { FAST_AGENT } from "../../testing/fleet/fleet.ts";
import { FIRST_RELEASE, testWithRelease } from "./kept_releases.ts";
import { IMAGE, MixedFleet, resource, untilShown } from "./mixed_fleet.ts";

testWithRelease(
  "an earlier agent runs no container without its limits, and runs it once it is upgraded",
  async (release) => {
    const { programs, version } = release;
    await using mixed = await MixedFleet.start({
      devices: { "device-1": { agent: { version, path: programs["fleet-agent"].path } } },
    });
    await mixed.place();
    const [engine] = mixed.engines.values();
    const before = engine?.all;
    await mixed.apply(resource("FleetDeployment", "web", {
      allowedGroups: ["edge"],
      targetSelector: {},
      podmanV0: { containers: [{ name: "app", image: "localhost/app:1", limits: { memoryMiB: 64 } }] },
    }));
    await untilReported(mixed.fleet.bus, ["web 2 failed UnknownWorkload"], "device-1");
    assertEquals(engine?.all, before);
    await mixed.release({ version: "1.2.0" });
    assertEquals(await mixed.ends("1.2.0"), ["complete"]);
    await untilReported(mixed.fleet.bus, ["web 2 ready"], "device-1");
    assertNotEquals(engine?.all, before);
  },
  { only: [FIRST_RELEASE] },
);

function webStoppingIn(stopTimeoutSeconds: number) {
  const podmanV0 = { containers: [{ name: "app", image: IMAGE, stopTimeoutSeconds }] };
  return resource("FleetDeployment", "web", { allowedGroups: ["edge"], targetSelector: {}, soakSeconds: 0, podmanV0 });
}

testWithRelease("apply refuses a long stop while the earlier operator runs", async ({ programs }) => {
  await using mixed = await MixedFleet.start({ devices: { "device-1": {} }, operator: programs["fleet-operator"] });
  await mixed.place();
  const refusal = await assertRejects(() => mixed.apply(webStoppingIn(31)));
  assertMatch(String(refusal), /spec\.podmanV0\.containers\[0\]\.stopTimeoutSeconds/);
  await mixed.apply(webStoppingIn(30));
  await untilReported(mixed.fleet.bus, ["web 2 ready"], "device-1");
});

testWithRelease(
  "the earlier agent keeps its containers at a long stop, and is withheld during one",
  async (release) => {
    const { programs: { "fleet-agent": program }, version } = release;
    await using mixed = await MixedFleet.start({ devices: { "device-1": { agent: { version, path: program.path } } } });
    await mixed.place();
    const [engine] = mixed.engines.values();
    const before = engine?.all;
    await mixed.apply(webStoppingIn(600));
    await untilReported(mixed.fleet.bus, ["web 2 failed UnknownWorkload"], "device-1");
    assertEquals(engine?.all, before);
    await mixed.release({ version: "1.2.0" });
    assertEquals(await mixed.ends("1.2.0"), ["complete"]);
    await untilReported(mixed.fleet.bus, ["web 2 ready"], "device-1");

    await mixed.releaseProgram(version, program);
    for (const command of ["describe device device-1", "status", "release devices agent -o wide"]) {
      const namesCure = async () => /release\s+a\s+newer\s+agent/.test(await mixed.run(command));
      await untilShown(`the cure in ${command}`, namesCure);
    }
    assertEquals((await mixed.fleet.status("device-1"))?.targetVersion, "1.2.0");
    await mixed.apply(webStoppingIn(30));
    assertEquals(await mixed.ends(version), ["complete"]);
    await untilReported(mixed.fleet.bus, ["web 3 ready"], "device-1");
  },
);

testWithRelease("a container that restarts under its agent stops the change at the canary", async (release) => {
  const agent = { version: release.version, path: release.programs["fleet-agent"].path };
  const agentBounds = { ...FAST_AGENT, workloadResyncMs: 200 };
  await using mixed = await MixedFleet.start({ devices: { canary: { agent, agentBounds }, other: { agent } } });
  await mixed.place();
  await mixed.run("wait", "deployment", "web", "--for", "condition=Ready");
  await mixed.run("label", "device", "canary", "canary=true");
  const [canary, other] = mixed.engines.values();
  const before = other?.all;
  const podmanV0 = { containers: [{ name: "app", image: "localhost/app:1", env: { CRASHES: "soon" } }] };
  await mixed.apply(
    resource("FleetDeployment", "web", { allowedGroups: ["edge"], targetSelector: {}, podmanV0, soakSeconds: 600 }),
  );
  await untilReported(mixed.fleet.bus, ["web 2 ready"], "canary");
  canary?.restart(canary.all[0]?.id ?? "");
  await untilReported(mixed.fleet.bus, ["web 2 failed ContainerRestarts"], "canary");
  await untilShown("the hold", async () => (await mixed.run("describe", "deployment", "web")).includes("CanaryFailed"));
  await mixed.run("deployment", "undo", "web", "--yes");
  await untilReported(mixed.fleet.bus, ["web 3 ready"], "canary");
  assertEquals(other?.all, before);
});
