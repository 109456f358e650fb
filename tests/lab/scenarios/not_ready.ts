/**
 * Ways back for a device whose agent does not become READY: a refused password, a fresh image, a broken Podman, and an
 * agent that fails after its commit.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { binaryPath } from "../../../contracts/core/managed_paths.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import { AGENT } from "../lab_fleet.ts";
import { APP_IMAGE, askPodman, importAppImage, PODMAN_STORAGE } from "../lab_podman.ts";
import { assertEnd, assertSound, publishedStatus, type Scenario } from "../scenario.ts";
import { FAST_APT, withApt } from "../system_upgrade_lab.ts";

const refusedPassword: Scenario = {
  name: "install-refused-password",
  title: "install.sh restores the working password when NATS refuses the new one",
  options: { startTimeoutSec: 10 },
  async run(lab) {
    const files = () => lab.device.sh("cd /etc/harmony-fleet && sha256sum *");
    const before = await files();
    await lab.device.write("/root/password", "wrong", "0600");
    const { code, stderr } = await lab.installAgain(`${lab.configuration} --nats-password-file /root/password`);
    assertEquals(code, 1, stderr);
    assertStringIncludes(stderr, "restored the previous configuration, which works");
    assertEquals(await files(), before);
    await assertSound(lab, "1.0.0");
  },
};

const imageWithPodman: Scenario = {
  name: "image-with-podman",
  title:
    "an image prepared with --podman runs containers, also after a half-finished first boot, and a purge leaves no volume",
  async run(lab) {
    const { device } = lab;
    const install = async (options: string) => {
      const { code, stderr } = await lab.installAgain(options);
      assertEquals([code, stderr], [0, ""]);
    };
    await install("--uninstall --purge");
    // Debian enables the socket for all users, which other systems do not.
    await device.sh("systemctl --global disable podman.socket podman-restart.service");
    // Under another name, the device's own disk is an image.
    await device.sh("mkdir /run/image && mount --bind / /run/image");
    await install(`--root /run/image ${lab.configuration} --podman`);
    assertEquals(await device.sh("getent passwd fleet-agent || true"), "");
    // What a power cut between two steps of systemd-tmpfiles can leave.
    const halfDone = `cd /var/lib/harmony-fleet/home/.config
      rm -r systemd/user /var/lib/systemd/linger/fleet-agent && chown root:root systemd`;
    for (const before of ["true", halfDone]) {
      await device.sh(`${before}; sync -f /`);
      await device.cut();
      await device.boot();
      await assertSound(lab, "1.0.0");
      const enabled = await device.sh(
        "systemctl --user -M fleet-agent@ is-enabled podman.socket podman-restart.service",
      );
      assertEquals(enabled, "enabled\nenabled");
    }
    await importAppImage(device);
    // A user other than root needs the subordinate IDs.
    const container = { name: "app", image: APP_IMAGE, user: "1000", command: ["/bin/sleep", "1"] };
    await askPodman(device, "POST /libpod/containers/create", container);
    await askPodman(device, "POST /libpod/containers/app/start");
    assertStringIncludes((await lab.installAgain()).stdout, "Nothing to change");

    // The lab's storage.conf keeps the volumes outside the agent's own folder, as on a device with a data disk.
    await askPodman(device, "POST /libpod/volumes/create", { Name: "sales" });
    assertEquals(await device.sh(`ls ${PODMAN_STORAGE}/volumes`), "sales");
    await install("--uninstall --purge");
    assertEquals(await device.sh(`ls -d ${PODMAN_STORAGE} 2>/dev/null || :`), "");
    await install(lab.configuration);
  },
};

const BROKEN_SOCKET = "etc/systemd/user/podman.socket.d/broken.conf";

const podmanMended: Scenario = {
  name: "apt-mends-podman",
  title: "a system upgrade that broke Podman is not confirmed, and the next one repairs it while the agent restarts",
  tools: REPOSITORY_TOOLS,
  options: {
    setupOptions: "--podman",
    startTimeoutSec: 8,
    updaterBounds: FAST_APT,
  },
  run: (lab) =>
    withApt(lab, [{ name: "lab-podman", version: "1" }], async (apt) => {
      const { device } = lab;
      await apt.repository.add({
        name: "lab-podman",
        version: "2",
        files: { [BROKEN_SOCKET]: "[Unit]\nConditionPathExists=/nonexistent\n" },
      });
      const breaking = await apt.request();
      await apt.goesDown(breaking);
      await device.boot();
      await waitUntil("the success", async () => (await apt.status(breaking))?.phase === "succeeded", 90_000);
      await lab.restarted(Number(await device.property(AGENT, "NRestarts")));
      const waitsForPodman = async () => (await lab.document(BUCKETS.deviceInfo)).includes('"step":"podman"');
      await waitUntil("the agent to report its wait for Podman", waitsForPodman, 30_000);
      assertEquals((await apt.status(breaking))?.firstHeartbeat, undefined);
      // The package takes as long as systemd needs to kill and restart the agent.
      const starts = `$(systemctl show --value --property NRestarts ${AGENT})`;
      const postinst = `before=${starts}; while [ "${starts}" = "$before" ]; do sleep 1; done`;
      await apt.repository.add({ name: "lab-podman", version: "3", postinst });
      await apt.upgrades(await apt.request());
      await assertSound(lab, "1.0.0");
    }),
};

const repairAfterCommit: Scenario = {
  name: "repair-after-commit",
  title: "root restores the previous agent when a committed one no longer starts, and the fleet sees the failure",
  async run(lab) {
    const { device } = lab;
    const attempt = await lab.release({ version: "2.0.0" });
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
    await lab.behave({ "2.0.0": { exitCode: 1 } });
    await device.exec(["systemctl", "restart", AGENT]);
    assertStringIncludes(await device.sh("fleet-updater status"), "`fleet-updater repair --select previous`");
    await device.sh("fleet-updater repair --select previous");
    await waitUntil("the report", async () => (await publishedStatus(lab))?.phase === "failed", 30_000);
    await assertEnd(lab, attempt, { version: "1.0.0", phase: "failed", reason: "RepairRequested" });
    await assertEnd(lab, await lab.release({ version: "3.0.0" }), { version: "3.0.0", phase: "complete" });
  },
};

const damagedAgent: Scenario = {
  name: "damaged-agent",
  title: "the updater replaces a committed agent whose file is damaged, and the same version installs again",
  async run(lab) {
    const { device, paths } = lab;
    const attempt = await lab.release({ version: "2.0.0" });
    await assertEnd(lab, attempt, { version: "2.0.0", phase: "complete" });
    await device.sh(`systemctl stop ${AGENT} && truncate --size 4096 ${binaryPath(paths, "2.0.0")}`);
    await device.sh(`systemctl start --no-block ${AGENT}`);
    await waitUntil("the report", async () => (await publishedStatus(lab))?.phase === "failed", 120_000);
    assertEquals((await publishedStatus(lab))?.reason, "AgentDamaged");
    await assertSound(lab, "1.0.0");
    await assertEnd(lab, await lab.release({ version: "2.0.0" }), { version: "2.0.0", phase: "complete" });

    // The running agent keeps its intact file, so this damage shows only when a rollback starts it again.
    await device.sh(`cd ${paths.binariesDirectory} && head -c 4096 fleet-agent-v2.0.0 >short && chmod 755 short
      mv short fleet-agent-v2.0.0`);
    await lab.behave({ "3.0.0": { exitCode: 1 } });
    const { attemptId } = await lab.release({ version: "3.0.0" });
    const isReported = async () => {
      const status = await publishedStatus(lab);
      return status?.attemptId === attemptId && status.phase === "failed" && status.reason === "AgentDamaged";
    };
    await waitUntil("the second report", isReported, 180_000);
    await assertSound(lab, "1.0.0");
  },
};

/** Agents that are not READY. */
export const NOT_READY: readonly Scenario[] = [
  refusedPassword,
  imageWithPodman,
  podmanMended,
  repairAfterCommit,
  damagedAgent,
];
