/** The `undo` of the previous `fleetctl` against today's operator. */
import { assertEquals } from "@std/assert";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { testWithRelease } from "./kept_releases.ts";
import { MixedFleet, operatorLogin, resource, runWell, untilShown } from "./mixed_fleet.ts";

testWithRelease(
  "its fleetctl goes back to the workloads that either release has recorded",
  async (release) => {
    await using mixed = await MixedFleet.start({ devices: { "device-1": {} } });
    const earlier = await FleetctlProgram.create({
      ...operatorLogin(mixed.fleet),
      program: release.programs.fleetctl.path,
    });
    const read = async (...args: string[]) => JSON.parse(await mixed.run(...args, "web", "-o", "json"));
    const present = async () => (await read("get", "deployment")).spec.podmanV0.containers[0].env.NAME;
    const recorded = (generation: number, good: boolean) =>
      untilShown(`the record of generation ${generation}`, async () => {
        const [latest] = (await read("deployment", "history")).rollouts;
        return latest?.generation === generation && latest.good === good;
      });
    const web = (NAME: string, image = "localhost/app:1") =>
      resource("FleetDeployment", "web", {
        allowedGroups: ["edge"],
        targetSelector: {},
        soakSeconds: 0,
        podmanV0: { containers: [{ name: "app", image, env: { NAME } }] },
      });
    const applyEarlier = async (document: unknown) => {
      const file = `${mixed.fleet.directory}/web.json`;
      await Deno.writeTextFile(file, JSON.stringify(document));
      await runWell(earlier, ["apply", "--yes", "-f", file]);
    };
    const undo = (...flags: string[]) => earlier.run(["deployment", "undo", "web", "--yes", ...flags]);

    await mixed.apply(resource("Device", "device-1", { groups: ["edge"] }));
    await applyEarlier(web("first"));
    await recorded(1, true);
    await mixed.apply(web("second"));
    await recorded(2, true);
    await mixed.apply(web("bad", "localhost/missing:1"));
    await recorded(3, false);

    assertEquals([(await undo()).code, await present()], [0, "second"]);
    await recorded(4, true);
    assertEquals([(await undo("--to", "1")).code, await present()], [0, "first"]);
  },
);
