/**
 * The idle devices whose writes the benchmark compares. Their containers are the same three web servers, each with a
 * health check that fetches a page every 30 seconds.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import type { Device } from "../device.ts";
import { LabDevice } from "../lab_device.ts";
import { DEVICE_ID, LabFleet } from "../lab_fleet.ts";
import type { LabSystem } from "../lab_image.ts";
import { APP_IMAGE, askPodman, importAppImage } from "../lab_podman.ts";

const NAMES = ["api", "db", "web"];
const SERVER = ["/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/"];
const LOGGING_SERVER = [...SERVER, "-v"];
const CHECK = ["/bin/busybox", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/name"];
const INTERVAL_S = 30;
const READY_MS = 300_000;

/** One way to set up an idle device. */
export interface Setup {
  readonly title: string;
  readonly hasContainers: boolean;
  start(system: LabSystem, stack: AsyncDisposableStack): Promise<Device>;
}

async function startBare(system: LabSystem, stack: AsyncDisposableStack): Promise<Device> {
  const device = stack.use(await LabDevice.create({ system, binds: {} }));
  await device.boot();
  await device.exec(["systemctl", "is-system-running", "--wait"]);
  return device;
}

/** Rootless Podman without any of our files. Its user has the agent's name only so that the lab finds its socket. */
async function startPlainPodman(system: LabSystem, stack: AsyncDisposableStack): Promise<Device> {
  const device = await startBare(system, stack);
  await device.sh(`useradd --create-home fleet-agent
    loginctl enable-linger fleet-agent
    systemctl start user@$(id -u fleet-agent)
    systemctl --user -M fleet-agent@ start podman.socket`);
  await importAppImage(device);
  const healthconfig = { Test: ["CMD", ...CHECK], Interval: INTERVAL_S * 1e9, Timeout: INTERVAL_S * 1e9, Retries: 3 };
  for (const name of NAMES) {
    await askPodman(device, "POST /libpod/containers/create", {
      name,
      image: APP_IMAGE,
      command: SERVER,
      healthconfig,
    });
    await askPodman(device, `POST /libpod/containers/${name}/start`);
  }
  return device;
}

function withAgent(command: string[]): Setup["start"] {
  return async (system, stack) => {
    // Empty bounds leave the agent its real intervals.
    const options = { system, setupOptions: "--podman", agentBounds: {} };
    const { device, fleet } = stack.use(await LabFleet.start(options));
    await importAppImage(device);
    const healthCheck = { command: CHECK, intervalSeconds: INTERVAL_S };
    const containers = NAMES.map((name) => containerOf(name, { image: APP_IMAGE, command, healthCheck }));
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([{ ...entryDocument(1, containers), schema: 2 }]);
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, READY_MS);
    return device;
  };
}

export const SETUPS: readonly Setup[] = [
  { title: "Harmony Fleet", hasContainers: true, start: withAgent(SERVER) },
  { title: "the same, with servers that log each check", hasContainers: true, start: withAgent(LOGGING_SERVER) },
  { title: "plain rootless Podman", hasContainers: true, start: startPlainPodman },
  { title: "Debian alone, without containers", hasContainers: false, start: startBare },
];

/** Throws unless all servers are healthy and still being checked. A device whose checks had stopped would write nothing too. */
export async function assertChecked(device: Device): Promise<void> {
  const running: { Id: string }[] = JSON.parse(await askPodman(device, "GET /libpod/containers/json"));
  assertEquals(running.length, NAMES.length, "running containers");
  for (const { Id } of running) {
    const { State: { Health } } = JSON.parse(await askPodman(device, `GET /libpod/containers/${Id}/json`));
    assertEquals(Health.Status, "healthy");
    const ageS = (Date.now() - Date.parse(Health.Log.at(-1).End)) / 1_000;
    assert(ageS < 2 * INTERVAL_S, `the last check ended ${ageS} s ago`);
  }
}
