/**
 * Power cuts on the simulated disk: what was running is gone, and of the disk any state that POSIX allows is left.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { LinkedFileSystem } from "../../../lib/durable/file_system.ts";
import type { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { killingGate } from "../../../testing/updater/killing_gate.ts";
import { type LifeOptions, live, newDevice, type Scenario } from "../../../testing/updater/simulated_device.ts";
import type { AgentProcess } from "../../../testing/updater/simulated_service.ts";
import { assertLegalEnd } from "./legal_end.ts";

/** The random part of a temporary name. A recovery does the same whatever it is. */
const RANDOM_SUFFIX_REGEXP = /\.[0-9a-f]{16}\.tmp\//g;

/** A life of which the power is cut. */
export interface CutLife {
  readonly scenario: Scenario;
  readonly disk: MemoryFileSystem;
  readonly process: AgentProcess;
  /** Whether the attempt is sent in it. */
  readonly send: boolean;
  /** Whether the machine has just booted. */
  readonly boot: boolean;
  /** What the updater sees of the disk; a test breaks a promise of it. Default the disk */
  readonly view?: (disk: MemoryFileSystem) => LinkedFileSystem;
}

/**
 * A device before its upgrade.
 *
 * @param scenario What will be tried
 */
export async function upgradeLife(scenario: Scenario): Promise<CutLife> {
  return { ...await newDevice(scenario), scenario, send: true, boot: false };
}

/**
 * A device after a cut: nothing runs.
 *
 * @param life The life that was cut
 * @param disk A state that the cut left
 */
export function recoveryLife(life: CutLife, disk: MemoryFileSystem): CutLife {
  const { outageStarts = 0, refusedStops = 0 } = life.scenario;
  const process = { running: null, starts: new Map(), outageStarts, refusedStops };
  return { ...life, disk, process, send: false, boot: true };
}

/**
 * A device whose updater was killed: the rest of the machine lives on, with everything that its kernel has not written.
 *
 * @param life The life
 * @param point Where it is killed
 */
export async function killedLife(life: CutLife, point: number): Promise<CutLife> {
  const options = optionsOf(life, life.disk.clone());
  const { gate, killed } = killingGate(point);
  assertEquals((await live({ ...options, gate }, killed)).kind, "killed");
  return { ...life, disk: options.copy, process: options.process, send: false, boot: false };
}

function optionsOf(life: CutLife, copy: MemoryFileSystem): LifeOptions & { readonly copy: MemoryFileSystem } {
  const { scenario, process, send, boot, view } = life;
  const own: AgentProcess = { ...process, starts: new Map(process.starts) };
  return { disk: view?.(copy) ?? copy, process: own, scenario, send, boot, copy };
}

/**
 * Lives a life, and copies the disk at each of its points as the kernel sees it there.
 *
 * @param life The life; its disk is left as it is
 */
export async function cutsOf(life: CutLife): Promise<MemoryFileSystem[]> {
  const disk = life.disk.clone();
  const cuts: MemoryFileSystem[] = [];
  const end = await live({ ...optionsOf(life, disk), gate: async () => void cuts.push(disk.clone()) });
  assertEquals(end.kind, "idle");
  return cuts;
}

/**
 * Recovers devices after cuts. A recovery depends on nothing but its scenario and its disk, and neighbouring cuts leave
 * many of the same disks, so each pair is recovered once.
 */
export class Recoveries {
  readonly #recovered = new Set<string>();

  /** How many different states were recovered from. */
  get count(): number {
    return this.#recovered.size;
  }

  /**
   * Asserts that the device ends as it must.
   *
   * @param what Where it was cut
   * @param life The life that was cut
   * @param disk A state that the cut left; it is used up
   */
  async assertRecovers(what: string, life: CutLife, disk: MemoryFileSystem): Promise<void> {
    const key = `${life.scenario.name} ${disk.fingerprint().replace(RANDOM_SUFFIX_REGEXP, ".tmp/")}`;
    if (this.#recovered.has(key)) return;
    const options = optionsOf(recoveryLife(life, disk), disk);
    const end = await live(options);
    assertEquals(end.kind, "idle", `${what}: ${end.kind === "fatal" ? String(end.error) : ""}`);
    await assertLegalEnd(what, options.disk, options.process, life.scenario);
    this.#recovered.add(key);
  }
}
