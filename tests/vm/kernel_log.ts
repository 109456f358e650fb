/**
 * The host's logs on a machine with a kernel of its own, which the lab's containers do not have.
 *
 * @module
 */
import { assert, assertMatch, assertStringIncludes } from "@std/assert";
import { waitUntil } from "../../testing/wait_until.ts";
import { DEVICE_ID } from "../lab/lab_fleet.ts";
import { withOperator } from "../lab/lab_operator.ts";
import type { Scenario } from "../lab/scenario.ts";

const MARK = "written before the reboot";

/** The updater reads the journal from inside its sandbox, which denies it the kernel's own buffer. */
export const KERNEL_LOG: Scenario = {
  name: "kernel-log",
  title: "fleetctl reads the kernel's log of this boot and of the previous one",
  run: (lab) =>
    withOperator(lab, async (fleetctl) => {
      const { device, kind } = lab;
      const logs = (...args: string[]) => fleetctl("logs", DEVICE_ID, "--tail", "2000", "--host", ...args);
      const untilShown = (text: string) => {
        const isShown = async () => (await logs("kernel").catch(() => "")).includes(text);
        return waitUntil(`"${text}" in the kernel's log`, isShown, 60_000 * kind.patience, kind.lookIntervalMs);
      };
      assertMatch(await logs("kernel"), /Linux version \d/);
      await device.sh(`echo '<4>${MARK}' >/dev/kmsg`);
      // The kernel files a line from /dev/kmsg under the user facility, but journald gives it the kernel's transport.
      await untilShown(MARK);

      await device.shutDown("reboot");
      await device.boot();
      await lab.agentReady("1.0.0");
      await untilShown("Linux version");
      assert(!(await logs("kernel")).includes(MARK));
      assertStringIncludes(await logs("kernel", "--previous"), MARK);
      assertMatch(await logs("updater"), /updater ready[^]*-- the device booted --[^]*updater ready/);
    }),
};
