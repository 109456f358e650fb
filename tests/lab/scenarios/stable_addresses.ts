/**
 * Containers with static addresses beside those of an older agent, whose addresses are dynamic.
 *
 * @module
 */
import { assertEquals, assertNotEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { RELEASE_0_2_0 } from "../../compatibility/kept_releases.ts";
import type { Device } from "../device.ts";
import { AGENT, DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { askPodman, importAppImage } from "../lab_podman.ts";
import { assertEnd, type Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const WAIT_MS = 180_000;
const SERVERS = ["db", "api", "queue", "cache"];
const FIRST_PORT = 8080;
/** The proxy's port for each server. */
const PORTS = SERVERS.map((_, index) => FIRST_PORT + index);

/** Serves its own host name. */
const SERVER_SCRIPT = "busybox hostname >/hostname; exec busybox httpd -f -p 80 -h /";
/** Looks up each server once, as nginx does, and forwards a port to that address. */
const PROXY_SCRIPT = `port=${FIRST_PORT}; for name in ${SERVERS.join(" ")}; do
  until address=$(busybox wget -O /dev/null $name/hostname 2>&1 | busybox grep -om1 '10[.][0-9.]*'); do sleep 1; done
  busybox nc -ll -p $port -e busybox nc -w 2 $address 80 &
  port=$((port + 1))
done; wait`;

type Changes = Readonly<Record<string, Partial<WorkloadContainer>>>;

/** The new db and api inherit the two lowest addresses. At boot, api waits until old containers have taken those. */
const COLLIDING: Changes = {
  db: { env: { VERSION: "2" } },
  api: { dependsOn: [{ name: "queue" }, { name: "cache" }] },
};

function stack(changes: Changes): WorkloadContainer[] {
  const service = (name: string, script: string, more?: Partial<WorkloadContainer>) =>
    containerOf(name, { command: ["/bin/sh", "-c", script], sharedNetwork: true, stopSignal: "SIGKILL", ...more });
  const proxy = {
    dependsOn: SERVERS.map((name) => ({ name })),
    ports: PORTS.map((port) => ({ hostPort: port, containerPort: port })),
  };
  return [
    ...SERVERS.map((name) => service(name, SERVER_SCRIPT, changes[name])),
    service("proxy", PROXY_SCRIPT, proxy),
  ];
}

/** Returns a function that releases a version of the stack, and waits until it is ready. */
function releaserOf({ fleet }: LabFleet) {
  const writer = new DesiredStateWriter(fleet.bus, DEVICE_ID);
  return async (generation: number, changes: Changes) => {
    await writer.write([{ ...entryDocument(1, stack(changes), generation), schema: 4 }]);
    await untilReported(fleet.bus, [`web-1 ${generation} ready`], DEVICE_ID, WAIT_MS);
  };
}

async function inspect(device: Device, name: string): Promise<{ id: string; pid: number; address?: string }> {
  const { Id, NetworkSettings, State } = JSON.parse(
    await askPodman(device, `GET /libpod/containers/web-1.${name}/json`),
  );
  const [network] = Object.values<{ IPAddress: string }>(NetworkSettings.Networks);
  return { id: Id, pid: State.Pid, ...network && { address: network.IPAddress } };
}

/** Waits until every server answers through the proxy, and returns their host names. */
async function hostnames(device: Device): Promise<string[]> {
  const urls = PORTS.map((port) => `127.0.0.1:${port}/hostname`);
  let names: string[] = [];
  await waitUntil(
    "every server to answer through the proxy",
    async () => {
      names = (await device.exec(["curl", "-sf", "-m", "3", ...urls])).stdout.trim().split("\n");
      return names.length === SERVERS.length;
    },
    WAIT_MS,
    1_000,
  );
  return names;
}

export const STABLE_ADDRESSES: Scenario = {
  name: "stable-addresses",
  title: "a proxy reaches old and new containers under their host names after a release, a crash and reboots",
  options: { ...WORKLOAD_OPTIONS, commit: RELEASE_0_2_0 },
  tools: ["git"],
  async run(lab) {
    const { device } = lab;
    const release = releaserOf(lab);
    const inspectAll = () => Promise.all([...SERVERS, "proxy"].map((name) => inspect(device, name)));
    await importAppImage(device);
    await release(1, {});
    const names = await hostnames(device);
    const old = await inspectAll();
    await assertEnd(lab, await lab.release({ version: "1.1.0" }), { version: "1.1.0", phase: "complete" });
    assertEquals(await inspectAll(), old);

    await release(2, COLLIDING);
    assertEquals(await hostnames(device), names);
    const ids = (await inspectAll()).map(({ id }) => id);
    const inherited = (await inspect(device, "api")).address;

    await device.shutDown("reboot");
    await device.boot();
    assertEquals(await hostnames(device), names);
    const moved = (await inspect(device, "api")).address;
    assertNotEquals(moved, inherited);
    assertStringIncludes(await device.sh(`journalctl -u ${AGENT}`), "address is taken");

    await device.sh(`kill -KILL ${(await inspect(device, "api")).pid}`);
    assertEquals(await hostnames(device), names);

    await device.cut();
    await device.boot();
    assertEquals(await hostnames(device), names);
    assertEquals((await inspect(device, "api")).address, moved);
    assertEquals((await inspectAll()).map(({ id }) => id), ids);
  },
};
