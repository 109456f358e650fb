/**
 * What an administrator does at a machine's terminal.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { waitUntil } from "../../testing/wait_until.ts";
import type { Device } from "./device.ts";

/** Root's shell on a machine. Exported variables last, as in a terminal. */
export function type(machine: Device, commands: string): Promise<string> {
  return machine.sh(`export HOME=/root; cd; [ ! -f .exports ] || . ./.exports\n${commands}\nexport -p >~/.exports`);
}

/** Copies a file or folder between root's home directories. */
export async function copy(path: string, from: Device, to: Device): Promise<void> {
  const archive = await type(from, `tar -c ${path} | base64`);
  assertEquals((await to.exec(["sh", "-c", "base64 -d | tar -C /root -x"], archive)).code, 0);
}

/** Repeats commands until their output matches, and returns that output. */
export async function shows(machine: Device, commands: string, pattern: RegExp): Promise<string> {
  let output = "";
  const matches = async () => pattern.test(output = await type(machine, commands));
  await waitUntil(`${pattern} from ${commands}`, matches, 120_000, 2_000).catch((cause) => {
    throw new Error(`The last output was:\n${output}`, { cause });
  });
  return output;
}
