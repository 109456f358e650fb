import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";

const PROGRAM = fileURLToPath(new URL("./fixtures/run_folder.ts", import.meta.url));

/** Starts a run, and gives its folder once it is there. */
async function startRun(cache: string): Promise<{ readonly run: Deno.ChildProcess; readonly folder: string }> {
  const run = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-all", "--no-check", PROGRAM],
    env: { HARMONY_LAB_CACHE: cache },
    stdout: "piped",
  }).spawn();
  const reader = run.stdout.pipeThrough(new TextDecoderStream()).getReader();
  const folder = (await reader.read()).value?.trim() ?? "";
  await reader.cancel();
  return { run, folder };
}

async function kill(run: Deno.ChildProcess): Promise<void> {
  run.kill("SIGKILL");
  await run.status;
}

Deno.test("makeRunFolder() removes the folders of killed runs, but not of a live one", async () => {
  const cache = await Deno.makeTempDir();
  const killed = await startRun(cache);
  const living = await startRun(cache);
  await kill(killed.run);
  await Deno.writeTextFile(`${killed.folder}/file`, "text");
  const next = await startRun(cache);
  const left = [...Deno.readDirSync(`${cache}/devices`)].map(({ name }) => `${cache}/devices/${name}`);
  assertEquals(left.toSorted(), [living.folder, next.folder].toSorted());
  await kill(living.run);
  await kill(next.run);
  await Deno.remove(cache, { recursive: true });
});
