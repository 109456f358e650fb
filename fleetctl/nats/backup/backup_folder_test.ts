import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { basename } from "node:path";
import { acquireLock } from "../../../lib/durable/process_lock.ts";
import { inTempDir } from "../../../testing/temp_files.ts";
import { MANIFEST_FILE, verifiedManifest } from "./backup.ts";
import { lockBackups } from "./backup_folder.ts";
import { findKeysProblem, savedAuthorityKey, saveKeys } from "./backup_keys.ts";
import { rotateBackups, type Rotation } from "./backup_rotation.ts";
import { Folder } from "../folder/folder.ts";

const NEVER = new AbortController().signal;
const NOBODY = 65_534;
const ARCHIVE = "task-plan.tar.s2";
const KEYS = {
  path: "",
  dataDir: "",
  authorityKey: "key",
  files: [{ name: "ca/key.pem", bytes: new TextEncoder().encode("key"), modifiedAt: new Date() }],
};

async function writeBackup(folder: Folder): Promise<void> {
  const sha256 = createHash("sha256").update("archive").digest("hex");
  const buckets = [{ name: "task-plan", config: {}, state: {}, sha256 }];
  await Deno.mkdir(folder.path, { recursive: true });
  await saveKeys(KEYS, folder);
  folder.write(ARCHIVE, "archive");
  folder.write(MANIFEST_FILE, JSON.stringify({ schema: 1, createdAt: new Date(), buckets }));
  await folder.save();
}

function rotate(path: string, takeBackup: Rotation["takeBackup"] = writeBackup): Promise<Folder> {
  const readReservedBytes = () => Promise.resolve(0);
  const rotation = { keep: 1, authorityKey: "key", overheadBytes: 0, readReservedBytes, takeBackup };
  return rotateBackups(new Folder(path), rotation, NEVER);
}

/** Locks the folder, and asserts that the lock file is then private and held. */
async function assertLocks(dir: string): Promise<void> {
  const lock = await lockBackups(new Folder(dir), NEVER);
  const { isFile, mode, uid } = await Deno.lstat(lock.path);
  assertEquals([isFile, (mode ?? 0) & 0o777, uid], [true, 0o600, Deno.uid()]);
  assertEquals(await acquireLock(lock.path), null);
  lock.release();
}

Deno.test("a link in the place of the backups' lock is replaced, and not followed", () =>
  inTempDir(async (dir) => {
    await Deno.symlink(`${dir}/target`, `${dir}/.lock`);
    await assertLocks(dir);
    assertEquals(new Folder(dir).list(""), [".lock"]);
  }));

Deno.test("a held lock that every user can open does not keep a backup waiting", () =>
  inTempDir(async (dir) => {
    const held = await acquireLock(`${dir}/.lock`);
    await Deno.chmod(`${dir}/.lock`, 0o644);
    await assertLocks(dir);
    held?.release();
  }));

Deno.test({
  name: `a held lock of another user does not keep a backup waiting${Deno.uid() === 0 ? "" : " (skipped: needs root)"}`,
  ignore: Deno.uid() !== 0,
  fn: () =>
    inTempDir(async (dir) => {
      const held = await acquireLock(`${dir}/.lock`);
      await Deno.chown(`${dir}/.lock`, NOBODY, NOBODY);
      await assertLocks(dir);
      held?.release();
    }),
});

Deno.test("a backup still waits for another backup", () =>
  inTempDir(async (dir) => {
    const first = await lockBackups(new Folder(dir), NEVER);
    await assertRejects(() => lockBackups(new Folder(dir), AbortSignal.abort(new Error("waited"))), Error, "waited");
    first.release();
  }));

Deno.test("the folder of backups may be a link, but a dated link in it is neither read nor deleted", () =>
  inTempDir(async (dir) => {
    const dated = "2001-01-01T000000.000Z";
    await writeBackup(new Folder(`${dir}/elsewhere`));
    await Deno.mkdir(`${dir}/backups`);
    await Deno.symlink(`${dir}/backups`, `${dir}/named`);
    await Deno.symlink(`${dir}/elsewhere`, `${dir}/backups/${dated}`);
    const saved = await rotate(`${dir}/named`);
    assertEquals(new Folder(`${dir}/backups`).list(""), [".lock", dated, basename(saved.path)]);
    assert(existsSync(`${dir}/elsewhere/${MANIFEST_FILE}`));
  }));

Deno.test("a backup ends if its subfolder has become a link", () =>
  inTempDir(async (dir) => {
    const takeBackup: Rotation["takeBackup"] = async ({ path }, beforeWrite) => {
      await Deno.remove(path);
      await Deno.symlink(dir, path);
      await beforeWrite(0);
    };
    await assertRejects(() => rotate(`${dir}/backups`, takeBackup), Error, "it is a link");
  }));

Deno.test("the keys are not saved through a link", () =>
  inTempDir(async (dir) => {
    await Deno.symlink(dir, `${dir}/keys`);
    await assertRejects(() => saveKeys(KEYS, new Folder(dir)), Error, `Cannot use ${dir}/keys`);
    assert(!existsSync(`${dir}/ca`));
  }));

Deno.test("a restore reads no file of a backup through a link, though the backup itself may be one", () =>
  inTempDir(async (dir) => {
    await writeBackup(new Folder(`${dir}/real`));
    await Deno.symlink(`${dir}/real`, `${dir}/named`);
    const backup = new Folder(`${dir}/named`);
    const whileLinked = async (name: string, check: () => Promise<unknown>) => {
      await Deno.rename(`${dir}/real/${name}`, `${dir}/moved`);
      await Deno.symlink(`${dir}/moved`, `${dir}/real/${name}`);
      await check();
      await Deno.remove(`${dir}/real/${name}`);
      await Deno.rename(`${dir}/moved`, `${dir}/real/${name}`);
    };
    const namesLink = (name: string) => new RegExp(`(^|/named/)${name}(: it)? is a link .*'cp -rL'`);
    for (const name of [MANIFEST_FILE, ARCHIVE]) {
      await whileLinked(name, async () => {
        assertMatch((await assertRejects(() => verifiedManifest(backup), Error)).message, namesLink(name));
      });
    }
    for (const name of ["keys", "keys/ca", "keys/ca/key.pem", "keys.sha256"]) {
      await whileLinked(name, async () => {
        assertMatch(await findKeysProblem(backup) ?? "", namesLink(name));
        assertEquals(savedAuthorityKey(backup), name === "keys.sha256" ? "key" : null);
      });
    }
    await verifiedManifest(backup);
    assertEquals([await findKeysProblem(backup), savedAuthorityKey(backup)], [undefined, "key"]);
  }));

Deno.test("a key file that cannot even be looked up is only damaged, so the data can still be restored", () =>
  inTempDir(async (dir) => {
    await writeBackup(new Folder(dir));
    // A power cut leaves such zeros. The lookup also fails in a folder that the user may not read.
    await Deno.writeTextFile(`${dir}/keys.sha256`, "abc  ca/\0\0\0\n");
    assert((await findKeysProblem(new Folder(dir)))?.startsWith("keys/ca/\0\0\0 is missing or damaged"));
  }));
