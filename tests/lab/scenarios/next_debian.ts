/**
 * Follows the guides to settings and to Debian 13 with a device that was shipped with the previous release. From
 * then on, the scenario changes it only through the fleet, and uses its shell only to check the results.
 *
 * @module
 */
import { assertEquals, assertLess, assertMatch, assertRejects } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { shellQuote } from "../../../testing/run_program.ts";
import { containerOf } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { PREVIOUS_RELEASE } from "../../compatibility/kept_releases.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP } from "../lab_operator.ts";
import { askPodman, importAppImage } from "../lab_podman.ts";
import { commandsUnder, type PackageLab, withSubscription } from "../package_lab.ts";
import { RealStack, STACK_NAME, STACK_TOOLS } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import { writeDebianMirror } from "../release_upgrade.ts";
import { assertEnd, type Scenario } from "../scenario.ts";

const SETTINGS_GUIDE = "docs/guides/settings.md";
const DEBIAN_13_GUIDE = "docs/guides/system-upgrades.md";
const TASK_TIMEOUT_MS = 20 * 60_000;
const SHUTDOWN_MAX_S = 30;

const HOST_SERVER_UNIT = `[Service]
ExecStart=/bin/busybox httpd -f -p 9000 -h /etc
[Install]
WantedBy=multi-user.target
`;

function probe(name: string, more: Partial<WorkloadContainer>): WorkloadContainer {
  const command = ["/bin/busybox", "httpd", "-f", "-p", "80", "-h", "/"];
  const extraHosts = [{ name: "gateway", address: "host-gateway" }];
  return containerOf(name, { command, extraHosts, stopSignal: "SIGKILL", ...more });
}

/** A container on each kind of network, because Podman 5 changes how containers reach the device. */
const PROBES = [
  probe("bridged", { sharedNetwork: true }),
  probe("plain", { ports: [{ hostPort: 80, containerPort: 80 }] }),
];

/** Gives the device what it leaves the factory with. Unlike the lab's image, a real Debian 12 device has no passt. */
async function ship({ device, fleet }: LabFleet): Promise<void> {
  await writeDebianMirror(`${fleet.directory}/share/debian`, ["usbutils", "passt", "nftables"]);
  await device.refresh();
  await device.write("/etc/apt/sources.list", "deb [trusted=yes] copy:/mnt/share/debian bookworm main\n");
  await device.write("/etc/systemd/system/host-server.service", HOST_SERVER_UNIT);
  await device.sh("systemctl enable --now host-server; dpkg --purge passt");
  await importAppImage(device);
}

/** Waits for a task to succeed, and switches the device on again when it reboots. */
async function finishTask(device: Device, fleetctl: Fleetctl, name: string): Promise<void> {
  const endOfTask = async () => {
    if (!device.isOn) await device.boot();
    const { status } = JSON.parse(await fleetctl("get", "task", name, "-o", "json"));
    return ["Complete", "Failed"].includes(status?.phase) ? status : null;
  };
  const { phase, lastError } = await waitUntil(`the end of ${name}`, endOfTask, TASK_TIMEOUT_MS, 5_000);
  assertEquals(phase, "Complete", lastError);
}

/** Runs the commands of a section of a guide, and returns what `fleetctl` has printed. */
async function follow(device: Device, packages: PackageLab, guide: string, heading: string): Promise<string> {
  let printed = "";
  for (const line of commandsUnder(heading, guide).split("\n")) {
    if (!line.startsWith("fleetctl ")) {
      await packages.type(line);
      continue;
    }
    const [command = "", file] = line.replace("production", GROUP).replaceAll("'", "").split(" >>");
    const args = command.split(" ").slice(1);
    const task = /task run (\S+)/.exec(command)?.[1];
    if (task !== undefined) args.push("--yes");
    const output = await packages.fleetctl(...args);
    if (file !== undefined) await packages.type(`printf %s ${shellQuote(output)} >>${file}`);
    if (task !== undefined) await finishTask(device, packages.fleetctl, task);
    printed += output;
  }
  return printed;
}

async function deployProbes({ fleet }: LabFleet, fleetctl: Fleetctl): Promise<void> {
  const spec = { allowedGroups: [GROUP], targetSelector: {}, soakSeconds: 0, podmanV0: { containers: PROBES } };
  const manifest = {
    apiVersion: "fleet.nationtech.io/v1alpha1",
    kind: "FleetDeployment",
    metadata: { name: "probes" },
    spec,
  };
  await Deno.writeTextFile(`${fleet.directory}/probes.json`, JSON.stringify(manifest));
  await fleetctl("apply", "-f", "probes.json");
  await fleetctl("wait", "deployment/probes", "--for", "condition=Ready", "--timeout", "180");
}

/** Checks that `fleetctl exec` works, that the probes reach the device, and that a probe serves port 80. */
async function assertProbes(device: Device, fleetctl: Fleetctl, release: RegExp): Promise<void> {
  const command = "/bin/busybox timeout 5 /bin/busybox wget -qO- gateway:9000/debian_version".split(" ");
  for (const { name } of PROBES) {
    const ask = () => fleetctl("exec", DEVICE_ID, `probes/${name}`, "--", ...command);
    // After a timeout, one more try shows the error.
    const answer = await waitUntil(name, () => ask().catch(() => null), 120_000, 3_000).catch(ask);
    assertMatch(answer, release);
  }
  assertEquals(await device.sh("curl -sf -m 5 127.0.0.1/name"), "app");
}

/** The ids of containers that Podman 5 gives the agent no reason to recreate. */
function lastingIds(device: Device): Promise<string[]> {
  const idOf = async (name: string) => JSON.parse(await askPodman(device, `GET /libpod/containers/${name}/json`)).Id;
  return Promise.all([`${STACK_NAME}.db`, "probes.plain"].map(idOf));
}

async function releaseAgent(lab: LabFleet, version: string): Promise<void> {
  await assertEnd(lab, await lab.release({ version }), { version, phase: "complete" });
}

async function changeSettings(lab: LabFleet, packages: PackageLab): Promise<void> {
  const { device } = lab;
  const { fleetctl } = packages;
  await assertRejects(() => fleetctl("exec", DEVICE_ID, `${STACK_NAME}/db`, "--", "true"), Error, "--allow-exec");
  assertEquals(await device.sh("cat /proc/sys/net/ipv4/ip_unprivileged_port_start"), "1024");
  await follow(device, packages, SETTINGS_GUIDE, "Describe the settings");
  await packages.type("sed -i '/^# --[^,]*$/s/^# //' settings/grants");
  await follow(device, packages, SETTINGS_GUIDE, "Publish the settings");
  await device.sh("test -f /etc/systemd/journald.conf.d/50-fleet-settings.conf; command -v lsusb");
  await device.sh("systemctl is-active fleet-allow-devices; grep bookworm /etc/apt/sources.list");
  assertMatch(await fleetctl("logs", DEVICE_ID, "--host", "system-upgrade"), /write \S+support\.json/);
  assertMatch(await fleetctl("get", "devices", "--package", "harmony-fleet-settings"), / \d{8}\.\d{6} /);
  await deployProbes(lab, fleetctl);
  await assertProbes(device, fleetctl, /^12\./);
}

async function moveToDebian13({ device }: LabFleet, packages: PackageLab): Promise<void> {
  const { fleetctl } = packages;
  await fleetctl("label", "device", DEVICE_ID, "site=harbour");
  assertEquals(await fleetctl("get", "devices", "--package", "podman<5", "-o", "name"), `device/${DEVICE_ID}\n`);
  await follow(device, packages, DEBIAN_13_GUIDE, "Move one site");
  assertMatch(await device.sh("podman --version"), /^podman version 5\./);
  await device.sh("command -v pasta; command -v nft; test ! -e /usr/sbin/sendmail");
  await assertProbes(device, fleetctl, /^13\./);
  const checked = await follow(device, packages, DEBIAN_13_GUIDE, "Check the move");
  assertEquals(checked.match(/SourcesSkipped|kept|INSTALLED/), null);
}

export const NEXT_DEBIAN: Scenario = {
  name: "debian-12-to-13",
  title:
    "without a login, a shipped device gets a low port and exec, and moves to Debian 13 with the real stack's data",
  systems: ["debian-12"],
  options: { commit: PREVIOUS_RELEASE, setupOptions: "--podman", startTimeoutSec: 90 },
  tools: [...REPOSITORY_TOOLS, ...STACK_TOOLS, "apt-get", "apt-ftparchive", "git"],
  run: (lab) =>
    withSubscription(lab, {}, async (packages) => {
      const { device } = lab;
      const { fleetctl } = packages;
      await using stack = await RealStack.start(lab);
      await ship(lab);
      await stack.release(fleetctl);
      await using client = new StackClient(device);
      await client.served("1");

      await releaseAgent(lab, "2.0.0");
      await fleetctl("task", "run", "new-updater", "--group", GROUP, "--yes");
      await finishTask(device, fleetctl, "new-updater");
      await packages.assertUpdater("1.0.1");
      await changeSettings(lab, packages);
      await client.served("1");

      const before = await lastingIds(device);
      await moveToDebian13(lab, packages);
      await client.served("1");

      // Debian 13's apt checks signatures with another program, and must still accept the fleet's repository.
      await fleetctl("task", "run", "afterwards", "--group", GROUP, "--yes");
      await finishTask(device, fleetctl, "afterwards");
      const startMs = performance.now();
      await device.shutDown("reboot");
      assertLess((performance.now() - startMs) / 1_000, SHUTDOWN_MAX_S);
      await device.boot();
      await client.served("1");
      await assertProbes(device, fleetctl, /^13\./);
      await releaseAgent(lab, "3.0.0");
      assertEquals(await lastingIds(device), before);
    }),
};
