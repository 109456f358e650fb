/**
 * Workloads on Podman as Debian configures it, with systemd managing the cgroups. The lab's has no limit of memory.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { DesiredStateWriter } from "../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import type { Device } from "../lab/device.ts";
import { DEVICE_ID } from "../lab/lab_fleet.ts";
import { askPodman, importAppImage } from "../lab/lab_podman.ts";
import type { Scenario } from "../lab/scenario.ts";

/** A boot starts containers with the first policy, and the agent those with the second. */
const POLICIES = ["always", "unless-stopped"] as const;
const MEMORY_MIB = 64;
const VOLUME = "records";
const BOOT_ID = "/proc/sys/kernel/random/boot_id";

/** A container, named after its policy, that records each of its starts and stops with the ID of the boot. */
function recorder(policy: (typeof POLICIES)[number]) {
  const record = (event: string) => `echo ${event} $boot >>/${VOLUME}/${policy}`;
  // SIGTERM ends the wait. It comes twice, from systemd and through conmon, so the trap itself records nothing.
  const script = `read boot <${BOOT_ID}; trap : TERM; ${record("start")}; sleep 86400 & wait; ${record("stop")}`;
  return containerOf(policy, {
    command: ["/bin/sh", "-c", script],
    restartPolicy: policy,
    limits: { memoryMiB: MEMORY_MIB },
    volumes: [{ type: "named", source: VOLUME, target: `/${VOLUME}` }],
  });
}

/** Checks that the kernel holds each container's process to the memory limit. */
async function assertLimited(device: Device): Promise<void> {
  for (const policy of POLICIES) {
    const { State } = JSON.parse(await askPodman(device, `GET /libpod/containers/web-1.${policy}/json`));
    const limit = await device.sh(`cat "/sys/fs/cgroup$(cut -d: -f3 /proc/${State.Pid}/cgroup)/memory.max"`);
    assertEquals(Number(limit), MEMORY_MIB * 1024 ** 2, policy);
  }
}

/** Debian's own Podman. */
export const STOCK_PODMAN: Scenario = {
  name: "stock-podman",
  title: "on Debian's own Podman, containers stop once for a reboot, come back, and are killed at their memory limit",
  systems: ["debian-12"],
  options: { setupOptions: "--podman" },
  async run(lab, note) {
    const { device, fleet, kind } = lab;
    const waitMs = 30_000 * kind.patience;
    await importAppImage(device);
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([entryDocument(1, POLICIES.map(recorder))]);
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, waitMs);
    const { Mountpoint } = JSON.parse(await askPodman(device, `GET /libpod/volumes/${VOLUME}/json`));
    const records = async (policy: string) => (await device.exec(["cat", `${Mountpoint}/${policy}`])).stdout;
    /** Waits until every container has started in this boot, and returns the boot's ID. */
    const started = async () => {
      const boot = await device.sh(`cat ${BOOT_ID}`);
      for (const policy of POLICIES) {
        const hasStarted = async () => (await records(policy)).includes(`start ${boot}`);
        await waitUntil(`the container ${policy} to start`, hasStarted, waitMs, kind.lookIntervalMs);
      }
      return boot;
    };
    const first = await started();
    await assertLimited(device);

    const startMs = performance.now();
    await device.shutDown("reboot");
    note("shutdown_s", Math.round((performance.now() - startMs) / 1_000));
    await device.boot();
    const second = await started();
    for (const policy of POLICIES) {
      assertEquals(await records(policy), `start ${first}\nstop ${first}\nstart ${second}\n`, policy);
    }
    await assertLimited(device);

    const hungry = containerOf("hungry", {
      command: ["/bin/sh", "-c", "text=x; while :; do text=$text$text; done"],
      limits: { memoryMiB: 16 },
    });
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([entryDocument(2, [hungry])]);
    const isNamed = async () => {
      const [status] = await untilReported(fleet.bus, ["web-2 1 failed ContainerRestarts"], DEVICE_ID, waitMs);
      return status?.error?.includes("running out of memory (its limits.memoryMiB is 16)");
    };
    await waitUntil("the memory limit to be named", isNamed, waitMs, kind.lookIntervalMs);
  },
};
