/**
 * The file of an archive of volumes, on the machine that runs `fleetctl`.
 *
 * @module
 */
import { instantAt } from "../../contracts/core/formats.ts";
import { fileSystemError, type WritableFile } from "../../lib/durable/file_system.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { replaceFileWith, tempPath } from "../../lib/durable/replace_file.ts";
import { inputError } from "../../lib/program.ts";

/** Only the owner may read an archive, because it holds an application's data. */
const ARCHIVE_MODE = 0o600;
const READ_BYTES = 64 * 1_024;

/**
 * Checks that an archive can be written to this path, and returns whether it would replace a file.
 *
 * @throws {FleetError} `E_USAGE`
 */
export async function checkTarget(path: string): Promise<{ readonly exists: boolean }> {
  const entry = await asUsageError(`write ${path}`, async () => {
    const probe = tempPath(path);
    (await Deno.open(probe, { createNew: true, write: true, mode: ARCHIVE_MODE })).close();
    await Deno.remove(probe);
    return await osFileSystem.stat(path);
  });
  // The archive is renamed into place, which would replace a link or a device such as /dev/null.
  if (entry !== null && entry.kind !== "file") throw inputError(`Cannot write ${path}: it is not a regular file`);
  return { exists: entry !== null };
}

/**
 * Chooses the path for an archive that was made after a kill. Such an archive may lack data, so it replaces no file, and
 * goes beside an existing one: `web.killed-20270131T030000Z.tgz`.
 */
export async function pathAfterKill(path: string, nowMs: number): Promise<string> {
  if (await osFileSystem.stat(path) === null) return path;
  const time = instantAt(nowMs).replaceAll(/[-:]|\.\d+/g, "");
  return await pathAfterKill(path.replace(/(\.tgz|\.tar\.gz)?$/, `.killed-${time}$1`), nowMs);
}

/** Lets `write` fill a temporary file, which then replaces `path`. If `write` throws, no file is left or changed. */
export function writeArchive<T>(path: string, write: (file: WritableFile) => Promise<T>): Promise<T> {
  return replaceFileWith(osFileSystem, path, { mode: ARCHIVE_MODE }, write);
}

/**
 * Reads a file in chunks, each of which is valid until the next.
 *
 * @throws {FleetError} `E_USAGE`, also for a pipe, because an import reads its archive twice
 */
export async function* readArchive(path: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  signal.throwIfAborted();
  const action = `read ${path}`;
  const { isFile } = await asUsageError(action, () => Deno.stat(path));
  if (!isFile) throw inputError(`Cannot ${action}: it is not a regular file`);
  using file = await asUsageError(action, () => Deno.open(path));
  const buffer = new Uint8Array(READ_BYTES);
  while (true) {
    signal.throwIfAborted();
    const count = await asUsageError(action, () => file.read(buffer));
    if (count === null) return;
    yield buffer.subarray(0, count);
  }
}

async function asUsageError<T>(action: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw inputError(fileSystemError(error, action).message);
  }
}
