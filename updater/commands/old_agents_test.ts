import { assertEquals } from "@std/assert";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { acquireLock } from "../../lib/durable/process_lock.ts";
import { isInstallerRunning } from "./old_agents.ts";

Deno.test("isInstallerRunning() follows the lock that install.sh takes", async () => {
  const script = await Deno.readTextFile(new URL("../../deploy/installer/system_checks.sh", import.meta.url));
  const [, lockPath] = /lock_file=\$root(.+)/.exec(script) ?? [];
  const root = await Deno.makeTempDir();
  try {
    const paths = managedPaths(root);
    await Deno.mkdir(paths.runDirectory, { recursive: true });
    assertEquals(await isInstallerRunning(paths), false);
    const lock = await acquireLock(`${root}${lockPath}`);
    assertEquals(await isInstallerRunning(paths), true);
    lock?.release();
    assertEquals(await isInstallerRunning(paths), false);
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});
