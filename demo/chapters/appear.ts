/**
 * First chapter: devices appear, get a group, and upgrade.
 *
 * @module
 */
import { expectEqual, tally } from "../expectation.ts";
import type { Story } from "../story.ts";
import { checkEveryUpgrade } from "./every_upgrade.ts";
import { DEVICE_IDS, GROUP } from "../fleet/demo_fleet.ts";

const VERSION = "1.1.0";

export async function appearAndUpgrade(story: Story): Promise<void> {
  const { screen, world } = story;
  screen.heading("1. Five devices register and upgrade");
  screen.say(
    "Each device runs an updater and an agent. When an agent first reports to NATS, the operator registers a " +
      "Device for it. A new device has no groups, so nothing targets it yet.",
  );
  for (const id of DEVICE_IDS) {
    await story.deviceStatus(
      id,
      "registration",
      ({ step, liveness, desiredReason }) =>
        step === undefined && liveness === "Online" && desiredReason === "NoGroups",
    );
  }
  screen.command(`export PATH=${world.directory}:$PATH FLEETCTL_CONFIG=${world.fleetctl.configFile}`);
  screen.command(`cd ${world.manifests}`);
  await story.fleetctl("get", "devices");
  const devices = await world.devices();
  story.check(expectEqual(
    "devices without a group",
    `${DEVICE_IDS.length} x agent 1.0.0, NoGroups`,
    tally(devices.map(({ status }) => `agent ${status?.agentVersion}, ${status?.desiredReason}`)),
  ));
  await giveGroup(story);
  await upgradeAll(story);
}

async function giveGroup(story: Story): Promise<void> {
  story.screen.say(`You decide which devices belong to the fleet. Add all five to the group "${GROUP}":`);
  await story.fleetctl("apply", "-f", "devices.yaml");
}

async function upgradeAll(story: Story): Promise<void> {
  const { screen, world } = story;
  const release = await world.publish({ name: "agent-1-1", build: { version: VERSION } });
  story.artifactBytes = release.artifactBytes;
  screen.say("A release specifies an agent version, its URL and SHA-256, and the devices that should run it:");
  screen.command(`cat ${release.file}`);
  screen.output(release.text);
  await story.fleetctl("apply", "-f", release.file, "--dry-run");
  screen.say(
    "Once you apply it, the operator writes an attempt for each device. The agent passes it to the updater, " +
      "which downloads and verifies the artifact, runs its self-test, stops the old agent, switches a link and " +
      "starts the new one. The upgrade is committed only when the new agent reports READY.",
  );
  await story.fleetctl("apply", "-f", release.file);
  await checkEveryUpgrade(story, VERSION);
  await story.fleetctl("get", "releases");
}
