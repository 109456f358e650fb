/** How `fleetctl` tells the age of real programs: devices by their release numbers, and the operator by its record. */
import { assertEquals, assertRejects } from "@std/assert";
import { RELEASE_NUMBER } from "../../contracts/core/release_number.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { outdatedPrograms } from "../../fleet/devices/health/outdated.ts";
import { FIRST_RELEASE, PREVIOUS_RELEASE, testWithRelease } from "./kept_releases.ts";
import { IMAGE, MixedFleet, resource, untilShown } from "./mixed_fleet.ts";

for (const [commit, outdated] of [[FIRST_RELEASE, ["agent"]], [PREVIOUS_RELEASE, []]] as const) {
  testWithRelease(
    `its device is ${outdated.length > 0 ? "" : "not "}outdated, and today's is numbered`,
    async (release) => {
      const agent = { version: release.version, path: release.programs["fleet-agent"].path };
      const updater = [release.programs["fleet-updater"].path];
      await using mixed = await MixedFleet.start({
        devices: { earlier: { agent, updater }, mixed: { updater }, today: {} },
      });
      let devices: Device[] = [];
      await untilShown("three ready devices", async () => {
        devices = JSON.parse(await mixed.run("get", "devices", "-o", "json")).items;
        return devices.filter(({ status }) => status?.updaterVersion !== undefined && status.step === undefined)
          .length === 3;
      });
      const [earlier, , today] = devices.map(({ status }) => status);
      assertEquals([today?.agentReleaseNumber, today?.updaterReleaseNumber], [RELEASE_NUMBER, RELEASE_NUMBER]);
      assertEquals(earlier?.agentReleaseNumber, undefined);
      assertEquals<unknown>(devices.map(({ status }) => status && outdatedPrograms(status)), [
        outdated,
        outdated.length > 0 ? ["updater"] : [],
        [],
      ]);
    },
    { only: [commit] },
  );
}

testWithRelease("apply refuses a field that its operator does not know", async ({ programs }) => {
  await using mixed = await MixedFleet.start({ devices: { today: {} }, operator: programs["fleet-operator"] });
  await mixed.place();
  const podmanV0 = { containers: [{ name: "app", image: IMAGE, stopTimeoutSeconds: 31 }] };
  const slow = resource("FleetDeployment", "slow", { allowedGroups: ["edge"], targetSelector: {}, podmanV0 });
  await assertRejects(() => mixed.apply(slow), Error, "spec.podmanV0.containers[0].stopTimeoutSeconds: fleet-operator");
});
