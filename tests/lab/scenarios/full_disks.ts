/**
 * Disks of a device that are full, fill up on the way, or have become read-only.
 *
 * @module
 */
import { assertEquals, assertLess } from "@std/assert";
import { waitUntil } from "../../../testing/wait_until.ts";
import { JOURNAL_RESERVE_SLOTS } from "../../../updater/agent_upgrade/journal_store.ts";
import { AGENT, type LabFleet, UPDATER } from "../lab_fleet.ts";
import { assertEnd, catchIn, journalPhase, type Scenario } from "../scenario.ts";

/** Puts a directory of a device on a small file system of its own. */
async function onSmallDisk(lab: LabFleet, directory: string, sizeMib: number): Promise<void> {
  await lab.device.sh(`
    systemctl stop ${AGENT} ${UPDATER}
    mkdir /root/small && mount -t tmpfs -o size=${sizeMib}m,mode=$(stat -c %a ${directory}) tmpfs /root/small
    cp -a ${directory}/. /root/small/
    mount --bind /root/small ${directory}
    systemctl start ${UPDATER} ${AGENT}`);
  await lab.agentReady("1.0.0");
}

const FILLER = "/var/filler";

/**
 * Fills the device's own disk, on which the updater, the agent and the system's log write: most of it is only reserved, so
 * that this machine's disk has room for it.
 */
async function fillDisk({ device }: LabFleet): Promise<void> {
  const free = "df --output=avail -B1 /var | tail -1";
  await device.sh(`fallocate -l $(($(${free}) - 64 * 1024 * 1024)) ${FILLER}`);
  // A program that replaces a file meanwhile frees a few blocks again.
  const fill = `dd if=/dev/zero of=${FILLER} bs=4096 oflag=append conv=notrunc 2>/dev/null || true; ${free}`;
  await waitUntil("the disk to be full", async () => (await device.sh(fill)).trim() === "0", 30_000);
}

const varFull: Scenario = {
  name: "var-full",
  title: "upgrade and rollback finish from the journal's reserve when /var is full from the switch on",
  async run(lab) {
    const { device, paths } = lab;
    const slots = async () => Number(await device.sh(`ls ${paths.stateDirectory}/reserve | wc -l`));
    // What a used one has freed may be just enough for another.
    const older = async () =>
      Number(await device.sh(`find ${paths.stateDirectory}/reserve -type f ! -newer ${FILLER} | wc -l`));
    const rolledBack = await catchIn(lab, "starting", "2.0.0");
    await lab.behave({ "2.0.0": { exitCode: 1 } });
    await fillDisk(lab);
    // The candidate is killed, and its successor exits: with the disk full, both ends are written.
    await device.exec(["systemctl", "kill", "--signal=SIGKILL", AGENT]);
    await waitUntil("the end", async () => await journalPhase(lab) === "failed", 60_000);
    // The agent that is back needs no room either.
    await assertEnd(lab, rolledBack, { version: "1.0.0", phase: "failed" });
    assertLess(await older(), JOURNAL_RESERVE_SLOTS);
    await device.sh(`rm ${FILLER}`);
    const good = await catchIn(lab, "starting", "2.1.0");
    await fillDisk(lab);
    await assertEnd(lab, good, { version: "2.1.0", phase: "complete" });
    assertLess(await older(), JOURNAL_RESERVE_SLOTS);
    await device.sh(`rm ${FILLER}`);
    await waitUntil("the reserve to be full again", async () => await slots() === JOURNAL_RESERVE_SLOTS, 30_000);
  },
};

const usrFull: Scenario = {
  name: "usr-full",
  title: "an upgrade is deferred with a reason while /usr is full, and continues once there is room",
  async run(lab) {
    const { device, paths } = lab;
    await device.sh(`ln -sf ${lab.denoCopy} ${lab.denoPath}`);
    await onSmallDisk(lab, paths.binariesDirectory, 8);
    const pid = await device.property(AGENT, "MainPID");
    const attempt = await lab.release({ version: "2.0.0" });
    await waitUntil("the deferral to be told", async () => (await lab.heartbeat()).includes("DiskLow"), 30_000);
    assertEquals([(await lab.state())?.transaction, await lab.selected()], [null, "1.0.0"]);
    assertEquals(await device.property(AGENT, "MainPID"), pid);
    await device.sh(`mount -o remount,size=200m /root/small`);
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
  },
};

const usrFillsUp: Scenario = {
  name: "usr-fills-up",
  title: "filling /usr during a download fails the attempt, and harms neither the agent nor the disk",
  async run(lab) {
    const { device, paths } = lab;
    const directory = paths.binariesDirectory;
    await device.sh(`ln -sf ${lab.denoCopy} ${lab.denoPath}`);
    await onSmallDisk(lab, directory, 80);
    const pid = await device.property(AGENT, "MainPID");
    const artifact = await lab.publish({ version: "2.0.0" });
    const goOn = lab.fleet.host.hold(new URL(artifact.url).pathname, artifact.sizeBytes / 2);
    const attempt = await lab.upgrade("2.0.0", artifact);
    const hidden = `find ${directory} -name '.*' -type f -size +0`;
    await waitUntil("a part of the artifact to be written", async () => await device.sh(hidden) !== "", 60_000);
    await device.sh(`dd if=/dev/zero of=${directory}/filler bs=4096 2>/dev/null || true`);
    goOn();
    const status = await assertEnd(lab, attempt, { version: "1.0.0", phase: "failed", reason: "FsEnospc" });
    assertEquals(status.failureClass, "environment");
    assertEquals(status.transitions.map(({ phase }) => phase), ["preparing", "failed"]);
    assertEquals(await device.sh(hidden), "", "what came of the download");
    assertEquals(await device.property(AGENT, "MainPID"), pid);
    // The next one waits for room.
    const next = await lab.upgrade("2.0.0", artifact);
    await waitUntil("the deferral to be told", async () => (await lab.heartbeat()).includes("DiskLow"), 30_000);
    await device.sh(`rm ${directory}/filler`);
    await assertEnd(lab, next, { version: "2.0.0", phase: "complete" });
  },
};

const readOnly: Scenario = {
  name: "disk-read-only",
  title: "agent and updater start on a read-only disk, report it, and upgrade once it is writable",
  async run(lab) {
    const { device } = lab;
    // As where /tmp is a folder of the disk; the log of the system would keep it from becoming read-only.
    await device.sh("umount --lazy /tmp && journalctl --relinquish-var && mount -o remount,bind,ro /");
    await device.sh(`systemctl restart ${UPDATER} ${AGENT}`);
    await waitUntil("the disk to be told", async () => (await lab.heartbeat()).includes("read-only disk"), 30_000);
    const attempt = await lab.release({ version: "2.0.0" });
    await waitUntil("the deferral to be told", async () => (await lab.heartbeat()).includes('"deferred"'), 30_000);
    assertEquals([await device.property(AGENT, "SubState"), await lab.selected()], ["running", "1.0.0"]);
    // Only this way of making the disk read-only needs the restart: the units have copies of the mount.
    await device.sh("mount -o remount,bind,rw /");
    await device.sh(`systemctl restart ${UPDATER} ${AGENT}`);
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
  },
};

/** Disks. */
export const FULL_DISKS: readonly Scenario[] = [varFull, usrFull, usrFillsUp, readOnly];
