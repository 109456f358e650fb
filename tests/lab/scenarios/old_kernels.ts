/**
 * Kernels on a device that upgrades its system: packages of the test, which are made as a distribution's are.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { LabPackage } from "../apt_repository.ts";
import type { Scenario } from "../scenario.ts";
import { type AptLab, FAST_APT, withApt } from "../system_upgrade_lab.ts";

const INITRD_MIB = 8;
/** While it is there, the removal of a kernel waits for the end of the device. */
const HOLD = "/etc/lab-hold";
const HELD = "/run/lab-held";

function image(abi: number): string {
  return `linux-image-6.1.0-${abi}-lab`;
}

/** A kernel, and the package that always needs the latest one. */
function kernel(abi: number): [LabPackage, LabPackage] {
  const release = `6.1.0-${abi}-lab`;
  const version = `6.1.${100 + abi}-1`;
  const initrd = `/boot/initrd.img-${release}`;
  return [{
    name: image(abi),
    version,
    files: { [`boot/vmlinuz-${release}`]: "a kernel\n" },
    postinst: `head -c ${INITRD_MIB}M /dev/zero >${initrd}`,
    postrm: `rm -f ${initrd}; if [ -e ${HOLD} ]; then touch ${HELD}; sleep 3600; fi`,
  }, { name: "linux-image-lab", version, depends: image(abi) }];
}

/** Numbers of the kernels that are there, as packages and as files. */
async function kernelsOf({ lab: { device } }: AptLab): Promise<string[]> {
  const numbers = async (command: string) =>
    [...(await device.sh(command)).matchAll(/6\.1\.0-([0-9]+)-lab/g)].map(([, abi = ""]) => abi);
  const installed = await numbers("dpkg-query -W 'linux-image-6*'");
  assertEquals(await numbers("ls /boot/initrd.img*"), installed);
  return installed;
}

async function untilGone(apt: AptLab, abi: number): Promise<void> {
  const { kind } = apt.lab;
  const isGone = async () => await apt.version(image(abi)) === "";
  await waitUntil(`kernel ${abi} to go`, isGone, 60_000 * kind.patience, kind.lookIntervalMs);
}

/** Gives a device a boot partition that its kernels fill, until its next boot. */
async function fillBoot(apt: AptLab): Promise<void> {
  const sizeMib = (await kernelsOf(apt)).length * INITRD_MIB + INITRD_MIB / 2;
  await apt.lab.device.sh(`cp -a /boot /run/boot; mount -t tmpfs -o size=${sizeMib}m tmpfs /boot
cp -a /run/boot/. /boot; rm -r /run/boot`);
}

/** Old kernels go, and nothing else does. */
export const oldKernels: Scenario = {
  name: "apt-old-kernels",
  title: "an old kernel is removed once the new one has booted, or to make room; nothing else is",
  options: { updaterBounds: FAST_APT },
  async run(lab) {
    const { device } = lab;
    const app = { name: "lab-app", version: "1.0" };
    const first = [...[1, 2].map((abi) => kernel(abi)[0]), ...kernel(3), app, { ...app, name: "lab-unused" }];
    await withApt(lab, first, async (apt) => {
      // The first one was chosen by a person; the others came by themselves.
      await device.sh(`apt-mark auto ${image(2)} ${image(3)} lab-unused`);
      await apt.repository.add(...kernel(4));
      const attempt = await apt.request();
      await apt.upgrades(attempt);
      await untilGone(apt, 2);
      assertEquals([await kernelsOf(apt), await apt.version("lab-unused")], [["1", "3", "4"], "1.0"]);
      const log = `journalctl -q -u fleet-system-upgrade-kernels-${attempt.runId}`;
      assertEquals(await device.sh(`${log} -b -1 || true`), "", "removed before the new one had booted");

      // All of these are needed: there is no room for another ramdisk.
      await device.sh(`apt-mark manual ${image(3)}`);
      await apt.repository.add({ ...app, version: "2.0" });
      await fillBoot(apt);
      const full = await apt.ended(await apt.request(), "failed DiskFull");
      assertStringIncludes(full.error ?? "", "/boot: ");
      assertEquals([await kernelsOf(apt), await apt.version("lab-app")], [["1", "3", "4"], "1.0"]);
      await device.sh(`umount /boot; apt-mark auto ${image(3)}`);

      // Two upgrades by somebody else, who leaves old ones, have filled it: these make room.
      for (const abi of [5, 6]) {
        await apt.repository.add(...kernel(abi));
        await device.sh(
          "export DEBIAN_FRONTEND=noninteractive; apt-get update -q; apt-get install -qy linux-image-lab",
        );
      }
      await fillBoot(apt);
      const made = await apt.request();
      await apt.inPhase(made, "refreshing");
      assertEquals(await kernelsOf(apt), ["1", "5", "6"]);
      await apt.upgrades(made);
      // The partition has gone with its boot, and the folder below it has all that was there before.
      await device.sh("rm /boot/initrd.img-6.1.0-[34]-lab");

      // A cut in the middle of a removal: the upgrade has succeeded before, and the next run finishes it.
      await device.sh(`touch ${HOLD}`);
      await apt.repository.add(...kernel(7));
      const cut = await apt.request();
      await apt.reboots();
      await apt.ended(cut, "succeeded Upgraded");
      await waitUntil("the removal", async () => (await device.exec(["test", "-e", HELD])).code === 0);
      await device.cut();
      await device.boot();
      await device.sh(`rm ${HOLD}`);
      const next = await apt.request();
      await apt.reboots();
      await apt.ended(next, "succeeded Rebooted");
      assertEquals([await kernelsOf(apt), await device.sh("dpkg --audit")], [["1", "6", "7"], ""]);

      // apt keeps the previous kernel as a spare, and only that one can make room now.
      await fillBoot(apt);
      await apt.ended(await apt.request(), "succeeded NothingToDo");
      assertEquals(await kernelsOf(apt), ["1", "7"]);
    });
  },
};
