/** The previous agent takes over a device in the middle of a deployment's change. */
import { assertEquals } from "@std/assert";
import { engineError } from "../../agent/podman/engine_error.ts";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { containerOf } from "../../testing/samples/workload_samples.ts";
import { testWithRelease } from "./kept_releases.ts";
import { MixedFleet, resource, until } from "./mixed_fleet.ts";

testWithRelease(
  "the current agent restarts no container after its agent has finished a switch",
  async (release) => {
    await using mixed = await MixedFleet.start({ devices: { "device-1": {} } });
    const [engine] = mixed.engines.values();
    if (engine === undefined) throw new Error("the device has no engine");
    await mixed.place();
    // The old container is gone, and one of the two new ones runs. The other's start never returns.
    const killed = Promise.withResolvers<void>();
    using _ = { [Symbol.dispose]: () => killed.resolve() };
    engine.before = async (_, what) => {
      if (what !== "start web.side_next") return;
      engine.before = () => {};
      await killed.promise;
      throw engineError("E_ENGINE_REFUSED", "Cannot start it: the agent has gone");
    };
    await mixed.apply(resource("FleetDeployment", "web", {
      allowedGroups: ["edge"],
      targetSelector: {},
      podmanV0: { containers: [containerOf("api"), containerOf("side")] },
    }));
    await until("the switch", () => engine.calls.includes("start web.side_next"));
    await mixed.releaseProgram(release.version, release.programs["fleet-agent"]);
    assertEquals(await mixed.ends(release.version), ["complete"]);
    await untilReported(mixed.fleet.bus, ["web 2 ready"], "device-1");
    const containers = engine.all;
    assertEquals(containers.map(({ name, phase }) => `${name} ${phase}`).sort(), [
      "web.api running",
      "web.side running",
    ]);
    await mixed.release({ version: "1.2.0" });
    assertEquals(await mixed.ends("1.2.0"), ["complete"]);
    await mixed.apply(resource("FleetDeployment", "other", {
      allowedGroups: ["edge"],
      targetSelector: {},
      podmanV0: { containers: [containerOf("app")] },
    }));
    await untilReported(mixed.fleet.bus, ["other 1 ready", "web 2 ready"], "device-1");
    assertEquals(engine.all.filter(({ name }) => name.startsWith("web.")), containers);
  },
);
