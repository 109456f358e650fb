/**
 * What stands in for the machines of a demo's devices: each gets an updater with a simulated apt, a socket with a
 * simulated Podman, and a reboot that restarts its processes.
 *
 * @module
 */
import { PROGRAMS } from "../../build/programs.ts";
import { buildScript } from "../../build/script_form.ts";
import { pause } from "../../lib/async.ts";
import { systemClock } from "../../lib/deadline.ts";
import { serveEngine } from "../../testing/fakes/engine_socket.ts";
import type { DeviceSetup, FleetDevice } from "../../testing/fleet/fleet_device.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { sendSignal } from "../../updater/services/processes.ts";
import { SimulatedPodman, writeContainerLogs } from "./simulated_podman.ts";
import { REBOOT_EXIT_CODE } from "./simulated_system.ts";

export const SIMULATED_UPDATER = {
  ...PROGRAMS["fleet-updater"],
  name: "simulated-updater",
  entryPoint: "demo/simulation/updater_main.ts",
};

/** How often to look for a device that asks for a reboot, in ms. */
const POLL_INTERVAL_MS = 200;
/** How long a rebooting device stays down, in ms. */
const DOWN_MS = 500;

export function isRebooting({ updater }: FleetDevice): boolean {
  return updater?.code === REBOOT_EXIT_CODE;
}

export class SimulatedMachines implements AsyncDisposable {
  readonly #directory: string;
  readonly #podmans: ReadonlyMap<string, SimulatedPodman>;
  readonly #servers: Deno.HttpServer[] = [];
  readonly #closing = new AbortController();
  #reboots: Promise<void>[] = [];

  private constructor(directory: string, deviceIds: readonly string[]) {
    this.#directory = directory;
    this.#podmans = new Map(deviceIds.map((id) => [id, new SimulatedPodman()]));
  }

  static async start(directory: string, deviceIds: readonly string[]): Promise<SimulatedMachines> {
    const machines = new SimulatedMachines(directory, deviceIds);
    await buildScript({ program: SIMULATED_UPDATER, version: "1.0.0", outPath: machines.#updater });
    await writeContainerLogs(directory, new Date());
    for (const [id, podman] of machines.#podmans) {
      machines.#servers.push(
        serveEngine(podman, machines.#socketOf(id), (container) => podman.logFileOf(directory, container)),
      );
    }
    return machines;
  }

  /** What puts a device on its machine. */
  setupOf(id: string): Pick<DeviceSetup, "updater" | "podmanSocket"> {
    return { updater: [this.#updater], podmanSocket: this.#socketOf(id) };
  }

  /** Gives these devices their host names, and from now on reboots them whenever their updaters ask for it. */
  attach(devices: readonly FleetDevice[]): void {
    for (const { id, root } of devices) {
      Deno.writeTextFileSync(`${root}/etc/hostname`, id.replace("device", "till"));
      // Like a container, a simulated device sees its host's uptime. This file tells the agent not to rely on that.
      Deno.mkdirSync(`${root}/run/systemd`, { recursive: true });
      Deno.writeTextFileSync(`${root}/run/systemd/container`, "demo");
    }
    this.#reboots = devices.map(async (device) => {
      const { signal } = this.#closing;
      while (!signal.aborted) {
        if (isRebooting(device)) await this.#reboot(device, signal);
        await pause(systemClock, POLL_INTERVAL_MS, signal);
      }
    });
  }

  podmanOf(id: string): SimulatedPodman {
    const podman = this.#podmans.get(id);
    if (podman === undefined) throw new RangeError(`no machine ${id}`);
    return podman;
  }

  /** Names of the containers that run on a device. */
  containersOf(id: string): string[] {
    return this.podmanOf(id).all.filter(({ phase }) => phase === "running").map(({ name }) => name);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    await Promise.all([...this.#reboots, ...this.#servers.map((server) => server.shutdown())]);
  }

  async #reboot(device: FleetDevice, signal: AbortSignal): Promise<void> {
    const agent = await device.agentPid();
    if (agent !== null) sendSignal(agent, "SIGTERM");
    await waitUntil(`${device.id}: the agent to stop`, async () => signal.aborted || await device.agentPid() === null);
    const podman = this.#podmans.get(device.id);
    podman?.powerCut();
    await pause(systemClock, DOWN_MS, signal);
    if (signal.aborted) return;
    podman?.boot();
    device.startUpdater();
  }

  get #updater(): string {
    return `${this.#directory}/${SIMULATED_UPDATER.name}`;
  }

  #socketOf(id: string): string {
    return `${this.#directory}/${id}-podman.sock`;
  }
}
