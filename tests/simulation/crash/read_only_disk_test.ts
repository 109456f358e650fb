import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { errnoError, type LinkedFileSystem } from "../../../lib/durable/file_system.ts";
import { assertLegalEnd, phaseOn } from "./legal_end.ts";
import { repair } from "./repair.ts";
import { SCENARIOS } from "../../../testing/updater/scenarios.ts";
import { live, newDevice, PATHS, type Scenario } from "../../../testing/updater/simulated_device.ts";
import { readAgent } from "../../../testing/updater/simulated_service.ts";

/** A disk of which a part goes read-only at a change, and stays so until it is remounted. */
class FailingDisk {
  readonly fs: LinkedFileSystem;
  isReadOnly = false;
  #changes = 0;

  constructor(disk: LinkedFileSystem, readonly below: string, readonly atChange: number, readonly syncs: boolean) {
    const changing = <T>(path: string, work: () => Promise<T>): Promise<T> => {
      if (this.#changes++ === this.atChange) this.isReadOnly = true;
      return this.#refuses(path) ? Promise.reject(errnoError("EROFS", `change ${path}`)) : work();
    };
    this.fs = new Proxy(disk, {
      get: (target, name: keyof LinkedFileSystem) => {
        switch (name) {
          case "create":
            return (path: string, mode: number) => changing(path, () => target.create(path, mode));
          case "rename":
            return (from: string, to: string) => changing(to, () => target.rename(from, to));
          case "symlink":
            return (to: string, path: string) => changing(path, () => target.symlink(to, path));
          case "remove":
            return (path: string) => changing(path, () => target.remove(path));
          case "openExisting":
            return (path: string) =>
              this.#refuses(path) ? changing(path, () => target.openExisting(path)) : target.openExisting(path);
          case "syncDirectory":
            // A file system that has given up after an error refuses even that; one that was mounted so does not.
            return (path: string) =>
              this.#refuses(path) && !this.syncs
                ? Promise.reject(errnoError("EROFS", `sync ${path}`))
                : target.syncDirectory(path);
          default:
            return target[name].bind(target);
        }
      },
    });
  }

  get changes(): number {
    return this.#changes;
  }

  #refuses(path: string): boolean {
    return this.isReadOnly && path.startsWith(this.below);
  }
}

const PARTS = ["/", "/var/", "/usr/"];

/**
 * Whether an agent can run: not where the only link is held at a candidate that never gets READY. The updater says so then.
 */
async function canRun(disk: LinkedFileSystem, { previous }: Scenario): Promise<boolean> {
  const selected = await readAgent(disk, await disk.readLink(PATHS.agentLink) ?? "");
  return selected?.behaviour === "ready" && previous !== "exits-1";
}

/** An updater that lives, is started again, and starts with the system, all on the disk as it is. */
async function liveOn(scenario: Scenario, below: string, atChange: number, syncs: boolean): Promise<boolean> {
  const device = await newDevice(scenario);
  const disk = new FailingDisk(device.disk, below, atChange, syncs);
  const lives = [{ send: true }, { send: false }, { send: false, boot: true }];
  for (const [index, life] of lives.entries()) {
    const what = `${scenario.name}, ${below} at ${atChange}, life ${index + 1}`;
    if (life.boot === true) device.process.running = null;
    const end = await live({ disk: disk.fs, process: device.process, scenario, ...life });
    assert(end.kind === "idle" || end.kind === "waiting", `${what}: ${JSON.stringify(end)}`);
    if (await canRun(device.disk, scenario)) assert(device.process.running !== null, `${what}: no agent runs`);
    else if (end.kind === "idle" && end.response !== undefined && scenario.ends !== "rollback-failed") {
      // A damaged agent that cannot be replaced quarantines the device before the attempt arrives.
      const why = scenario.damaged === true ? "quarantined" : "the file system is read-only";
      assertStringIncludes(JSON.stringify(end.response), why, what);
    }
  }
  const wasHit = disk.isReadOnly;
  // Remounted.
  const what = `${scenario.name}, after ${below} at ${atChange}`;
  assertEquals((await live({ ...device, scenario, send: false })).kind, "idle", what);
  if (await phaseOn(device.disk) === "rollback-failed" && scenario.ends !== "rollback-failed") {
    await repair({ ...device, scenario }, "1.0.0");
  }
  // A damaged agent is replaced even if the journal cannot say so. The operator then takes the device for reflashed.
  const isUnrecorded = scenario.damaged === true && await phaseOn(device.disk) === "complete";
  if (isUnrecorded) assert(device.process.running !== null, `${what}: no agent runs`);
  else await assertLegalEnd(what, device.disk, device.process, scenario);
  return wasHit;
}

for (const scenario of SCENARIOS) {
  for (const below of PARTS) {
    Deno.test(`an agent runs when ${below} goes read-only at any change: ${scenario.name}`, async () => {
      for (const syncs of [true, false]) {
        let atChange = 0;
        while (await liveOn(scenario, below, atChange, syncs)) atChange++;
        assert(atChange > 5, `only ${atChange} changes`);
      }
    });
  }
}
