/**
 * The real file system behind the {@link LinkedFileSystem} port.
 *
 * It uses `node:fs`, which both runtimes have. Only its handles offer `O_NOFOLLOW` and `fchmod`, which undoes the umask
 * without resolving the path again.
 *
 * Looking up a name is synchronous. The kernel answers from its cache, an idle device does little else, and each call
 * through the runtime's pool wakes two threads.
 *
 * @module
 */
import fs, { constants } from "node:fs";
import { promisify } from "node:util";
import { readToEnd } from "../byte_io.ts";
import { errnoOf } from "../runtime.ts";
import {
  DIGEST_CHUNK_BYTES,
  type EntryInfo,
  type EntryKind,
  errnoError,
  fileSystemError,
  type LinkedFileSystem,
  tooLargeError,
  type WritableFile,
} from "./file_system.ts";
import fsPromises, { type FileHandle } from "node:fs/promises";

const { O_CREAT, O_DIRECTORY, O_EXCL, O_NOFOLLOW, O_NONBLOCK, O_RDONLY, O_WRONLY } = constants;
const PERMISSION_BITS = 0o7777;

/** Runs a call and converts its failure to `E_FS_*`. */
async function attempt<T>(action: string, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    throw fileSystemError(error, action);
  }
}

/** Like {@link attempt}, but returns null if the path does not exist. */
async function attemptOrNull<T>(action: string, call: () => T | Promise<T>): Promise<T | null> {
  try {
    return await call();
  } catch (error) {
    if (errnoOf(error) === "ENOENT") return null;
    throw fileSystemError(error, action);
  }
}

interface WriteHandle extends Pick<FileHandle, "close" | "sync" | "truncate"> {
  write(bytes: Uint8Array, offset: number, length: number, position: null): Promise<{ bytesWritten: number }>;
}

function handleOf(fd: number): WriteHandle {
  return {
    write: (...part) =>
      new Promise((resolve, reject) =>
        fs.write(fd, ...part, (error, bytesWritten) => error ? reject(error) : resolve({ bytesWritten }))
      ),
    truncate: (sizeBytes) => promisify(fs.ftruncate)(fd, sizeBytes),
    sync: () => promisify(fs.fsync)(fd),
    close: async () => fs.closeSync(fd),
  };
}

class OsWritableFile implements WritableFile {
  readonly #handle: WriteHandle;
  readonly #path: string;
  #closed = false;

  constructor(handle: WriteHandle, path: string) {
    this.#handle = handle;
    this.#path = path;
  }

  write(bytes: Uint8Array): Promise<void> {
    return attempt(`write ${this.#path}`, async () => {
      for (let written = 0; written < bytes.byteLength;) {
        const { bytesWritten } = await this.#handle.write(bytes, written, bytes.byteLength - written, null);
        // A write of zero bytes without an error would make this loop endless. No Linux file system does that for a
        // regular file.
        if (bytesWritten === 0) throw errnoError("EIO", `write ${this.#path}`);
        written += bytesWritten;
      }
    });
  }

  truncate(sizeBytes: number): Promise<void> {
    return attempt(`truncate ${this.#path}`, () => this.#handle.truncate(sizeBytes));
  }

  sync(): Promise<void> {
    return attempt(`sync ${this.#path}`, () => this.#handle.sync());
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await attempt(`close ${this.#path}`, () => this.#handle.close());
  }
}

function kindOf(info: { isFile(): boolean; isDirectory(): boolean; isSymbolicLink(): boolean }): EntryKind {
  if (info.isFile()) return "file";
  if (info.isDirectory()) return "directory";
  return info.isSymbolicLink() ? "link" : "other";
}

/** Opens a regular file for reading; a FIFO or device in its place must neither block nor be read. */
async function openForReading(path: string): Promise<FileHandle | null> {
  const handle = await attemptOrNull(`open ${path}`, () => {
    // Files that are polled, such as that of a device hold, are usually missing. A synchronous call finds that out
    // without waking other threads.
    fs.statSync(path);
    return fsPromises.open(path, O_RDONLY | O_NONBLOCK);
  });
  if (handle === null) return null;
  try {
    const info = await handle.stat();
    if (!info.isFile()) throw errnoError(info.isDirectory() ? "EISDIR" : "EINVAL", `read ${path}`);
    return handle;
  } catch (error) {
    await handle.close();
    throw fileSystemError(error, `read ${path}`);
  }
}

/** Reads to the end regardless of the reported size: files in /proc have size 0, and others may grow. */
async function readBounded(handle: FileHandle, path: string, maxBytes: number): Promise<Uint8Array> {
  const { size } = await handle.stat();
  const read = async (buffer: Uint8Array) => (await handle.read(buffer, 0, buffer.byteLength, null)).bytesRead || null;
  const bytes = size > maxBytes ? null : await readToEnd({ read }, maxBytes, size);
  if (bytes === null) throw tooLargeError(path, maxBytes);
  return bytes;
}

/** Reads one chunk ahead, so that the disk and the consumer work in parallel. */
async function* streamChunks(
  handle: FileHandle,
  path: string,
  chunkBytes: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  let current = new Uint8Array(chunkBytes);
  let next = new Uint8Array(chunkBytes);
  const read = (buffer: Uint8Array) =>
    attempt(`read ${path}`, () => handle.read(buffer, 0, buffer.byteLength, null)).then(({ bytesRead }) => bytesRead);
  let reading = read(current);
  try {
    for (let length = await reading; length > 0; length = await reading) {
      reading = read(next);
      // A failed read is thrown when the loop awaits it, and must not count as unhandled until then.
      reading.catch(() => {});
      yield current.subarray(0, length);
      [current, next] = [next, current];
    }
  } finally {
    await reading.catch(() => {});
    await handle.close();
  }
}

/** The real file system. */
export class OsFileSystem implements LinkedFileSystem {
  async readFile(path: string, maxBytes: number): Promise<Uint8Array | null> {
    const handle = await openForReading(path);
    if (handle === null) return null;
    try {
      return await attempt(`read ${path}`, () => readBounded(handle, path, maxBytes));
    } finally {
      await handle.close();
    }
  }

  async readChunks(path: string, chunkBytes: number = DIGEST_CHUNK_BYTES): Promise<AsyncIterable<Uint8Array> | null> {
    const handle = await openForReading(path);
    return handle === null ? null : streamChunks(handle, path, chunkBytes);
  }

  create(path: string, mode: number): Promise<WritableFile> {
    return attempt(`create ${path}`, async () => {
      const handle = await fsPromises.open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, mode);
      try {
        // Restore any permission bits that the umask removed. The umask only takes bits away, so the file was never
        // more open than asked.
        if (((await handle.stat()).mode & PERMISSION_BITS) !== mode) await handle.chmod(mode);
      } catch (error) {
        await handle.close();
        await fsPromises.unlink(path);
        throw error;
      }
      return new OsWritableFile(handle, path);
    });
  }

  async openExisting(path: string): Promise<WritableFile | null> {
    const fd = await attemptOrNull(`open ${path}`, () => fs.openSync(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK));
    return fd === null ? null : new OsWritableFile(handleOf(fd), path);
  }

  rename(from: string, to: string): Promise<void> {
    return attempt(`rename ${from} to ${to}`, () => fsPromises.rename(from, to));
  }

  symlink(target: string, path: string): Promise<void> {
    return attempt(`link ${path} to ${target}`, () => fsPromises.symlink(target, path));
  }

  readLink(path: string): Promise<string | null> {
    return attemptOrNull(`read link ${path}`, () => fs.readlinkSync(path));
  }

  realPath(path: string): Promise<string | null> {
    return attemptOrNull(`follow ${path}`, () => fs.realpathSync.native(path));
  }

  async remove(path: string): Promise<boolean> {
    const removed = await attemptOrNull(`remove ${path}`, async () => {
      // Refuse directories explicitly, because Deno's unlink may delete an empty one.
      if ((await fsPromises.lstat(path)).isDirectory()) throw errnoError("EISDIR", `remove ${path}`);
      await fsPromises.unlink(path);
      return true;
    });
    return removed ?? false;
  }

  syncDirectory(path: string): Promise<void> {
    return attempt(`sync directory ${path}`, async () => {
      const handle = await fsPromises.open(path, O_RDONLY | O_DIRECTORY);
      try {
        await handle.sync();
      } finally {
        await handle.close();
      }
    });
  }

  async makeDirectory(path: string, mode: number): Promise<void> {
    await attempt(`make directory ${path}`, () => fsPromises.mkdir(path, { recursive: true, mode }));
  }

  async list(path: string): Promise<string[]> {
    return await attemptOrNull(`list ${path}`, () => fsPromises.readdir(path)) ?? [];
  }

  stat(path: string): Promise<EntryInfo | null> {
    return attemptOrNull(`stat ${path}`, async () => {
      const info = await fsPromises.lstat(path);
      return {
        kind: kindOf(info),
        sizeBytes: info.size,
        mode: info.mode & PERMISSION_BITS,
        uid: info.uid,
        gid: info.gid,
      };
    });
  }

  chown(path: string, uid: number, gid: number): Promise<void> {
    return attempt(`change the owner of ${path}`, () => fsPromises.lchown(path, uid, gid));
  }

  freeBytes(path: string): Promise<number> {
    return attempt(`read the free space of ${path}`, async () => {
      const info = await fsPromises.statfs(path);
      // Blocks are counted in fragments (statvfs(3)), which only some runtime versions report.
      const blockBytes = "frsize" in info && typeof info.frsize === "number" ? info.frsize : info.bsize;
      return info.bavail * blockBytes;
    });
  }
}

/** The shared instance of the real file system. */
export const osFileSystem: LinkedFileSystem = new OsFileSystem();
