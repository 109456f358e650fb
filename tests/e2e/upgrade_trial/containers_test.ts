/** The trial's check of containers. The part `dead-containers` of the lab's `upgrade-trial` runs it with Podman. */
import { assertEquals } from "@std/assert";
import { test, type TrialDevice } from "../../integration/apt/trial_device.ts";
import type { Boot } from "../../integration/apt/workspace.ts";

/** Makes the agent give this verdict on the starts of containers. */
function tell({ space }: TrialDevice, verdict: string): Boot {
  const status = `is_ready=yes\ncontainers=${verdict}\ncontainer_error=pos.app: crun: broken\n`;
  space.write({ "device/proc/7/root/tmp/fleet-agent.status": status });
  return {};
}

test("packages after which no container starts are undone, with Podman's error", async (device) => {
  tell(device, "started");
  await device.upgrade();
  const boots = await device.settle((layers) => tell(device, layers === "new/own" ? "failed" : "started"));
  assertEquals([boots, device.record.is_suspect], [["new/own", "old/own"], "yes"]);
  assertEquals(device.record.cause, "no container could start: pos.app: crun: broken");
});

for (const [before, after] of [["failed", "failed"], ["started", "unknown"], ["started", "pending"]] as const) {
  test(`packages stay if the starts of containers are ${before} before them, and then ${after}`, async (device) => {
    tell(device, before);
    await device.upgrade();
    assertEquals([await device.settle(() => tell(device, after)), device.record.verdict], [["new/own"], "accepted"]);
  });
}

test(
  "the wait for a verdict on the containers leaves the settings time for the check of apt",
  async (device, space) => {
    tell(device, "started");
    await device.upgrade([await device.publishSettings(), "new.deb"]);
    const boots = await device.settle(() => ({ ...tell(device, "pending"), repositoryS: 630, stepS: 30 }));
    assertEquals([boots, space.state], [["new/new"], "accepted"]);
  },
);

const CULPRITS = [
  ["packages", /^new\//, ["new/new", "new/own", "old/own"], "undecided"],
  ["settings", /\/new$/, ["new/new", "new/own"], "rejected"],
] as const;
for (const [culprit, isBad, boots, settingsState] of CULPRITS) {
  test(`a task with both layers finds that its ${culprit} keep the containers from starting`, async (device, space) => {
    tell(device, "started");
    await device.upgrade([await device.publishSettings(), "new.deb"]);
    const bootWith = (layers: string) => tell(device, isBad.test(layers) ? "failed" : "started");
    assertEquals([await device.settle(bootWith), space.state], [boots, settingsState]);
  });
}
