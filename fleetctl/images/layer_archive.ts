/**
 * Lists the files of a layer's uncompressed tar archive, with their positions.
 *
 * The listing only guides the search for matches. A delta carries all other bytes of the archive as they are, so an
 * entry that this module does not understand costs only space.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { dirname, normalize } from "node:path/posix";
import { Sha256Stream } from "../../lib/durable/sha256_stream.ts";
import { DELTA_PATH_MAX_BYTES, isDeltaPath } from "../../lib/oci/delta/format.ts";
import { ContentSketch } from "./content_sketch.ts";

export const BLOCK_BYTES = 512;
const READ_BYTES = 1_024 * 1_024;
/** The type flags of tar entries. */
export const TYPE = { file: "0", folder: "5", longName: "L", longLink: "K", pax: "x" } as const;
const PERMISSION = { read: 4, search: 1 } as const;

/** A range of an archive's bytes. */
export interface Extent {
  readonly offset: number;
  readonly sizeBytes: number;
}

/** A folder or file whose permissions keep the agent from reading a file. */
export interface PrivatePath {
  readonly name: string;
  readonly isFolder: boolean;
  readonly mode: number;
}

export interface ArchivedFile extends Extent {
  readonly name: string;
  readonly sha256: string;
  readonly sketch: ContentSketch;
  /** Whether the agent can read this content under this name, once Podman has unpacked the layer. */
  readonly isReadable: boolean;
  /** The paths whose permissions make this file unreadable, the outermost first. */
  readonly privatePaths: readonly PrivatePath[];
}

export interface LayerArchive {
  readonly path: string;
  readonly sizeBytes: number;
  /** The regular files that are not empty, in the archive's order. */
  readonly files: readonly ArchivedFile[];
}

interface Entry extends Extent {
  readonly name: string;
  readonly type: string;
  readonly mode: number;
  readonly uid: number;
}

export async function listArchive(path: string, signal: AbortSignal): Promise<LayerArchive> {
  using archive = await Deno.open(path);
  const { size } = await archive.stat();
  const entries = await Array.fromAsync(entriesOf(archive, size));
  // A later entry replaces an earlier one of the same name.
  const unpacked = new Map(entries.map((entry) => [entry.name, entry]));
  const files: ArchivedFile[] = [];
  for (const entry of entries) {
    const { name, offset, sizeBytes, type } = entry;
    if (type !== TYPE.file || sizeBytes === 0) continue;
    signal.throwIfAborted();
    const digest = new Sha256Stream(sizeBytes);
    const sketch = new ContentSketch();
    for (const part of partsOf(entry, READ_BYTES)) {
      const bytes = await readExtent(archive, part);
      digest.update(bytes);
      sketch.update(bytes);
    }
    files.push({ name, offset, sizeBytes, sha256: digest.hex(), sketch, ...accessTo(entry, unpacked) });
  }
  return { path, sizeBytes: size, files };
}

/** Splits an extent into parts of at most `maxBytes`. */
export function* partsOf({ offset, sizeBytes }: Extent, maxBytes: number): Generator<Extent> {
  for (let done = 0; done < sizeBytes; done += maxBytes) {
    yield { offset: offset + done, sizeBytes: Math.min(maxBytes, sizeBytes - done) };
  }
}

export async function readExtent(archive: Deno.FsFile, { offset, sizeBytes }: Extent): Promise<Buffer> {
  const bytes = Buffer.alloc(sizeBytes);
  // Small reads are much faster if they are synchronous. About one read in each MiB lets progress and Ctrl-C through.
  const mayWait = offset % READ_BYTES + sizeBytes >= READ_BYTES;
  archive.seekSync(offset, Deno.SeekMode.Start);
  for (let filled = 0; filled < sizeBytes;) {
    const rest = bytes.subarray(filled);
    const count = mayWait ? await archive.read(rest) : archive.readSync(rest);
    if (count === null) throw new Deno.errors.UnexpectedEof("A layer's temporary file has been cut short");
    filled += count;
  }
  return bytes;
}

/** Yields the entries of a ustar, GNU or pax archive, up to its end or the first malformed header. */
async function* entriesOf(archive: Deno.FsFile, archiveBytes: number): AsyncGenerator<Entry> {
  let extended: Partial<Entry> = {};
  for (let offset = 0; offset + BLOCK_BYTES <= archiveBytes;) {
    const entry = parseHeader(await readExtent(archive, { offset, sizeBytes: BLOCK_BYTES }), offset);
    const isComplete = entry.sizeBytes >= 0 && entry.offset + entry.sizeBytes <= archiveBytes;
    if (!isComplete) return;
    offset = entry.offset + Math.ceil(entry.sizeBytes / BLOCK_BYTES) * BLOCK_BYTES;
    if (entry.type === TYPE.longName || entry.type === TYPE.pax) {
      if (entry.sizeBytes > READ_BYTES) return;
      const body = await readExtent(archive, entry);
      extended = entry.type === TYPE.pax ? parsePax(body.toString()) : { name: textOf(body) };
    } else if (entry.type !== TYPE.longLink) {
      const name = normalize(`/${extended.name ?? entry.name}/`).slice(1, -1);
      yield { ...entry, ...extended, name };
      extended = {};
    }
  }
}

function textOf(field: Buffer): string {
  const end = field.indexOf(0);
  return field.toString("utf8", 0, end < 0 ? field.length : end);
}

/** Reads the header at `offset` of an archive. The entry's name is its prefix, a slash and the rest. */
export function parseHeader(header: Buffer, offset: number): Entry {
  const field = (start: number, length: number) => textOf(header.subarray(start, start + length));
  // GNU archives have another magic, and keep times where ustar has the name's prefix.
  const prefix = field(257, 6) === "ustar" ? field(345, 155) : "";
  return {
    name: `${prefix}/${field(0, 100)}`,
    mode: parseInt(field(100, 8), 8),
    uid: parseInt(field(108, 8), 8),
    sizeBytes: parseInt(field(124, 12), 8),
    type: field(156, 1) || TYPE.file,
    offset: offset + BLOCK_BYTES,
  };
}

function parsePax(records: string): Partial<Entry> {
  const valueOf = (key: string) => new RegExp(`(?:^|\n)\\d+ ${key}=(.*?)\n(?=\\d+ |$)`, "s").exec(records)?.[1];
  const [name, uid] = [valueOf("path"), valueOf("uid")];
  // A sparse file's bytes in the archive differ from those on the disk, so it does not count as a regular file.
  const isSparse = records.includes(" GNU.sparse.");
  return { ...name && { name }, ...uid && { uid: Number(uid) }, ...isSparse && { type: "sparse" } };
}

/** Whether the agent has a permission. Under rootless Podman, it owns root's files and is a stranger to all others. */
function permits({ mode, uid }: Entry, permission: number): boolean {
  return (mode & (uid === 0 ? permission << 6 : permission)) !== 0;
}

/** Whether a delta can name a file by this path. */
function isUsableName(name: string): boolean {
  const isUtf8 = !name.includes("\uFFFD");
  return isUtf8 && isDeltaPath(name) && Buffer.byteLength(name) <= DELTA_PATH_MAX_BYTES;
}

function accessTo(
  file: Entry,
  unpacked: ReadonlyMap<string, Entry>,
): Pick<ArchivedFile, "isReadable" | "privatePaths"> {
  const unreachable = { isReadable: false, privatePaths: [] };
  if (!isUsableName(file.name) || unpacked.get(file.name) !== file) return unreachable;
  const closed = permits(file, PERMISSION.read) ? [] : [file];
  for (let path = dirname(file.name); path !== "."; path = dirname(path)) {
    const folder = unpacked.get(path);
    if (folder === undefined) continue;
    if (folder.type !== TYPE.folder) return unreachable;
    if (!permits(folder, PERMISSION.search)) closed.unshift(folder);
  }
  const privatePaths = closed.map(({ mode, name, type }) => ({
    name,
    isFolder: type === TYPE.folder,
    mode: mode & 0o777,
  }));
  return { isReadable: closed.length === 0, privatePaths };
}
