/**
 * Writes a folder of fixtures, for `record_release.ts`.
 *
 * @module
 */
import { dirname } from "node:path";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { type EarlierRelease, importFrom } from "../../testing/builds/earlier_release.ts";
import { Fleet } from "../../testing/fleet/fleet.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { importTestSupport } from "./earlier_test_support.ts";
import { operatorLogin, runWell } from "./mixed_fleet.ts";
import { StoredRelease } from "./stored_release.ts";

/** The modules that play what cannot run here are the release's own, too. */
export async function modulesOf(release: EarlierRelease) {
  const names = [
    "agent_builds",
    "scripted_device",
    "memory_file_system",
    "simulated_machine",
    "scripted_system",
    "scripted_workloads",
  ];
  const modules = await Promise.all(names.map((name) => importTestSupport(release, `${name}.ts`)));
  const demo = await importFrom(release, "demo/simulation/simulated_machines.ts");
  return Object.assign({}, demo, ...modules) as
    & typeof import("../../demo/simulation/simulated_machines.ts")
    & typeof import("../../testing/builds/agent_builds.ts")
    & typeof import("../../testing/scripted/scripted_device.ts")
    & typeof import("../../testing/fakes/memory_file_system.ts")
    & typeof import("../../testing/updater/simulated_machine.ts")
    & typeof import("../../testing/scripted/scripted_system.ts")
    & typeof import("../../testing/scripted/scripted_workloads.ts");
}

export type Modules = Awaited<ReturnType<typeof modulesOf>>;

export class Recording {
  readonly #stored: StoredRelease;
  readonly #rewrite: (text: string) => string;

  /**
   * @param name The folder, below `fixtures/`
   * @param rewrite Takes out of a text what holds only on the machine that records
   */
  constructor(name: string, rewrite = (text: string) => text) {
    this.#stored = new StoredRelease(name);
    this.#rewrite = rewrite;
  }

  async write(file: string, content: string | Uint8Array): Promise<void> {
    const path = this.#stored.path(file);
    await Deno.mkdir(dirname(path), { recursive: true });
    if (typeof content === "string") await Deno.writeTextFile(path, this.#rewrite(content));
    else await Deno.writeFile(path, content);
  }

  /** One document a line, as it was written: a member that moved would show. */
  async writeBuckets(bus: Bus): Promise<void> {
    const blocks: string[] = [];
    for (const name of Object.values(BUCKETS)) {
      const entries = [...(await snapshotMap(await bus.bucket(name), ">")).values()];
      // In the order of their writes: some say by it that they are complete.
      const lines = entries.sort((a, b) => a.revision - b.revision).map(({ key, value }) =>
        `    ${JSON.stringify(key)}: ${new TextDecoder().decode(value)}`
      );
      blocks.push(`  ${JSON.stringify(name)}: {\n${lines.join(",\n")}\n  }`);
    }
    // Whose machine it was recorded on is nobody's business.
    await this.write("buckets.json", `{\n${blocks.join(",\n")}\n}\n`.replaceAll(Deno.osRelease(), "6.1.0-28-amd64"));
  }

  /** Made from the recorded buckets, so that all three hold the same fleet. */
  async writeBackupAndExport({ programs }: EarlierRelease): Promise<void> {
    await using fleet = await Fleet.start({ deviceIds: [] });
    await this.#stored.putInto(fleet.bus);
    const fleetctl = await FleetctlProgram.create({ ...operatorLogin(fleet), program: programs.fleetctl.path });
    await this.write("export.json", await runWell(fleetctl, ["export"]));
    await runWell(fleetctl, ["nats", "backup", this.#stored.path("backup")]);
  }
}
