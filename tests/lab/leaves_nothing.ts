/**
 * What must be true when a run of devices is killed.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { waitUntil } from "../../testing/wait_until.ts";
import type { LabSystem } from "./lab_image.ts";
import { removeRunFolder } from "./run_folder.ts";

/** A release is built before the first device boots. */
const BUSY_TIMEOUT_MS = 600_000;

/** Command lines of the processes that know a folder, from their arguments or their environment. */
async function processesOf(directory: string): Promise<string[]> {
  const found: string[] = [];
  for await (const { name } of Deno.readDir("/proc")) {
    if (!/^[0-9]+$/.test(name)) continue;
    const command = await Deno.readTextFile(`/proc/${name}/cmdline`).catch(() => "");
    const environment = await Deno.readTextFile(`/proc/${name}/environ`).catch(() => "");
    if (command.includes(directory) || environment.includes(directory)) found.push(command.replaceAll("\0", " "));
  }
  return found;
}

/**
 * Starts a program that boots a device and prints the device's folder, kills it, and waits until nothing of the device
 * runs any more.
 *
 * @param program The program
 * @param system Of the device
 * @returns the folder, which it has removed
 */
export async function assertLeavesNothing(program: string, system: LabSystem): Promise<string> {
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-all", "--no-check", program, system],
    stdout: "piped",
  }).spawn();
  const reader = child.stdout.pipeThrough(new TextDecoderStream()).getReader();
  const directory = (await reader.read()).value?.trim() ?? "";
  await reader.cancel();
  assertEquals((await processesOf(directory)).length > 0, true);
  child.kill("SIGKILL");
  await child.status;
  await waitUntil("every process of the device to end", async () => (await processesOf(directory)).length === 0);
  await removeRunFolder(directory);
  return directory;
}

/** A run of `./dev` that is ended, and what must have ended with it. */
export interface InterruptedRun {
  /** Arguments of `./dev`. */
  readonly args: readonly string[];
  /** Folder of an image that it must not make itself. */
  readonly image?: string;
  /** What the command line of a process contains that shows that it is in the middle of its work. */
  readonly until: string;
}

/**
 * Starts `./dev` with a cache of its own, sends SIGTERM to it alone, and expects that it ends with the code of the signal,
 * that its tests have ended before it, and that the rest of its processes follow.
 *
 * @param run What is started, and when it is ended
 */
export async function assertInterruptible({ args, image, until }: InterruptedRun): Promise<void> {
  const cache = await Deno.makeTempDir({ prefix: "lab-cache-" });
  if (image !== undefined) await Deno.symlink(image, `${cache}/${image.slice(image.lastIndexOf("/") + 1)}`);
  const child = new Deno.Command(fileURLToPath(new URL("../../dev", import.meta.url)), {
    args: [...args],
    env: { HARMONY_LAB_CACHE: cache },
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  let hasEnded = false;
  const ended = child.status.finally(() => hasEnded = true);
  try {
    await waitUntil(`a process with ${until}`, async () => {
      if (hasEnded) throw new Error(`./dev ${args.join(" ")} has ended by itself`);
      return (await processesOf(cache)).some((command) => command.includes(until));
    }, BUSY_TIMEOUT_MS);
  } finally {
    if (!hasEnded) child.kill("SIGTERM");
    await ended;
  }
  assertEquals((await ended).code, 128 + 15);
  assertEquals((await processesOf(cache)).filter((command) => command.includes("deno test")), []);
  await waitUntil("every process of the run to end", async () => (await processesOf(cache)).length === 0);
  await removeRunFolder(cache);
}
