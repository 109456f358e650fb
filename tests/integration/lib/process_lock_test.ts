import { fileURLToPath } from "node:url";
import { assert, assertEquals, assertNotEquals, assertRejects } from "@std/assert";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { withDeadline } from "../../../lib/deadline.ts";
import { acquireLock, acquireLockNoFollow } from "../../../lib/durable/process_lock.ts";
import { testReadOnly, withReadOnly } from "../../../testing/read_only_mount.ts";
import { inTempDir } from "../../../testing/temp_files.ts";

const HOLDER = fileURLToPath(new URL("./fixtures/lock_holder.ts", import.meta.url));

function holder(path: string): string[] {
  return [Deno.execPath(), "run", "--quiet", "--no-check", "--allow-read", "--allow-write", HOLDER, path];
}

Deno.test("a lock has one holder, and can be taken again after its release", () =>
  inTempDir(async (directory) => {
    const path = `${directory}/lock`;
    const lock = await acquireLock(path);
    assert(lock !== null);
    assertEquals(((await Deno.stat(path)).mode ?? 0) & 0o777, 0o600);
    assertEquals(await acquireLock(path), null);
    lock.release();
    lock.release();
    const again = await acquireLock(path);
    assertNotEquals(again, null);
    again?.release();
  }));

Deno.test("removing the lock file does not silently admit a second holder", () =>
  inTempDir(async (directory) => {
    const path = `${directory}/lock`;
    const first = await acquireLock(path);
    await Deno.remove(path);
    const second = await acquireLock(path);
    assertNotEquals(second, null);
    assertEquals(await acquireLock(path), null);
    first?.release();
    assertEquals(await acquireLock(path), null);
    second?.release();
  }));

Deno.test("a lock is released when its process exits, for any reason", () =>
  inTempDir(async (directory) => {
    const path = `${directory}/lock`;
    const [program = "", ...args] = holder(path);
    const child = new Deno.Command(program, { args, stdin: "null", stdout: "piped", stderr: "inherit" }).spawn();
    const reader = child.stdout.getReader();
    await withDeadline(30_000, "see the lock taken", () => reader.read());
    assertEquals(await acquireLock(path), null);
    child.kill("SIGKILL");
    await child.status;
    await reader.cancel();
    const lock = await acquireLock(path);
    assertNotEquals(lock, null);
    lock?.release();
  }));

testReadOnly("a lock on a disk that went read-only is held once as well", () =>
  inTempDir(async (directory) => {
    const path = `${directory}/lock`;
    (await acquireLock(path))?.release();
    const [program = "", ...args] = withReadOnly([directory], holder(path));
    const child = new Deno.Command(program, { args, stdin: "null", stdout: "piped", stderr: "inherit" }).spawn();
    const reader = child.stdout.getReader();
    const { value } = await withDeadline(30_000, "see the lock taken", () => reader.read());
    assertEquals(new TextDecoder().decode(value), "held\n");
    assertEquals(await acquireLock(path), null);
    child.kill("SIGKILL");
    await child.status;
    await reader.cancel();
  }));

Deno.test("a lock in a missing directory is a typed error", async () => {
  const error = await assertRejects(() => acquireLock("/nowhere/at/all/lock"));
  assert(isFleetError(error, "E_FS_ENOENT"));
});

Deno.test("acquireLock() locks the target of a link that its caller names", () =>
  inTempDir(async (directory) => {
    const [path, target] = [`${directory}/lock`, `${directory}/target`];
    await Deno.symlink(target, path);
    const lock = await acquireLock(path);
    assert(lock !== null);
    assertEquals(await acquireLock(target), null);
    lock.release();
  }));

Deno.test("acquireLockNoFollow() refuses a link, and neither creates nor locks its target", () =>
  inTempDir(async (directory) => {
    const [path, target] = [`${directory}/lock`, `${directory}/target`];
    await Deno.symlink(target, path);
    assert(isFleetError(await assertRejects(() => acquireLockNoFollow(path)), "E_FS_ELOOP"));
    await assertRejects(() => Deno.stat(target), Deno.errors.NotFound);
    await Deno.writeTextFile(target, "");
    assert(isFleetError(await assertRejects(() => acquireLockNoFollow(path)), "E_FS_ELOOP"));

    await Deno.symlink(directory, `${directory}/folder`);
    const throughFolder = await acquireLockNoFollow(`${directory}/folder/target`);
    assert(throughFolder !== null, "the directory may be a link");
    throughFolder.release();
  }));
