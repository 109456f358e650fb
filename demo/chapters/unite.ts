/**
 * Last chapter: one good release brings all devices to one version.
 *
 * @module
 */
import { expectEqual, tally } from "../expectation.ts";
import type { Story } from "../story.ts";
import { checkEveryUpgrade } from "./every_upgrade.ts";
import { DEVICE_IDS } from "../fleet/demo_fleet.ts";

const VERSION = "2.0.0";
const NAME = "agent-2-0";
const PRIORITY = 30;

export async function uniteFleet(story: Story): Promise<void> {
  const { screen, world } = story;
  screen.heading("5. One good release for all");
  screen.say(
    "Earlier failures do not block the next release. This one has the highest priority, so it wins on all five " +
      "devices even though the bad releases still exist. The canary goes first, and the others follow.",
  );
  const release = await world.publish({ name: NAME, build: { version: VERSION }, priority: PRIORITY });
  await story.fleetctl("apply", "-f", release.file);
  await checkEveryUpgrade(story, VERSION);
  await story.fleetctl("get", "devices");
  await story.fleetctl("get", "releases");
  const devices = await world.devices();
  story.check(expectEqual(
    "final state",
    `${DEVICE_IDS.length} x agent ${VERSION}, UpToDate, Online`,
    tally(devices.map(({ status }) => `agent ${status?.agentVersion}, ${status?.desiredReason}, ${status?.liveness}`)),
  ));
}
