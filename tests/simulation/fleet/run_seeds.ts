/**
 * Runs seeds of the fleet model in one process. It prints a line for each that fails, and writes its diary to
 * `FOLDER/SEED.txt`. With `--all`, it writes the diaries of the others too. With `--windows`, it tells the stories of
 * change windows. With `--plain`, no seed gets a stack, spare devices or a snapshot.
 * With `--snapshots`, each tells only the story of a server that goes back to a snapshot.
 *
 *     ./dev deno run -A tests/simulation/fleet/run_seeds.ts [--all] [--windows|--snapshots] [--plain] FOLDER 1000-1199 1234 ...
 *
 * The model's devices run the agent's real workload loop on a fake Podman, while their heartbeats and agent upgrades
 * are scripted. Half of the seeds deploy a stack of a server, a job and a client, and some keep spare devices in a
 * drawer for weeks.
 *
 * @module
 */
import { cpuUsage } from "node:process";
import { report } from "../../../testing/report.ts";
import { tellOnlySnapshot, tellStory, variantOf } from "./story.ts";
import { tellWindowStory } from "./window_story.ts";

function seedsIn(range: string): number[] {
  const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(range) ?? [];
  if (first === undefined || Number(last) < Number(first)) usage();
  return Array.from({ length: Number(last) - Number(first) + 1 }, (_, index) => Number(first) + index);
}

function usage(): never {
  report("Usage: run_seeds.ts [--all] [--windows|--snapshots] [--plain] FOLDER SEED|FIRST-LAST...");
  Deno.exit(2);
}

const [folder, ...ranges] = Deno.args.filter((argument) =>
  !["--all", "--windows", "--snapshots", "--plain"].includes(argument)
);
if (folder === undefined || ranges.length === 0) usage();
const seeds = ranges.flatMap(seedsIn);
await Deno.mkdir(folder, { recursive: true });
const hasWindows = Deno.args.includes("--windows");
const tell = hasWindows ? tellWindowStory : Deno.args.includes("--snapshots") ? tellOnlySnapshot : undefined;
const isPlain = hasWindows || Deno.args.includes("--plain");
let failed = 0;
for (const seed of seeds) {
  const { diary, failure } = await tellStory(seed, tell, isPlain ? {} : variantOf(seed));
  if (failure !== undefined) {
    failed++;
    report(`${seed}: ${failure.message.split("\n")[0]}`);
  } else if (!Deno.args.includes("--all")) continue;
  await Deno.writeTextFile(`${folder}/${seed}.txt`, `${diary.join("\n")}\n${failure?.stack ?? "passed"}\n`);
}
const { system, user } = cpuUsage();
const perSeedS = (system + user) / 1e6 / seeds.length;
report(`${seeds.length - failed} passed, ${failed} failed; ${perSeedS.toFixed(2)} s of CPU per seed`);
Deno.exit(failed === 0 ? 0 : 1);
