/**
 * A task run as a person starts it: `fleetctl`, the operator, the agent, the updater and apt, each as it is.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import { AGENT, DEVICE_ID, UPDATER } from "../lab_fleet.ts";
import { GROUP, runEnd, withOperator } from "../lab_operator.ts";
import type { Scenario } from "../scenario.ts";
import { FAST_APT, withApt } from "../system_upgrade_lab.ts";
import { BROKEN_RUNTIME } from "./broken_runtime.ts";

const APP = { name: "lab-app", version: "1.0" } as const;

const scheduleFile = (at: string) =>
  `apiVersion: fleet.nationtech.io/v1alpha1
kind: TaskSchedule
metadata: {name: nightly}
spec:
  schedule: {daily: {at: "${at}"}}
  template: {allowedGroups: [${GROUP}], targetSelector: {}, deadlineSeconds: 3600, systemUpgradeV1: {}}
`;

const personsRun: Scenario = {
  name: "task-run",
  title: "fleetctl task run: the operator plans and releases, the device upgrades and reboots, the run is Complete",
  options: { updaterBounds: FAST_APT },
  async run(lab) {
    await withApt(lab, [APP], (apt) =>
      withOperator(lab, async (fleetctl) => {
        await apt.repository.add({ ...APP, version: "2.0" });
        await fleetctl("task", "run", "first", "--group", GROUP, "--yes");
        await apt.reboots();
        assertEquals(await runEnd(lab, fleetctl, "first"), "Complete AllSucceeded 1/1, 0 failed, no error");
        assertEquals(await apt.version("lab-app"), "2.0");
        const boot = await lab.device.sh("cat /proc/sys/kernel/random/boot_id");
        await fleetctl("task", "run", "second", "--group", GROUP, "--yes");
        assertEquals(await runEnd(lab, fleetctl, "second"), "Complete AllSucceeded 1/1, 0 failed, no error");
        assertEquals(await lab.device.sh("cat /proc/sys/kernel/random/boot_id"), boot);
        await apt.repository.setFault("other-key");
        await fleetctl("task", "run", "third", "--group", GROUP, "--yes");
        const failed = await runEnd(lab, fleetctl, "third");
        assertEquals(failed.split(",").slice(0, 2).join(), "Failed CanaryFailed 0/1, 1 failed");
        const listed = await fleetctl("task", "devices", "third", "--phase", "failed", "-o", "name");
        assertEquals(listed.trim(), `device/${DEVICE_ID}`);
      }));
  },
};

const scheduledRun: Scenario = {
  name: "task-schedule",
  title: "a schedule upgrades and reboots the device at its tick, once; deleting the schedule leaves the run",
  options: { updaterBounds: FAST_APT },
  async run(lab) {
    await withApt(lab, [APP], (apt) =>
      withOperator(lab, async (fleetctl) => {
        await apt.repository.add({ ...APP, version: "2.0" });
        // The first full minute that leaves time to apply the schedule.
        const tick = new Date(Math.ceil((Date.now() + 20_000) / 60_000) * 60_000).toISOString();
        await Deno.writeTextFile(`${lab.fleet.directory}/schedule.yaml`, scheduleFile(tick.slice(11, 16)));
        await fleetctl("apply", "-f", "schedule.yaml");
        const runs = async () => JSON.parse(await fleetctl("get", "tasks", "-o", "json")).items;
        const { metadata } = await waitUntil("the tick's run", async () => (await runs())[0] ?? null, 150_000, 2_000);
        assertEquals(metadata.creationTimestamp >= tick, true, `created at ${metadata.creationTimestamp}`);
        await apt.reboots();
        assertEquals(await runEnd(lab, fleetctl, metadata.name), "Complete AllSucceeded 1/1, 0 failed, no error");
        assertEquals(await apt.version("lab-app"), "2.0");
        await waitUntil("the schedule to show it", async () => / Complete /.test(await fleetctl("get", "schedules")));
        await fleetctl("delete", "schedule", "nightly");
        assertEquals((await runs()).length, 1);
      }));
  },
};

const localHold: Scenario = {
  name: "local-hold",
  title: "fleet-updater hold shows in get devices, outlasts a restart, and defers an upgrade until it ends by itself",
  async run(lab) {
    await withOperator(lab, async (fleetctl) => {
      await lab.device.sh("fleet-updater hold --reason 'new disk'");
      const isShown = async () => /OnHold +local hold.*new disk/.test(await fleetctl("get", "devices"));
      await waitUntil("the hold to show", isShown, 60_000, 1_000);
      await lab.device.sh(`systemctl restart ${UPDATER} ${AGENT}`);
      const attempt = await lab.release({ version: "2.0.0" });
      await waitUntil("the deferral", async () => (await lab.heartbeat()).includes('"OnHold"'), 60_000, 500);
      assertEquals((await lab.state())?.transaction, null);
      await lab.device.sh("fleet-updater hold --reason 'nearly done' --until 5s");
      assertEquals((await lab.ended(attempt)).phase, "complete");
      await waitUntil("the hold to go", async () => !/hold/i.test(await fleetctl("get", "devices")), 60_000, 1_000);
    });
  },
};

/** Every scenario of task runs, schedules and holds. */
export const TASK_RUNS: readonly Scenario[] = [
  { ...personsRun, tools: REPOSITORY_TOOLS },
  { ...scheduledRun, tools: REPOSITORY_TOOLS },
  BROKEN_RUNTIME,
  localHold,
];
