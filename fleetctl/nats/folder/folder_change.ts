/**
 * Changes the control plane's configuration folder, one command at a time and all or nothing. A command first saves its
 * whole change in one file. If the command crashes, the next command finishes the change from that file.
 *
 * We do not build a new folder and rename it into place. That would lose the files' Unix groups, and any files that a
 * person has added.
 *
 * @module
 */
import { dirname, join } from "node:path";
import { decodeError } from "../../../contracts/core/codec.ts";
import { counted } from "../../../fleet/display/format.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { acquireLockNoFollow, type ProcessLock } from "../../../lib/durable/process_lock.ts";
import { removeStaleTemps } from "../../../lib/durable/replace_file.ts";
import { note, type Terminal, withProgress } from "../../render/terminal.ts";
import { passwordDevices, SERVER_CONFIG } from "./control_files.ts";
import { Folder, makeFolder } from "./folder.ts";

export const LOCK_FILE = ".lock";
const PENDING_FILE = ".pending.json";
const LOCK_POLL_MS = 25;
/**
 * Detects files that were copied or restored from a backup, on a file system without creation times. A file counts as a
 * copy if its `ctime` is more than this many ms after its `mtime`. A smaller gap could just mean that the installer
 * changed the file's owner.
 */
const COPY_GAP_MS = 3_600_000;

export interface ChangeContext {
  readonly terminal: Terminal;
  readonly signal: AbortSignal;
}

type Change<T> = (folder: Folder) => Promise<T>;

/** A dry run of {@link commitChange}: returns the folder with its changes unsaved. */
export async function previewChange<T>(path: string, change: Change<T>, { terminal }: ChangeContext) {
  const folder = unfinishedChange(path);
  const result = await change(folder);
  const restored = restoreNotice(folder);
  if (restored !== null) await note(terminal, restored);
  return { folder, result };
}

/** Locks the folder, and saves what `change` writes. Prints a notice, once, if the folder comes from a backup. */
export async function commitChange<T>(path: string, change: Change<T>, { terminal, signal }: ChangeContext) {
  const folder = new Folder(path);
  const lock = await withProgress(
    terminal,
    `waiting for another command in ${folder.path}`,
    () => lockFolder(folder, signal),
  );
  try {
    const restored = restoreNotice(folder);
    await finish(unfinishedChange(path));
    const result = await change(folder);
    // The notice is printed before the files change, because the change erases the evidence of the restore.
    if (restored !== null) await note(terminal, restored);
    if (folder.changes.size > 0) await savePending(folder, JSON.stringify([...folder.changes]));
    await finish(folder);
    if (restored !== null) await Deno.utime(join(folder.path, SERVER_CONFIG), new Date(), new Date());
    return { folder, result };
  } finally {
    lock.release();
  }
}

/**
 * Creates the folder if it is missing, and waits until no other command works in it.
 *
 * @param beforeTry Runs before each try to take the lock
 */
export async function lockFolder(
  folder: Folder,
  signal: AbortSignal,
  beforeTry?: () => Promise<void>,
): Promise<ProcessLock> {
  const rejectAsUnusable = (error: unknown) => Promise.reject(folder.unusableError("", error));
  await makeFolder(folder.path).catch(rejectAsUnusable);
  while (true) {
    await beforeTry?.().catch(rejectAsUnusable);
    const lock = await acquireLockNoFollow(join(folder.path, LOCK_FILE)).catch(rejectAsUnusable);
    if (lock !== null) return lock;
    await systemClock.sleep(LOCK_POLL_MS, signal);
  }
}

function unfinishedChange(path: string): Folder {
  const folder = new Folder(path);
  for (const [name, text] of folder.readJson(PENDING_FILE, changeList) ?? []) folder.changes.set(name, text);
  return folder;
}

function changeList(value: unknown): [name: string, text: string | null][] {
  const isChange = (item: unknown) =>
    Array.isArray(item) && typeof item[0] === "string" && !item[0].split("/").includes("..") &&
    (item[1] === null || typeof item[1] === "string");
  if (Array.isArray(value) && value.every(isChange)) return value;
  throw decodeError("", "must be a list of files and their texts");
}

async function savePending({ path }: Folder, text: string | null): Promise<void> {
  const pending = new Folder(path);
  pending.changes.set(PENDING_FILE, text);
  // Only the owner may read the file of pending changes: it contains secrets, and no private subfolder protects it.
  await pending.save(0o600);
}

async function finish(folder: Folder): Promise<void> {
  if (folder.changes.size === 0) return;
  await folder.save();
  // Delete any temporary files that a crash has left behind, because they may contain passwords.
  const parents = new Set([".", ...[...folder.changes.keys()].map((name) => dirname(name))]);
  for (const parent of parents) await removeStaleTemps(osFileSystem, join(folder.path, parent));
  await savePending(folder, null);
}

/**
 * Returns a notice if the folder is a restored backup or a copy, and otherwise null.
 *
 * Tools such as `tar` give a restored file its old modification time, which is then earlier than its creation time. We
 * compare those two times on the NATS server's configuration file. Every added login rewrites this file, so its
 * modification time also shows how old the backup's logins are.
 */
function restoreNotice({ path }: Folder): string | null {
  const folder = new Folder(path);
  if (folder.read(SERVER_CONFIG) === null) return null;
  const { mtime, birthtime, ctime } = Deno.statSync(join(path, SERVER_CONFIG));
  const createdMs = birthtime?.getTime() || (ctime?.getTime() ?? 0) - COPY_GAP_MS;
  if (mtime === null || createdMs <= mtime.getTime()) return null;
  const admins = folder.list("admins").filter((name) => folder.read(`admins/${name}/password`) !== null);
  return `${path} is a backup or copy with the logins of ${mtime.toISOString()}: ` +
    `${counted(passwordDevices(folder).length, "device password")}, and the administrators ${admins.join(", ")}. ` +
    "Repeat what was done since: revoke devices, remove or add administrators, rotate passwords, renew the " +
    "certificate, and readmit newer devices with 'fleetctl device enroll ID --readmit PASSWORD_FILE'";
}

export function backupDueText({ path }: Folder): string {
  return `a new backup of ${path} is due, because its logins or settings have changed`;
}
