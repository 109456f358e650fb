/**
 * Reads a program's configuration: one JSON file, strict, bounded, and every error in it named at once (issue 3).
 *
 * @module
 */
import type { Decoder } from "../../contracts/codec.ts";
import { knownProblems, unknownProblems } from "../../contracts/decode_problems.ts";
import { errorText, type FailureClass, FleetError, isFleetError } from "../../contracts/errors.ts";
import { CONFIG_MAX_BYTES, CONFIG_PROBLEMS_MAX, SECRET_FILE_MAX_BYTES } from "../../contracts/limits.ts";
import { fileSystemError } from "../durable/file_system.ts";
import { parseWrittenJson, type WrittenJson, writtenSecret, writtenText } from "./written_text.ts";

const WHAT = "the configuration";

/**
 * A configuration that cannot be used; each problem is one line that names the field. Its class is `version` when this
 * program read it and cannot decode it, and `environment` when a file is missing or cannot be read: that is a fault of the
 * site, which must not count against a release (`Fleet agent upgrades`, Preparation and probe).
 */
export class ConfigError extends FleetError {
  /** At most {@link CONFIG_PROBLEMS_MAX} problems, in document order; the rest is counted in the last one. */
  readonly problems: readonly string[];

  constructor(
    path: string,
    problems: readonly string[],
    failureClass: Extract<FailureClass, "environment" | "version"> = "version",
  ) {
    const kept = problems.slice(0, CONFIG_PROBLEMS_MAX);
    if (problems.length > kept.length) kept.push(`and ${problems.length - kept.length} more`);
    super(`Cannot use the configuration ${path}: ${kept.join("; ")}`, { code: "E_CONFIG", failureClass });
    this.problems = kept;
  }
}

/** How a configuration file is read. */
export interface ReadConfigOptions {
  /**
   * Takes one line for each part of the file that counts for nothing: an unknown member, and one that stands twice. Default:
   * they are problems, since a typo must not pass unseen. A program that can be rolled back gives it: the configuration of
   * the release after it must not keep the one before from starting (`Fleet agent upgrades`, Limits: it must remain
   * readable by the previous release).
   */
  readonly onUnknown?: (line: string) => void;
}

/** What is wrong with the file as a whole; the path stands before it already. */
function fileProblem(path: string, error: unknown): string {
  if (!isFleetError(error)) return errorText(error);
  const said = `Cannot read ${WHAT} ${path}: `;
  return error.message.startsWith(said) ? error.message.slice(said.length) : error.message;
}

/**
 * Reads a configuration file.
 *
 * @param path The file; at most {@link CONFIG_MAX_BYTES}, and not writable for everybody
 * @param decoder Its decoder
 * @param options What becomes of unknown members
 * @throws {ConfigError} With every problem
 */
export async function readConfig<T>(path: string, decoder: Decoder<T>, options: ReadConfigOptions = {}): Promise<T> {
  let read: WrittenJson;
  try {
    const bytes = await readGuardedFile(path, {
      what: WHAT,
      maxBytes: CONFIG_MAX_BYTES,
      forbiddenMode: MODE_WORLD_WRITABLE,
    });
    read = parseWrittenJson(writtenText(bytes));
  } catch (error) {
    throw new ConfigError(path, [fileProblem(path, error)], guardedFileFault(error));
  }
  const { value, repeated } = read;
  const problems = knownProblems(decoder, value, "").map(({ message }) => message);
  const ignored = [...repeated, ...unknownProblems(decoder, value).map(({ message }) => message)];
  const { onUnknown } = options;
  if (onUnknown === undefined) problems.push(...ignored);
  // Told beside real problems too: a misspelt name is often why another one is missing.
  else ignored.slice(0, CONFIG_PROBLEMS_MAX).forEach((line) => onUnknown(line));
  if (problems.length > 0) throw new ConfigError(path, problems);
  return decoder(value, "");
}

/** Permission bit by which anybody may write a file. */
export const MODE_WORLD_WRITABLE = 0o002;
/** Permission bits by which anybody may read, write or run a file. */
export const MODE_WORLD_ANY = 0o007;

/** What a guarded file may be like. */
export interface GuardedFileOptions {
  /** What the file is, for messages: "the configuration". */
  readonly what: string;
  /** Most bytes. */
  readonly maxBytes: number;
  /** Permission bits that the file must not have. */
  readonly forbiddenMode: number;
}

function guardError(code: string, path: string, options: GuardedFileOptions, problem: string): FleetError {
  return new FleetError(`Cannot read ${options.what} ${path}: ${problem}`, { code, failureClass: "policy" });
}

function octal(mode: number): string {
  return `0${(mode & 0o777).toString(8)}`;
}

async function readWhole(file: Deno.FsFile, path: string, options: GuardedFileOptions): Promise<Uint8Array> {
  // One byte more than allowed, so that a file that grows after it was measured is seen to be too large.
  const buffer = new Uint8Array(options.maxBytes + 1);
  let length = 0;
  while (length < buffer.length) {
    const count = await file.read(buffer.subarray(length));
    if (count === null) return buffer.slice(0, length);
    length += count;
  }
  throw guardError("E_FS_TOO_LARGE", path, options, `it has more than ${options.maxBytes} bytes`);
}

/**
 * Whose fault it is that a guarded file cannot be read: `environment` when any release would fail on it (it is missing,
 * may not be opened, has the wrong mode, the disk is broken), `version` when the reader itself refuses what it holds.
 *
 * @param error What {@link readGuardedFile} threw, or what its content's decoder did
 */
export function guardedFileFault(error: unknown): Extract<FailureClass, "environment" | "version"> {
  if (!isFleetError(error)) return "version";
  // A file that is too large was read, and its bound is the reader's own; so is a permission of the runtime.
  if (error.code === "E_FS_TOO_LARGE" || error.cause instanceof Deno.errors.NotCapable) return "version";
  const isSiteFault = error.code.startsWith("E_FS_") || error.code === "E_FILE_MODE" || error.code === "E_FILE_KIND";
  return isSiteFault ? "environment" : "version";
}

/**
 * Reads a file whole. Links are followed; kind, mode and content are those of one open file, so that a swap between
 * look and read is not possible.
 *
 * @param path The file
 * @param options What it may be like
 * @throws {FleetError} `E_FILE_MODE` when a forbidden permission bit is set, `E_FILE_KIND` when it is no regular file,
 * `E_FS_TOO_LARGE`, `E_FS_*`
 */
export async function readGuardedFile(path: string, options: GuardedFileOptions): Promise<Uint8Array> {
  let file: Deno.FsFile;
  try {
    // Looked at first, because to open a named pipe waits for its writer.
    if (!(await Deno.stat(path)).isFile) throw guardError("E_FILE_KIND", path, options, "it is not a regular file");
    file = await Deno.open(path, { read: true });
  } catch (error) {
    if (error instanceof FleetError) throw error;
    throw fileSystemError(error, `read ${options.what} ${path}`);
  }
  try {
    const { isFile, mode } = await file.stat();
    if (!isFile) throw guardError("E_FILE_KIND", path, options, "it is not a regular file");
    if (mode !== null && (mode & options.forbiddenMode) !== 0) {
      const allowed = octal(mode & ~options.forbiddenMode);
      throw guardError("E_FILE_MODE", path, options, `its mode is ${octal(mode)}, must be ${allowed} or stricter`);
    }
    return await readWhole(file, path, options);
  } catch (error) {
    if (error instanceof FleetError) throw error;
    throw fileSystemError(error, `read ${options.what} ${path}`);
  } finally {
    file.close();
  }
}

/**
 * Requires that every secret file can be read and holds something.
 *
 * @param configPath The configuration that names them
 * @param files The files, each with the field that names it
 * @throws {ConfigError} With a line for each problem that names the field; `environment` unless this program refuses
 * what one of them holds
 */
export async function requireSecrets(
  configPath: string,
  files: readonly { readonly field: string; readonly path: string }[],
): Promise<void> {
  const problems: string[] = [];
  let failureClass: "environment" | "version" = "environment";
  for (const { field, path } of files) {
    try {
      const bytes = await readGuardedFile(path, {
        what: "the secret",
        maxBytes: SECRET_FILE_MAX_BYTES,
        forbiddenMode: MODE_WORLD_ANY,
      });
      // Nobody can log in with an empty one: the site has not put it there yet.
      if (writtenSecret(bytes).trim() === "") problems.push(`${field}: ${path} is empty`);
    } catch (error) {
      problems.push(`${field}: ${errorText(error)}`);
      if (guardedFileFault(error) === "version") failureClass = "version";
    }
  }
  if (problems.length > 0) throw new ConfigError(configPath, problems, failureClass);
}
