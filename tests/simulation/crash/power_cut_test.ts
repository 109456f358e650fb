import { assert, assertEquals } from "@std/assert";
import { errorText } from "../../../contracts/core/errors.ts";
import type { LinkedFileSystem, WritableFile } from "../../../lib/durable/file_system.ts";
import type { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { report } from "../../../testing/report.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import { SCENARIOS } from "../../../testing/updater/scenarios.ts";
import type { Scenario } from "../../../testing/updater/simulated_device.ts";
import { type CutLife, cutsOf, killedLife, Recoveries, recoveryLife, upgradeLife } from "./power_cut.ts";

/** Least number of states that are recovered from when there are more of them. */
const SAMPLE_STATES = Number(Deno.env.get("POWER_CUT_STATES") ?? 100_000);
/** Most states of one cut that are gone through one by one; none of these scenarios has as many. */
const STATES_PER_CUT_MAX = 4_096;

/** Every state of every cut of a life, one by one. */
async function* everyCut(life: CutLife): AsyncGenerator<{ what: string; disk: MemoryFileSystem }> {
  for (const [point, cut] of (await cutsOf(life)).entries()) {
    const states = cut.crashStates({ limit: STATES_PER_CUT_MAX });
    assert(states.exhaustive, `${life.scenario.name}, point ${point}: ${states.count} states are a sample`);
    let index = 0;
    for (const disk of states) yield { what: `${life.scenario.name}, cut at ${point}, state ${index++}`, disk };
  }
}

const recoveries = new Recoveries();
let statesOfOneCut = 0;

Deno.test("the updater recovers from every disk state that a power cut in an upgrade or rollback leaves", async () => {
  for (const scenario of SCENARIOS) {
    const life = await upgradeLife(scenario);
    for await (const { what, disk } of everyCut(life)) {
      await recoveries.assertRecovers(what, life, disk);
      statesOfOneCut++;
    }
  }
  report(`power cut: ${statesOfOneCut} disk states after one cut, all of them recovered from`);
  assert(statesOfOneCut > 1_000);
});

Deno.test("the updater recovers from a seeded sample of power cuts during an earlier recovery", async () => {
  const seed = Number(Deno.env.get("POWER_CUT_SEED") ?? freshSeed());
  report(`power cut: seed ${seed}`);
  const random = seededRandom(seed);
  const wanted = Math.max(0, SAMPLE_STATES - statesOfOneCut);
  const upgrades = [];
  for (const scenario of SCENARIOS) {
    const life = await upgradeLife(scenario);
    upgrades.push({ life, cuts: await cutsOf(life) });
  }
  let states = 0;
  while (states < wanted) {
    const { cuts, life } = pick(upgrades, random);
    const recovery = await interrupted(life, cuts, random);
    for (const [point, cut] of (await cutsOf(recovery)).entries()) {
      let index = 0;
      for (const disk of cut.crashStates({ limit: STATES_PER_CUT_MAX })) {
        const what = `${life.scenario.name}, seed ${seed}, cut again at ${point}, state ${index++}`;
        await recoveries.assertRecovers(what, recovery, disk);
        states++;
      }
    }
  }
  report(`power cut: ${states} disk states after a kill or cut and a cut, all of them recovered from`);
  report(`power cut: ${recoveries.count} different disk states in all`);
});

function pick<T>(items: readonly T[], random: () => number): T {
  const item = items[Math.floor(random() * items.length)];
  if (item === undefined) throw new RangeError("nothing to pick from");
  return item;
}

/** An upgrade that met a power cut, or whose updater was killed while the kernel kept what it had not written. */
async function interrupted(life: CutLife, cuts: readonly MemoryFileSystem[], random: () => number): Promise<CutLife> {
  const [point, cut] = pick([...cuts.entries()], random);
  if (random() < 0.5) return await killedLife(life, point);
  return recoveryLife(life, pick([...cut.crashStates({ limit: STATES_PER_CUT_MAX })], random));
}

/** A disk that forgets one kind of sync: what a missing line in the durable replace would do. */
function withoutSync(kind: "file" | "directory"): (disk: MemoryFileSystem) => LinkedFileSystem {
  const forgetful = (file: WritableFile): WritableFile => ({
    write: (bytes) => file.write(bytes),
    truncate: (sizeBytes) => file.truncate(sizeBytes),
    sync: () => Promise.resolve(),
    close: () => file.close(),
  });
  return (disk) =>
    new Proxy<LinkedFileSystem>(disk, {
      get(target, name: keyof LinkedFileSystem & string) {
        if (kind === "directory" && name === "syncDirectory") return () => Promise.resolve();
        if (kind === "file" && name === "create") {
          return async (path: string, mode: number) => forgetful(await target.create(path, mode));
        }
        return target[name].bind(target);
      },
    });
}

/** The first illegal end that a cut leads to, or undefined when there is none. */
async function firstIllegal(
  scenario: Scenario,
  view: (disk: MemoryFileSystem) => LinkedFileSystem,
): Promise<string | undefined> {
  const life = { ...await upgradeLife(scenario), view };
  const withView = new Recoveries();
  for await (const { what, disk } of everyCut(life)) {
    try {
      await withView.assertRecovers(what, life, disk);
    } catch (error) {
      return errorText(error);
    }
  }
  return undefined;
}

for (const kind of ["file", "directory"] as const) {
  Deno.test(`a durable replace without its ${kind} sync is detected`, async () => {
    const [scenario] = SCENARIOS;
    assert(scenario !== undefined);
    assertEquals(await firstIllegal(scenario, (disk) => disk), undefined);
    assert(await firstIllegal(scenario, withoutSync(kind)) !== undefined, `no state shows the missing ${kind} sync`);
  });
}
