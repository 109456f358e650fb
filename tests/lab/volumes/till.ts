/**
 * A fleet that runs the till, and the commands of its administrator.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Child } from "../../../testing/child_process.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import { AGENT, DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import { PODMAN_STORAGE, trustRegistry } from "../lab_podman.ts";
import { skipWatch } from "../skip_watch.ts";
import { Workstation } from "../workstation.ts";
import { type Rows, Sales } from "./sales.ts";
import { pushTillImages, type TillVersion, writeTillProject } from "./till_project.ts";

/** The name of the deployment. */
export const TILL = "till";
/** The till's volumes. */
export const VOLUME = { checkout: "till_folder_app", db: "till_db", redis: "till_redis" } as const;
export const TILL_OPTIONS = { setupOptions: "--podman --allow-exec", startTimeoutSec: 90 } as const;

const COMMAND_TIMEOUT_MS = 10 * 60_000;

/** An export on the administrator's machine. */
export interface Archive {
  readonly file: string;
  /** The acknowledged sales that it has. */
  readonly rows: Rows;
}

/** Where a device has the content of a volume. */
export function dataFolder(volume: string): string {
  return `${PODMAN_STORAGE}/volumes/${volume}/_data`;
}

/** Waits for a command's end, and returns its exit code. */
export function exitCode(command: Child): Promise<number> {
  return waitUntil("the command's end", () => command.code, COMMAND_TIMEOUT_MS);
}

export class Till {
  readonly admin: Workstation;
  readonly sales: Sales;
  /** The ID of the device that runs the till. */
  deviceId = DEVICE_ID;

  constructor(readonly lab: LabFleet, readonly fleetctl: Fleetctl, readonly registry: RealRegistry) {
    this.admin = new Workstation(lab.fleet.directory);
    this.sales = new Sales(lab.device);
  }

  get device(): Device {
    return this.sales.device;
  }

  async release(version: TillVersion): Promise<void> {
    const { directory } = this.admin;
    await writeTillProject(`${directory}/project`, version);
    const manifest = await this.fleetctl(
      ...["deployment", "from-compose", "project/compose.yaml", "--name", TILL, "--group", GROUP],
      ...["--env", `REGISTRY=${this.registry.host}`],
    );
    await Deno.writeTextFile(`${directory}/till.yaml`, manifest);
    await this.fleetctl("apply", "-f", "till.yaml");
    await this.untilReady();
    this.sales.version = version;
  }

  async untilReady(): Promise<void> {
    await this.fleetctl("wait", `deployment/${TILL}`, "--for", "condition=Ready", "--timeout", "300");
  }

  /** Ends the ten minutes after a change, in which the agent refuses exports. */
  async skipWatch(): Promise<void> {
    if (await skipWatch(this.device)) await this.untilReachable();
  }

  async restartAgent(): Promise<void> {
    await this.device.sh(`systemctl restart ${AGENT}`);
    await this.untilReachable();
  }

  /** Waits until the device accepts a session in the till. */
  async untilReachable(): Promise<void> {
    const ask = () => this.fleetctl("exec", this.deviceId, `${TILL}/db`, "--", "true").catch(() => null);
    await waitUntil("the agent to answer", ask, 180_000, 500);
  }

  startExport(file: string): Child {
    return this.admin.start(`exec fleetctl volume export ${this.deviceId} ${TILL} -o ${file}`);
  }

  startImport(source: Archive | "--undo"): Child {
    const what = source === "--undo" ? source : `-f ${source.file}`;
    return this.admin.start(`exec fleetctl volume import ${this.deviceId} ${what} --yes`);
  }

  /** Waits for a command that must succeed. */
  async succeeds(command: Child): Promise<void> {
    await using _ = command;
    assertEquals(await exitCode(command), 0, command.output);
  }

  /** Exports while a client buys, and asserts that the archive has every earlier sale. */
  async export(file: string): Promise<Archive> {
    await this.skipWatch();
    const earlier = this.sales.current;
    await this.sales.keptDuring(() => this.succeeds(this.startExport(file)));
    const archive = await this.readArchive(file);
    assert(archive.rows.isSupersetOf(earlier), "the archive lacks sales from before the export");
    return archive;
  }

  /** Reads an archive's sales with this machine's `tar`. */
  async readArchive(file: string): Promise<Archive> {
    const lines = await this.admin.run(`tar -xzOf ${file} ${VOLUME.checkout}/_data/sales`);
    return { file, rows: this.sales.acknowledgedOf(lines.split("\n").map(Number)) };
  }

  /** Imports while a client buys, and returns the sales that the import has displaced. */
  async import(archive: Archive): Promise<Rows> {
    return (await this.sales.swappedDuring(archive.rows, () => this.succeeds(this.startImport(archive)))).displaced;
  }

  /** Undoes while a client buys, which must bring back exactly these sales. Returns those that it has displaced. */
  async undo(previous: Rows): Promise<Rows> {
    return (await this.sales.swappedDuring(previous, () => this.succeeds(this.startImport("--undo")))).displaced;
  }

  /** The latest lines of the agent and of the containers. */
  async log(): Promise<string> {
    const script = `journalctl -n 60 -u ${AGENT}; cd ${PODMAN_STORAGE}; ls -l volumes/*
      tail -n 8 ./*-containers/*/userdata/ctr.log`;
    return (await this.device.exec(["sh", "-c", script])).stdout;
  }
}

/** Runs a story once the lab's device runs the till's first release. */
export async function withTill(lab: LabFleet, story: (till: Till) => Promise<void>): Promise<void> {
  const { device, fleet: { directory }, kind } = lab;
  await using registry = await RealRegistry.start(`${directory}/till-registry`, kind.hostAddress);
  await trustRegistry(device, registry);
  await pushTillImages(registry);
  await withOperator(lab, async (fleetctl) => {
    const till = new Till(lab, fleetctl, registry);
    await till.admin.run("mkdir bin; ln -s ../fleetctl bin/");
    await till.release("1");
    await story(till);
  });
}
