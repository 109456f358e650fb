/**
 * Containers on a device whose Podman is upgraded.
 *
 * @module
 */
import { assert, assertEquals, assertLess, assertMatch } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID } from "../lab_fleet.ts";
import { askPodman, importAppImage, podmanSocket } from "../lab_podman.ts";
import { debian13Repository } from "../release_upgrade.ts";
import { type Scenario, upgradeAndBack } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const WAIT_MS = 120_000;
const SHUTDOWN_MAX_S = 30;
/** What Podman 5 needs for its networks, and Debian only recommends. */
const NETWORK_PACKAGES = ["passt", "nftables"];
const USER_SYSTEMCTL = "systemctl --user -M fleet-agent@";

/** Serves a folder on port 80. */
function server(name: string, folder: string, more: Partial<WorkloadContainer>): WorkloadContainer {
  const command = ["/bin/busybox", "httpd", "-f", "-p", "80", "-h", folder];
  return containerOf(name, { command, stopSignal: "SIGKILL", ...more });
}

const GATEWAY = { extraHosts: [{ name: "gateway", address: "host-gateway" }] };
const STACK = [
  server("db", "/data", { sharedNetwork: true, volumes: [{ type: "named", source: "data", target: "/data" }] }),
  server("app", "/", { ...GATEWAY, sharedNetwork: true, dependsOn: [{ name: "db" }] }),
  server("plain", "/", { ...GATEWAY, ports: [{ hostPort: 8080, containerPort: 80 }] }),
];

const HOST_SERVER_UNIT = `[Service]
ExecStart=/bin/busybox httpd -f -p 9000 -h /etc
[Install]
WantedBy=multi-user.target
`;

async function inContainer(device: Device, name: string, script: string): Promise<string> {
  const podman = ["podman", "--url", `unix://${await podmanSocket(device)}`];
  return (await device.exec([...podman, "exec", `web-1.${name}`, "/bin/sh", "-c", script])).stdout.trim();
}

/** Waits until the containers reach each other and the device, and the device reaches them. */
async function untilConnected(device: Device): Promise<void> {
  const release = await device.sh("cat /etc/debian_version");
  const answers = [
    ["app", "db/row", "kept"],
    ["app", "gateway:9000/debian_version", release],
    ["plain", "gateway:9000/debian_version", release],
  ] as const;
  for (const [name, url, expected] of answers) {
    const isAnswered = async () =>
      await inContainer(device, name, `busybox timeout 5 busybox wget -qO- ${url}`) === expected;
    await waitUntil(`${name} to reach ${url}`, isAnswered, WAIT_MS, 500);
  }
  assertEquals(await device.sh("curl -sf -m 5 127.0.0.1:8080/name"), "app");
}

async function rebootInOrder(device: Device): Promise<void> {
  const startMs = performance.now();
  await device.shutDown("reboot");
  assertLess((performance.now() - startMs) / 1_000, SHUTDOWN_MAX_S);
  await device.boot();
}

async function containerIds(device: Device): Promise<string[]> {
  const inspect = async (name: string) =>
    JSON.parse(await askPodman(device, `GET /libpod/containers/web-1.${name}/json`));
  return (await Promise.all(STACK.map(({ name }) => inspect(name)))).map(({ Id }) => Id);
}

const nextDebian: Scenario = {
  name: "debian-12-to-13",
  title: "a running stack moves from Debian 12 to 13 with its data, and still reaches the device",
  system: "debian-12",
  options: WORKLOAD_OPTIONS,
  tools: ["apt-get", "apt-ftparchive"],
  async run(lab) {
    const { device, fleet } = lab;
    await runProgram("cp", ["-r", await debian13Repository(NETWORK_PACKAGES), `${fleet.directory}/share/debian-13`]);
    await device.refresh();
    await device.write("/etc/systemd/system/host-server.service", HOST_SERVER_UNIT);
    await device.sh("systemctl enable --now host-server");
    await importAppImage(device);
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([{ ...entryDocument(1, STACK), schema: 4 }]);
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, WAIT_MS);
    await inContainer(device, "db", "echo kept >/data/row");
    await untilConnected(device);
    const before = await containerIds(device);

    await device.sh(`rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
      echo 'deb [trusted=yes] file:/mnt/share/debian-13 ./' >/etc/apt/sources.list.d/debian-13.list
      export DEBIAN_FRONTEND=noninteractive
      apt-get -qq update
      apt-get -qq -o Dpkg::Options::=--force-confold --no-install-recommends full-upgrade ${
      NETWORK_PACKAGES.join(" ")
    }`);
    assertMatch(await device.sh("podman --version"), /^podman version 5\./);
    assertEquals(await containerIds(device), before);
    assertEquals(await device.sh("curl -sf -m 5 127.0.0.1:8080/name"), "app");

    for (let boots = 0; boots < 2; boots++) {
      await rebootInOrder(device);
      await untilConnected(device);
    }
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, WAIT_MS);
    const after = await containerIds(device);
    assertEquals(STACK.filter((_, index) => after[index] !== before[index]).map(({ name }) => name), ["app"]);
    await upgradeAndBack(lab, "2.0.0");
    assertEquals(await containerIds(device), after);
  },
};

const brokenPodman: Scenario = {
  name: "podman-broken-briefly",
  title: "Podman's socket outlasts a time in which Podman cannot start, and a log stays within its limit across runs",
  options: WORKLOAD_OPTIONS,
  async run({ device, fleet }) {
    await importAppImage(device);
    await device.sh(`mv /usr/bin/podman /usr/bin/podman.away; cp /bin/false /usr/bin/podman
      ${USER_SYSTEMCTL} stop podman.service`);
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
export const PODMAN_UPGRADES: readonly Scenario[] = [brokenPodman, nextDebian];
