/**
 * Reads the files and folders beside a Compose file into a container's `files`.
 *
 * @module
 */
import { Buffer, isUtf8 } from "node:buffer";
import { dirname, join, posix, relative } from "node:path";
import { FILE_MAX_CHARS, FILES_MAX, GZIP_FILE_MAX_BYTES } from "../../contracts/containers/container_settings.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { type ContainerFile, gzipText, UNPACKED_FILES_MAX_BYTES } from "../../lib/packed_files.ts";
import { inputError } from "../../lib/program.ts";
import { readInput } from "../manifest/read_input.ts";
import type { Field } from "./field.ts";
import { isBelow } from "./nested_mounts.ts";
import { parseDecimal, parseFileMode } from "./units.ts";

/** The files with which projects keep an otherwise empty folder in Git. */
const PLACEHOLDERS = [".gitkeep", ".keep", ".gitignore"];
/** The names that do not count as a folder's content. */
const GIT_NAMES = [".git", ...PLACEHOLDERS];
/** The most bytes that fit into a file's `base64` or `gzip` field. */
const BINARY_MAX_BYTES = FILE_MAX_CHARS / 4 * 3;
export const TOO_MUCH = "put it into the image, or use a named volume if it is data";
export const NOTHING_SHIPS = "with a waiver none of its files ship, so the folder will be empty";

export interface ReadOptions {
  /** The paths to skip, relative to the path that is read. */
  readonly hidden: readonly string[];
  /** Whether the files are for a checkout, in which a subfolder without other files keeps its placeholder. */
  readonly isCheckout?: boolean;
  /** Called for each regular file that is too large for a manifest, with its path relative to the path that is read. */
  readonly onTooLarge?: (path: string) => void;
}

interface Found {
  readonly path: string;
  readonly info: Deno.FileInfo;
  readonly isPlaceholder?: true;
}

/** Why a file is too large for a manifest, worded to follow the file's name. */
interface Excess {
  readonly excess: string;
}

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

/** Reads the files at or below `path`. A file that cannot go into the manifest is reported on `field`. */
export async function readLocalFiles(
  path: string,
  target: string,
  field: Field,
  options: ReadOptions,
): Promise<ContainerFile[]> {
  try {
    return await readFiles(path, target, field, options);
  } catch (error) {
    // If the Compose project has run on this machine, its containers can have left files that this user cannot read.
    const cause = isFleetError(error) ? error.cause : error;
    if (!(cause instanceof Deno.errors.PermissionDenied)) throw error;
    const effect = options.isCheckout ? `; ${NOTHING_SHIPS}` : "";
    return field.loss(`cannot be read (${errorText(cause)}); use a named volume if it is data${effect}`) ?? [];
  }
}

async function readFiles(
  path: string,
  target: string,
  field: Field,
  { hidden, isCheckout = false, onTooLarge }: ReadOptions,
): Promise<ContainerFile[]> {
  const files: ContainerFile[] = [];
  const placeholders: Found[] = [];
  const tooLarge: string[] = [];
  let encodedBytes = 0;
  const show = (local: string) => relative(field.file.folder, local);
  const targetOf = (local: string) => posix.join(target, relative(path, local));
  const refuseAll = (problem: string) =>
    field.loss(`${show(path) || "."} ${problem}; ${TOO_MUCH}; ${NOTHING_SHIPS}`) ?? [];
  const add = async (found: Found) => {
    if (!found.info.isFile) {
      return field.loss(`${show(found.path)} is a link or a special file; replace it with a copy`);
    }
    const file = await readFile(found, targetOf(found.path), field);
    if ("excess" in file) {
      tooLarge.push(`${show(found.path)} ${file.excess}`);
      onTooLarge?.(relative(path, found.path));
    } else {
      encodedBytes += field.file.budget.spendOnText(JSON.stringify(file)).length;
      files.push(file);
    }
  };
  const skipped = new Set(hidden.map((inner) => join(path, inner)));
  for await (const found of walk({ path, info: await Deno.stat(path) }, skipped, isCheckout)) {
    field.file.budget.spendOnText(found.path);
    if (found.isPlaceholder) placeholders.push(found);
    else if (Math.max(files.length, tooLarge.length) === FILES_MAX) {
      return refuseAll(`has more than ${FILES_MAX} files`);
    } else if (found.info.isDirectory) field.note(isCheckout ? "emptySubfolder" : "emptyFolder", show(found.path));
    else await add(found);
    if (encodedBytes > UNPACKED_FILES_MAX_BYTES) {
      return refuseAll(`needs more than ${UNPACKED_FILES_MAX_BYTES} bytes in the manifest`);
    }
  }
  // Placeholders come last, so that a waiver for too many of them drops no other file.
  for (const found of placeholders) {
    const folder = dirname(found.path);
    if (files.some((file) => isBelow(file.target, targetOf(folder)))) continue;
    if (files.length < FILES_MAX) await add(found);
    else field.loss(`has more than ${FILES_MAX} files with its placeholders, so ${show(folder)} would be left out`);
  }
  if (tooLarge.length === 1) field.loss(`${tooLarge[0]}; ${TOO_MUCH}`);
  if (tooLarge.length > 1) {
    field.loss(
      `${show(path) || "."} has ${tooLarge.length} files that are too large (${tooLarge[0]}); ${TOO_MUCH}; with a ` +
        "waiver only its other files ship",
    );
  }
  return files;
}

async function readFile({ info, path }: Found, target: string, field: Field): Promise<ContainerFile | Excess> {
  const overLimit = { excess: `has ${info.size} bytes, at most ${GZIP_FILE_MAX_BYTES}` };
  if (info.size > GZIP_FILE_MAX_BYTES) return overLimit;
  const bytes = Buffer.from(await readInput(path, GZIP_FILE_MAX_BYTES));
  if (bytes.length > GZIP_FILE_MAX_BYTES) return overLimit;
  const content = contentOf(bytes);
  if (content.gzip !== undefined) field.file.budget.spendOnCompression();
  if (content.gzip !== undefined && content.gzip.length > FILE_MAX_CHARS) {
    const sizeBytes = Buffer.byteLength(content.gzip, "base64");
    return { excess: `has ${sizeBytes} bytes when compressed, at most ${BINARY_MAX_BYTES}` };
  }
  // Only the executable bit is kept, as in Git, so that the manifest does not depend on anybody's umask.
  const access = (info.mode ?? 0) & 0o100 ? { mode: "0755" } : {};
  return { target, ...access, ...content };
}

/** Encodes a file for the manifest: as plain text if possible, as base64 if binary, and with gzip if too large. */
function contentOf(bytes: Buffer): Pick<ContainerFile, "content" | "base64" | "gzip"> {
  const isText = isUtf8(bytes) && !bytes.includes(0);
  if (bytes.length > (isText ? FILE_MAX_CHARS : BINARY_MAX_BYTES)) return { gzip: gzipText(bytes) };
  return isText ? { content: bytes.toString() } : { base64: bytes.toString("base64") };
}

/**
 * Yields the files and empty subfolders at or below a path, sorted by name. Symbolic links are not followed.
 *
 * @param withPlaceholders Whether to yield a subfolder's placeholder too, after the subfolder's content
 */
async function* walk(
  found: Found,
  skipped: ReadonlySet<string>,
  withPlaceholders: boolean,
  depth = 0,
): AsyncGenerator<Found> {
  if (skipped.has(found.path)) return;
  if (!found.info.isDirectory) return yield found;
  const entries = await Array.fromAsync(Deno.readDir(found.path), ({ name }) => name);
  const pathsOf = (names: string[]) => names.map((name) => join(found.path, name)).filter((path) => !skipped.has(path));
  const names = entries.filter((name) => !GIT_NAMES.includes(name)).sort();
  for (const path of pathsOf(names)) {
    yield* walk({ path, info: await Deno.lstat(path) }, skipped, withPlaceholders, depth + 1);
  }
  if (depth === 0) return;
  const [path] = withPlaceholders ? pathsOf(PLACEHOLDERS.filter((name) => entries.includes(name))) : [];
  if (path !== undefined) yield { path, info: await Deno.lstat(path), isPlaceholder: true };
  else if (names.length === 0) yield found;
}
