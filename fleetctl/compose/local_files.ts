/**
 * Reads the files and folders beside a Compose file into a container's `files`.
 *
 * @module
 */
import { Buffer, isUtf8 } from "node:buffer";
import { join, posix, relative } from "node:path";
import { FILE_MAX_CHARS, FILES_MAX, GZIP_FILE_MAX_BYTES } from "../../contracts/containers/container_settings.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { type ContainerFile, gzipText } from "../../lib/packed_files.ts";
import { inputError } from "../../lib/program.ts";
import { readInput } from "../manifest/read_input.ts";
import type { Field } from "./field.ts";
import { parseDecimal, parseFileMode } from "./units.ts";

/** Git's own files, and placeholders that keep an empty folder in Git. They are not copied into the manifest. */
const GIT_NAMES = [".git", ".gitignore", ".gitkeep", ".keep"];
/** The most bytes that fit into a file's `base64` or `gzip` field. */
const BINARY_MAX_BYTES = FILE_MAX_CHARS / 4 * 3;
const TOO_MUCH = "put it into the image, or use a named volume if it is data";

export async function statIfPresent(path: string): Promise<Deno.FileInfo | undefined> {
  try {
    return await Deno.stat(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.NotADirectory) return undefined;
    throw inputError(`Cannot read ${path}: ${errorText(error)}`, error);
  }
}

/** The mode and owner that an item of a service's `configs` or `secrets` asks for. */
export function accessOf(item: Field): Pick<ContainerFile, "mode" | "uid" | "gid"> {
  if (!item.isMapping) return {};
  return defined({
    mode: item.get("mode").read(parseFileMode),
    uid: item.get("uid").read(parseDecimal),
    gid: item.get("gid").read(parseDecimal),
  });
}

/**
 * Reads the files at or below `path`. A file that cannot go into the manifest is reported on `field`.
 *
 * @param hidden Paths that other mounts cover, relative to `path`. The files there are skipped
 */
export async function readLocalFiles(
  path: string,
  target: string,
  field: Field,
  hidden: readonly string[] = [],
): Promise<ContainerFile[]> {
  try {
    return await readFiles(path, target, field, hidden);
  } catch (error) {
    // If the Compose project has run on this machine, its containers can have left files that this user cannot read.
    const cause = isFleetError(error) ? error.cause : error;
    if (!(cause instanceof Deno.errors.PermissionDenied)) throw error;
    return field.loss(`cannot be read (${errorText(cause)}); use a named volume if it is data`) ?? [];
  }
}

async function readFiles(
  path: string,
  target: string,
  field: Field,
  hidden: readonly string[],
): Promise<ContainerFile[]> {
  const files: ContainerFile[] = [];
  const skipped = new Set(hidden.map((inner) => join(path, inner)));
  for await (const found of walk(path, await Deno.stat(path), skipped)) {
    const shown = relative(field.file.folder, found.path);
    field.file.budget.spendOnText(found.path);
    if (files.length === FILES_MAX) return field.loss(`has more than ${FILES_MAX} files; ${TOO_MUCH}`) ?? [];
    if (!found.info.isFile) {
      if (found.info.isDirectory) field.note("emptyFolder", shown);
      else field.loss(`${shown} is a link or a special file; replace it with a copy`);
      continue;
    }
    const bytes = Buffer.from(await readInput(found.path, GZIP_FILE_MAX_BYTES));
    field.file.budget.spend({ sizeBytes: bytes.length });
    if (bytes.length > GZIP_FILE_MAX_BYTES) {
      field.loss(`${shown} has ${found.info.size} bytes, at most ${GZIP_FILE_MAX_BYTES}; ${TOO_MUCH}`);
      continue;
    }
    const content = contentOf(bytes);
    if (content.gzip !== undefined && content.gzip.length > FILE_MAX_CHARS) {
      const sizeBytes = Buffer.byteLength(content.gzip, "base64");
      field.loss(`${shown} has ${sizeBytes} bytes when compressed, at most ${BINARY_MAX_BYTES}; ${TOO_MUCH}`);
      continue;
    }
    files.push({
      target: posix.join(target, relative(path, found.path)),
      // Only the executable bit is kept, as in Git, so that the manifest does not depend on anybody's umask.
      ...((found.info.mode ?? 0) & 0o100 ? { mode: "0755" } : {}),
      ...content,
    });
  }
  return files;
}

/** Encodes a file for the manifest: as plain text if possible, as base64 if binary, and with gzip if too large. */
function contentOf(bytes: Buffer): Pick<ContainerFile, "content" | "base64" | "gzip"> {
  const isText = isUtf8(bytes) && !bytes.includes(0);
  if (bytes.length > (isText ? FILE_MAX_CHARS : BINARY_MAX_BYTES)) return { gzip: gzipText(bytes) };
  return isText ? { content: bytes.toString() } : { base64: bytes.toString("base64") };
}

/** Yields the files and empty subfolders under `path`, sorted by name. Symbolic links are not followed. */
async function* walk(
  path: string,
  info: Deno.FileInfo,
  skipped: ReadonlySet<string>,
  depth = 0,
): AsyncGenerator<{ path: string; info: Deno.FileInfo }> {
  const entries = info.isDirectory ? await Array.fromAsync(Deno.readDir(path), ({ name }) => name) : [];
  const names = entries.filter((name) => !GIT_NAMES.includes(name)).sort();
  if (!info.isDirectory || names.length === 0 && depth > 0) yield { path, info };
  for (const inner of names.map((name) => join(path, name))) {
    if (!skipped.has(inner)) yield* walk(inner, await Deno.lstat(inner), skipped, depth + 1);
  }
}
