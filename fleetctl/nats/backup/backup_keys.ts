/**
 * Copies the control plane's folder into a backup. That folder has the CA, without which no device trusts a new server.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { MANIFEST_FILE } from "./backup.ts";
import { findForeignPart, isForeignPath, LINK_ADVICE } from "./backup_folder.ts";
import { AUTHORITY, ownFolder, readPlan } from "../folder/control_files.ts";
import { type Folder, makeFolder } from "../folder/folder.ts";
import { LOCK_FILE, lockFolder } from "../folder/folder_change.ts";
import { DEFAULT_FOLDER } from "../plan.ts";

/**
 * The subfolder of a backup that holds the copy of the control plane's folder. `install.sh --restore` expects it there.
 */
const KEYS_FOLDER = "keys";
const SUMS_FILE = `${KEYS_FOLDER}.sha256`;
/** A key file takes up a whole disk block, and often has a folder of its own, which takes another. */
const FILE_OVERHEAD_BYTES = 2 * 4_096;
/** Ample room for the manifest, which has about 20 KiB. */
const MANIFEST_ROOM_BYTES = 128 * 1_024;

interface KeyFile {
  /** The file's path, relative to the control plane's folder. */
  readonly name: string;
  readonly bytes: Uint8Array;
  readonly modifiedAt: Date;
}

/** The content of the control plane's folder. */
export interface Keys {
  readonly path: string;
  /** The NATS server's data directory, as configured in the control plane's folder. */
  readonly dataDir: string;
  /** The CA's private key, which tells one fleet's backups from another's. */
  readonly authorityKey: string;
  readonly files: readonly KeyFile[];
}

/**
 * Reads the folder that holds the control plane's keys. If `named` gives no path, it tries the folder that contains the
 * administrator's password, and then the installer's default folder.
 *
 * @returns undefined if that search finds no readable folder for these servers
 */
export async function readKeys(
  named: string | undefined,
  login: { readonly servers: readonly string[]; readonly secretFile: string | undefined },
  signal: AbortSignal,
): Promise<Keys | undefined> {
  const isDirGiven = named !== undefined;
  // An administrator's password is in FOLDER/admins/NAME/password, so the control plane's folder is three levels up.
  const aroundLogin = resolve(login.secretFile ?? "/", "../../..");
  for (const dir of isDirGiven ? [named] : [aroundLogin, DEFAULT_FOLDER]) {
    try {
      const folder = ownFolder({ dir, isDirGiven }, login);
      if (folder !== undefined) return await readFolder(folder, signal);
    } catch (error) {
      if (isDirGiven || !isFleetError(error)) throw error;
    }
  }
  return undefined;
}

async function readFolder(folder: Folder, signal: AbortSignal): Promise<Keys> {
  const authorityKey = folder.read(AUTHORITY.key);
  if (authorityKey === null) throw folder.unusableError(AUTHORITY.key, "it is missing");
  const { dataDir } = readPlan(folder);
  const lock = await lockFolder(folder, signal);
  try {
    return { path: folder.path, dataDir, authorityKey, files: [...filesIn(folder, "", dataDir)] };
  } catch (error) {
    throw isFleetError(error) ? error : folder.unusableError("", error);
  } finally {
    lock.release();
  }
}

/**
 * Reads all files below `parent`. Skips the NATS server's data and earlier backups, which some people keep in the
 * control plane's folder.
 */
function* filesIn(folder: Folder, parent: string, dataDir: string): Iterable<KeyFile> {
  for (const entry of folder.list(parent)) {
    const name = join(parent, entry);
    const path = join(folder.path, name);
    const isData = path === dataDir || entry === "jetstream" || existsSync(join(path, MANIFEST_FILE));
    const isBrokenLink = !existsSync(path);
    if (isData || isBrokenLink || name === LOCK_FILE) continue;
    const { isDirectory, isFile, mtime } = Deno.statSync(path);
    if (isDirectory) yield* filesIn(folder, name, dataDir);
    if (isFile) yield { name, bytes: Deno.readFileSync(path), modifiedAt: mtime ?? new Date() };
  }
}

/** Estimates the disk space that a backup needs for its keys and its manifest, in bytes. */
export function overheadBytes(keys: Keys | undefined): number {
  const files = keys?.files ?? [];
  return files.reduce((sum, { bytes }) => sum + bytes.length + FILE_OVERHEAD_BYTES, MANIFEST_ROOM_BYTES);
}

/** Returns the CA's key in a backup, or null if the backup has no keys. */
export function savedAuthorityKey(backup: Folder): string | null {
  return savedKeyFile(backup, AUTHORITY.key);
}

/** Returns a file of the control plane's folder from a backup, or null if the backup lacks it. */
export function savedKeyFile(backup: Folder, file: string): string | null {
  const name = join(KEYS_FOLDER, file);
  return isForeignPath(backup, name) ? null : backup.read(name);
}

/**
 * Copies the key files into the backup. It preserves their modification times, because after a restore `nats init` uses
 * those to tell how old the logins are.
 */
export async function saveKeys({ files }: Keys, backup: Folder): Promise<void> {
  // This fails if the name exists, so no other user can have put a link there.
  await Deno.mkdir(join(backup.path, KEYS_FOLDER), { mode: 0o700 }).catch((error) =>
    Promise.reject(backup.unusableError(KEYS_FOLDER, error))
  );
  for (const { bytes, modifiedAt, name } of files) {
    const path = join(backup.path, KEYS_FOLDER, name);
    try {
      await makeFolder(dirname(path));
      await replaceFile(osFileSystem, path, bytes, { mode: 0o600 });
      await Deno.utime(path, modifiedAt, modifiedAt);
    } catch (error) {
      throw backup.unusableError(KEYS_FOLDER, error);
    }
  }
  // Write checksums, so that the installer notices a missing or damaged file before a restore. Otherwise `nats init`
  // would silently generate a new key in place of a missing one.
  const sums = files.map(({ bytes, name }) => `${checksum(bytes)}  ${name}\n`);
  backup.write(SUMS_FILE, sums.join(""));
}

/** Describes the first of a backup's key files that is missing, unreadable, changed or a link. Undefined if none is. */
export async function findKeysProblem(backup: Folder): Promise<string | undefined> {
  if (isForeignPath(backup, SUMS_FILE)) return linkProblem(SUMS_FILE);
  const sums = backup.read(SUMS_FILE);
  if (!sums) return existsSync(join(backup.path, KEYS_FOLDER)) ? damageProblem(SUMS_FILE) : undefined;
  const lines = [...sums.matchAll(/^(\w+) [ *](.+)$/gm)];
  if (lines.length === 0) return damageProblem(SUMS_FILE);
  for (const [, sum = "", name = ""] of lines) {
    const file = `${KEYS_FOLDER}/${name}`;
    const problem = await findFileProblem(backup, file, sum).catch(() => damageProblem(file));
    if (problem !== undefined) return problem;
  }
  return await findLinkProblem(backup, KEYS_FOLDER).catch(() => damageProblem(KEYS_FOLDER));
}

/** The installer refuses any link or special file among the keys, even one that has no checksum. */
async function findLinkProblem(backup: Folder, parent: string): Promise<string | undefined> {
  for await (const { isDirectory, isFile, name } of Deno.readDir(join(backup.path, parent))) {
    if (isFile) continue;
    const problem = isDirectory ? await findLinkProblem(backup, `${parent}/${name}`) : linkProblem(`${parent}/${name}`);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

async function findFileProblem(backup: Folder, name: string, sum: string): Promise<string | undefined> {
  const foreign = findForeignPart(backup, name);
  if (foreign !== undefined) return linkProblem(foreign);
  return checksum(await Deno.readFile(join(backup.path, name))) === sum ? undefined : damageProblem(name);
}

function damageProblem(name: string): string {
  return `${name} is missing or damaged, so this backup cannot set up a new server`;
}

function linkProblem(name: string): string {
  return `${name} is a link or a special file, so this backup cannot set up a new server; ${LINK_ADVICE}`;
}

function checksum(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
