/**
 * A Raspberry Pi whose boot partition, root or clock is not fit for an upgrade.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { REPOSITORY_TOOLS } from "../../lab/apt_repository.ts";
import { assertEnd, type Scenario } from "../../lab/scenario.ts";
import { type AptLab, withApt } from "../../lab/system_upgrade_lab.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { piOf, reboot } from "./board.ts";

const PARTITION = "/dev/nvme0n1p1";

/** A scenario on a device with one package to upgrade, which makes the firmware's hook write to the card. */
function withUpgrade(name: string, title: string, story: (apt: AptLab) => Promise<void>): Scenario {
  return {
    name,
    title,
    tools: REPOSITORY_TOOLS,
    run: (lab) =>
      withApt(lab, [{ name: "lab-app", version: "1" }], async (apt) => {
        await apt.repository.add({ name: "lab-app", version: "2", postinst: "update-initramfs -u" });
        await story(apt);
        assertEquals(await apt.version("lab-app"), "2");
      }),
  };
}

async function assertRefused(apt: AptLab, reason: string, error: RegExp): Promise<void> {
  const status = await apt.ended(await apt.request(), `failed ${reason}`);
  assertMatch(status.error ?? "", error);
  assertEquals(await apt.version("lab-app"), "1");
}

const bootPartition = withUpgrade(
  "pi-boot-partition",
  "an unmounted, read-only or full boot partition is refused; one too full for a fallback is reported before the reboot",
  async (apt) => {
    const { device } = apt.lab;
    await device.sh("umount /boot/firmware");
    await assertRefused(apt, "ReadOnlyFileSystem", /\/boot\/firmware \(not mounted\)$/);
    await device.sh("mount -o ro /boot/firmware");
    await assertRefused(apt, "ReadOnlyFileSystem", /\/boot\/firmware$/);
    await device.sh(`mount -o remount,rw /boot/firmware; cd /boot/firmware
fallocate -l $(($(df --output=avail . | tail -n 1) - 1024))K filler`);
    await assertRefused(apt, "DiskFull", /^\/boot\/firmware: /);

    await device.sh("truncate -s -30M /boot/firmware/filler");
    const attempt = await apt.request();
    await apt.goesDown(attempt);
    const { summary } = await apt.status(attempt) ?? {};
    assertMatch(summary?.bootRisk ?? "", /^no fallback: \/boot\/firmware has [0-9]+ bytes free and needs [0-9]+/);
    await apt.upgrades(attempt);
  },
);

const dirty = withUpgrade(
  "pi-dirty-partition",
  "a damaged boot partition is refused; after a power cut the dirty partition is repaired at boot and upgraded",
  async (apt) => {
    const { device } = apt.lab;
    // An overlay's directory entry is pointed at a free cluster, as if the FAT had not been written.
    await device.sh(`head -c 1M /dev/zero >/boot/firmware/overlays/TORN.DTB; umount /boot/firmware
entry=$(LC_ALL=C grep -abom1 'TORN    DTB' ${PARTITION} | cut -d: -f1)
printf '\\3' | dd of=${PARTITION} bs=1 seek=$((entry + 20)) conv=fsync; mount /boot/firmware; sync`);
    await assertRefused(apt, "ReadOnlyFileSystem", /^Cannot copy the boot files in \/boot\/firmware: /);
    await device.cut();
    await device.boot();
    await apt.lab.agentReady("1.0.0");
    assertStringIncludes(await device.sh("journalctl -b -u 'systemd-fsck@*'"), "Dirty bit is set");
    await apt.upgrades(await apt.request());
  },
);

const overlayRoot = withUpgrade(
  "pi-overlay-root",
  "a root under an overlay in memory is refused, and upgraded once the overlay is off",
  async (apt) => {
    const { lab } = apt;
    await lab.device.sh("sed -i 's/^/overlayroot=tmpfs /' /boot/firmware/cmdline.txt");
    await reboot(lab);
    const attempt = await apt.request();
    const { error } = await apt.ended(attempt, "failed ReadOnlyFileSystem");
    assertEquals(error, "not writable: / (changes are gone after a reboot)");
    await lab.device.sh("sed -i 's/^overlayroot=tmpfs //' /boot/firmware/cmdline.txt");
    await reboot(lab);
    // The ledger went with the overlay. The refused run must not start again because of that.
    await apt.upgrades(await apt.request());
    await apt.ended(attempt, "failed ReadOnlyFileSystem");
  },
);

const oldClock = withUpgrade(
  "pi-old-clock",
  "every boot starts in 2019: upgrades wait for the clock, and a reboot into the past still counts as a success",
  async (apt) => {
    const { lab } = apt;
    const pi = piOf(lab);
    // Without these, systemd would advance the clock to its own build time, and timesyncd to the last shutdown.
    const word = `systemd.clock_usec=${Date.parse("2019-02-14") * 1_000}`;
    await pi.sh(`test ! -e /dev/rtc0; systemctl mask systemd-timesyncd
echo ${word} >/etc/default/raspi-extra-cmdline; sed -i 's/$/ ${word}/' /boot/firmware/cmdline.txt`);
    pi.reachesTimeServer = false;
    await reboot(lab);
    const waitsForClock = async ({ attemptId }: { readonly attemptId: string }) => {
      const isDeferred = (heartbeat: string) => heartbeat.includes(attemptId) && heartbeat.includes("ClockInsane");
      await waitUntil("the deferral", async () => isDeferred(await lab.heartbeat()), 600_000, lab.kind.lookIntervalMs);
      assertEquals(await pi.sh("date +%Y"), "2019");
      await pi.setClock();
    };
    const run = await apt.request();
    await waitsForClock(run);
    const { completedAt = "" } = await apt.upgrades(run);
    assert(completedAt.startsWith("2019-"), completedAt);
    const release = await lab.release({ version: "2.0.0" });
    await waitsForClock(release);
    await assertEnd(lab, release, { version: "2.0.0", phase: "complete" });
  },
);

export const FAULT_SCENARIOS: readonly Scenario[] = [bootPartition, dirty, overlayRoot, oldClock];
