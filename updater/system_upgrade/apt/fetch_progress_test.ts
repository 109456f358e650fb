import { assertEquals } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import type { UnitCommand } from "../ports.ts";
import { FetchProgress } from "./fetch_progress.ts";

const NEVER = new AbortController().signal;

const command: UnitCommand = async ([program, ...args]) => {
  return { command: program, stdout: await runProgram(program, args), lines: [], succeeded: true };
};

Deno.test("a file counts as progress when it grows, and when it is whole", async () => {
  await using folder = await tempFolder();
  const [partial, whole] = [`${folder.dir}/partial/app_1%3a2_all.deb`, `${folder.dir}/app_1%3a2_all.deb`];
  await Deno.mkdir(`${folder.dir}/partial`);
  await Deno.writeTextFile(partial, "a");
  const progress = await FetchProgress.begin(command, folder.dir, NEVER);
  assertEquals(await progress.hasGrown(NEVER), false);
  await Deno.writeTextFile(partial, "ab");
  assertEquals(await progress.hasGrown(NEVER), true);
  await Deno.rename(partial, whole);
  assertEquals([await progress.hasGrown(NEVER), await progress.hasGrown(NEVER)], [true, false]);
});

Deno.test("the last run's index does not hide the progress of the one that will replace it", async () => {
  await using folder = await tempFolder();
  await Deno.mkdir(`${folder.dir}/partial`);
  await Deno.writeTextFile(`${folder.dir}/stable_InRelease`, "the earlier index");
  const progress = await FetchProgress.begin(command, folder.dir, NEVER);
  await Deno.writeTextFile(`${folder.dir}/partial/stable_InRelease`, "the ne");
  assertEquals(await progress.hasGrown(NEVER), true);
});
