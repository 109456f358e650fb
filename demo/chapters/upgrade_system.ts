/**
 * Last chapter: a task upgrades the operating system of every device, and reboots it.
 *
 * @module
 */
import { isTerminalSystemPhase } from "../../contracts/updater/system_upgrade.ts";
import { expectEqual } from "../expectation.ts";
import { DEVICE_IDS, GROUP } from "../fleet/demo_fleet.ts";
import type { Story } from "../story.ts";
import { checkContainers } from "./deploy.ts";

const NAME = "patch-1";

export async function upgradeSystems(story: Story): Promise<void> {
  const { screen, world } = story;
  screen.heading("7. A system upgrade with a reboot (apt and the reboot are simulated)");
  screen.say(
    "The updater upgrades all packages and reboots, at most once per task. The canary goes first, and the others " +
      "wait until it is back. Here the packages are invented, and a reboot restarts only that device's processes.",
  );
  await story.fleetctl("task", "run", NAME, "--group", GROUP, "--yes");
  const task = await story.wait(`the end of ${NAME}`, async () => {
    const status = (await world.store.get("TaskRun", NAME))?.status;
    return status?.completedAt === undefined ? null : status;
  });
  story.check(expectEqual(`${NAME}, upgraded devices`, DEVICE_IDS.length, task.succeeded));
  for (const device of world.fleet.devices) {
    const { reason, summary } = await story.wait(`${device.id}, its updater`, async () => {
      const status = (await device.state())?.systemUpgrade;
      return status && isTerminalSystemPhase(status.phase) ? status : null;
    });
    story.check(expectEqual(
      `${device.id}, kernel`,
      "Upgraded from 6.1.0-1-simulated to 6.1.0-2-simulated",
      `${reason} from ${summary?.kernelBefore} to ${summary?.kernelAfter}`,
    ));
  }
  await checkContainers(story, "running containers after the reboot");
  await story.fleetctl("task", "devices", NAME);
}
