/**
 * The upgrade trial on a Raspberry Pi, which has one only while its boot partition stays unchanged.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { REPOSITORY_TOOLS } from "../../lab/apt_repository.ts";
import { assertSound, type Scenario } from "../../lab/scenario.ts";
import { withApt } from "../../lab/system_upgrade_lab.ts";
import { bootUntilDown, configureGuard } from "../trial_boot.ts";
import { piOf } from "./board.ts";

/** Also the guard's wait before a forced reset. */
const TRIAL_SECONDS = 90;
const RESTORED = "Switched, system-restored";
const CHECKSUM_PARTITION = "find /boot/firmware -type f -exec cksum {} + | sort -k 3";

/** From the next boot on, the machine sets up no network. */
const BAD_PACKAGE = {
  name: "lab-network",
  version: "2",
  files: { "usr/lib/systemd/system/vm-network.service.d/cut.conf": "[Service]\nExecStart=\nExecStart=true\n" },
};

export const PI_TRIAL: Scenario = {
  name: "pi-trial",
  title: "a package that cuts the network is undone, and the boot partition stays as it was",
  tools: REPOSITORY_TOOLS,
  options: { setupOptions: "--upgrade-trial" },
  run: (lab) =>
    withApt(lab, [{ name: BAD_PACKAGE.name, version: "1" }], async (apt) => {
      const pi = piOf(lab);
      await configureGuard(pi, TRIAL_SECONDS);
      const oldPartition = await pi.sh(CHECKSUM_PARTITION);
      await apt.repository.add(BAD_PACKAGE);
      const task = await apt.request();
      await apt.goesDown(task);

      const trialBoot = await bootUntilDown(pi);
      assertStringIncludes(trialBoot, "undoes the packages");
      // On a busy host, the shortened wait forces a reset in the middle of the rollback. The next boot finishes it.
      if (!trialBoot.includes(RESTORED)) assertStringIncludes(await bootUntilDown(pi), RESTORED);
      await pi.boot();
      const { error = "", summary } = await apt.ended(task, "failed PackagesUndecided");
      assertMatch(error, /the agent did not become ready.*: lab-network=2$/);
      assert(summary?.undone);
      assertEquals(await apt.version(BAD_PACKAGE.name), "1");
      assertEquals(await pi.sh(CHECKSUM_PARTITION), oldPartition);
      await assertSound(lab, "1.0.0");
    }),
};
