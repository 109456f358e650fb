/**
 * Runs programs that see a folder on a read-only disk, in a name space of mounts that ends with them.
 *
 * @module
 */
import { canRun } from "./run_program.ts";

/** Makes the folders of its first arguments read-only, up to `--`, and becomes the command behind it. */
const SCRIPT = `
while [ "$1" != -- ]; do mount --bind "$1" "$1" && mount -o remount,ro,bind "$1" || exit 125; shift; done
shift; exec "$@"`;

/**
 * The command line that runs another one where folders are read-only.
 *
 * @param folders The folders
 * @param command The command line
 */
export function withReadOnly(folders: readonly string[], command: readonly string[]): string[] {
  return ["unshare", "--map-root-user", "--mount", "sh", "-c", SCRIPT, "sh", ...folders, "--", ...command];
}

function canMount(): boolean {
  const [program = "", ...args] = withReadOnly(["/usr"], ["true"]);
  return canRun(program, args);
}

/**
 * A test that needs a read-only disk; skipped, with that reason in its name, where this machine lets nobody mount one.
 *
 * @param name What the test shows
 * @param fn The test
 */
export function testReadOnly(name: string, fn: () => Promise<void>): void {
  const able = canMount();
  Deno.test({ name: able ? name : `${name} (skipped: no name spaces of mounts here)`, ignore: !able, fn });
}
