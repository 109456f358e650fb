/**
 * Containers on a device whose Podman is upgraded.
 *
 * @module
 */
import { assert, assertLess } from "@std/assert";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID } from "../lab_fleet.ts";
import { askPodman, endPodmanService, importAppImage, runPodman } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { NEXT_DEBIAN } from "./next_debian.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";
import { SETTINGS_TRIAL } from "./settings_trial.ts";
import { UPGRADE_TRIAL } from "./upgrade_trial.ts";
import { UPGRADE_TRIAL_COST } from "./upgrade_trial_cost.ts";

const WAIT_MS = 120_000;

async function inContainer(device: Device, name: string, script: string): Promise<string> {
  return (await runPodman(device, "exec", `web-1.${name}`, "/bin/sh", "-c", script)).stdout.trim();
}

const brokenPodman: Scenario = {
  name: "podman-broken-briefly",
  title: "Podman's socket outlasts a time in which Podman cannot start, and a log stays within its limit across runs",
  options: WORKLOAD_OPTIONS,
  async run({ device, fleet }) {
    await importAppImage(device);
    await device.sh("mv /usr/bin/podman /usr/bin/podman.away; cp /bin/false /usr/bin/podman");
    await endPodmanService(device, "stop");
    const failures = async () =>
      Number(await device.sh("journalctl -q _UID=$(id -u fleet-agent) | grep -c 'podman.service: Failed' || :"));
    await waitUntil("Podman to fail again and again", async () => await failures() >= 3, WAIT_MS, 500);
    await device.sh("mv /usr/bin/podman.away /usr/bin/podman");
    assertLess(await failures(), 10);

    // Each run prints 4 MiB, and the third is the last.
    const script = `busybox yes "$(busybox seq -s ' ' 300)" | busybox head -c 4194304; printf x >>/runs
      [ $(cat /runs) != xxx ] || exec sleep 600`;
    const app = containerOf("app", { command: ["/bin/sh", "-c", script], stopSignal: "SIGKILL" });
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([entryDocument(1, [app])]);
    await waitUntil("the third run", async () => await inContainer(device, "app", "cat /runs") === "xxx", WAIT_MS, 500);
    const { HostConfig } = JSON.parse(await askPodman(device, "GET /libpod/containers/web-1.app/json"));
    const logBytes = async () => Number(await device.sh(`stat -c %s ${HostConfig.LogConfig.Path}`));
    await waitUntil("the log to be within its limit", async () => await logBytes() <= 10 * 2 ** 20, WAIT_MS, 500);
    await inContainer(device, "app", "echo later >/proc/1/fd/1");
    const hasLine = async () => /F later$/.test(await device.sh(`tail -n 1 ${HostConfig.LogConfig.Path}`));
    await waitUntil("a new line", hasLine, WAIT_MS, 500);
    assert(await logBytes() <= 10 * 2 ** 20, "conmon went on at its old offset");
  },
};

/** Upgrades of Podman. */
export const PODMAN_UPGRADES: readonly Scenario[] = [
  brokenPodman,
  NEXT_DEBIAN,
  SETTINGS_TRIAL,
  UPGRADE_TRIAL,
  UPGRADE_TRIAL_COST,
];
