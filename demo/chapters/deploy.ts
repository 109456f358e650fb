/**
 * Sixth chapter: a deployment puts a container on every device.
 *
 * @module
 */
import { expectEqual, tally } from "../expectation.ts";
import { DEVICE_IDS, GROUP } from "../fleet/demo_fleet.ts";
import { deploymentManifest } from "../fleet/manifests.ts";
import type { Story } from "../story.ts";

export async function deployContainers(story: Story): Promise<void> {
  const { screen, world } = story;
  screen.heading("6. A deployment runs containers (Podman is simulated)");
  screen.say(
    "A deployment lists containers and the devices that should run them. Each agent asks Podman for them over its " +
      "socket. Here a stand-in answers, which pulls and runs nothing.",
  );
  const text = deploymentManifest(GROUP);
  await Deno.writeTextFile(`${world.manifests}/web.yaml`, text);
  screen.command("cat web.yaml");
  screen.output(text);
  await story.fleetctl("apply", "-f", "web.yaml");
  await checkContainers(story, "running containers");
}

/** Checks that the operator counts every device as ready, and that each Podman runs the container. */
export async function checkContainers(story: Story, what: string): Promise<void> {
  const { machines, store } = story.world;
  await story.wait("the containers", async () => {
    // Just after a reboot, the operator's count is still the one from before it.
    const ready = (await store.get("FleetDeployment", "web"))?.status?.ready;
    return ready === DEVICE_IDS.length && DEVICE_IDS.every((id) => machines.containersOf(id).length > 0);
  });
  const running = DEVICE_IDS.flatMap((id) => machines.containersOf(id));
  story.check(expectEqual(what, `${DEVICE_IDS.length} x web.app`, tally(running)));
}
