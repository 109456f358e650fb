/**
 * Reads a program's configuration and the secret files it names. Sizes and permissions are checked, and every problem
 * is reported at once.
 *
 * @module
 */
import type { Decoder } from "../../contracts/core/codec.ts";
import { knownProblems, unknownProblems } from "../../contracts/core/decode_problems.ts";
import { errorText, type FailureClass, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { readToEnd } from "../byte_io.ts";
import { fileSystemError } from "../durable/file_system.ts";
import {
  CONFIG_PROBLEMS_MAX,
  decodeWrittenSecret,
  decodeWrittenText,
  hiddenCause,
  parseWrittenJson,
  type WrittenJson,
} from "./written_text.ts";

/** Maximum size of a configuration file, in bytes. */
export const CONFIG_MAX_BYTES = 64 * 1_024;
/** Maximum size of a file with a password, a token or NATS credentials, in bytes. */
export const SECRET_FILE_MAX_BYTES = 64 * 1_024;

export const MODE_WORLD_WRITABLE = 0o002;
export const MODE_WORLD_ANY = 0o007;

const WHAT = "the configuration";

/**
 * The error for an unusable configuration, with one line per problem. Its failure class is `version` if this program
 * cannot decode the content. It is `environment` if a file is missing or unreadable, because a fault of the site must
 * not count against a release.
 */
export class ConfigError extends FleetError {
  /** The first {@link CONFIG_PROBLEMS_MAX} problems in document order, then a count of the rest. */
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

interface ReadConfigOptions {
  /**
   * Receives one line for each unknown or duplicate field. By default these are errors, so that typos are noticed. A
   * program that can be rolled back only warns: a newer release's configuration must not stop the previous one.
   */
  readonly onUnknown?: (line: string) => void;
}

/**
 * Returns a file error's message without its "Cannot read <path>" prefix, because {@link ConfigError} names the path.
 */
function fileProblem(path: string, error: unknown): string {
  if (!isFleetError(error)) return errorText(error);
  const prefix = `Cannot read ${WHAT} ${path}: `;
  return error.message.startsWith(prefix) ? error.message.slice(prefix.length) : error.message;
}

function fieldProblem(config: unknown, { field = "", message }: FleetError): string {
  const keys: string[] = field.match(/[^.[\]]+/g) ?? [];
  const cause = hiddenCause(keys.reduce((node, key) => (node as Record<string, unknown> | null)?.[key], config));
  return cause === undefined ? message : `${message}: ${cause}`;
}

/**
 * Reads a JSON file of at most {@link CONFIG_MAX_BYTES} that is not world-writable.
 *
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
    read = parseWrittenJson(decodeWrittenText(bytes));
  } catch (error) {
    throw new ConfigError(path, [fileProblem(path, error)], guardedFileFault(error));
  }
  const { value, repeated } = read;
  const problems = knownProblems(decoder, value, "").map((problem) => fieldProblem(value, problem));
  // Editors read `$schema` to find the file's JSON Schema.
  const unknown = unknownProblems(decoder, value).filter(({ field }) => field !== "$schema");
  const ignored = [...repeated, ...unknown.map(({ message }) => message)];
  const { onUnknown } = options;
  if (onUnknown === undefined) problems.push(...ignored);
  // Unknown fields are reported even when there are errors: a misspelt name is often why a field is missing.
  else ignored.slice(0, CONFIG_PROBLEMS_MAX).forEach((line) => onUnknown(line));
  if (problems.length > 0) throw new ConfigError(path, problems);
  return decoder(value, "");
}

interface GuardedFileOptions {
  /** What the file is, for messages: "the configuration". */
  readonly what: string;
  readonly maxBytes: number;
  /** Permission bits that the file must not have. */
  readonly forbiddenMode: number;
}

function octal(mode: number): string {
  return `0${(mode & 0o777).toString(8)}`;
}

/**
 * Classifies an error from {@link readGuardedFile} or from decoding its content: `environment` when any release would
 * fail (missing file, wrong mode, broken disk), `version` when this release rejects the content.
 */
export function guardedFileFault(error: unknown): Extract<FailureClass, "environment" | "version"> {
  if (!isFleetError(error)) return "version";
  // These errors are the fault of this version of the program, because the size limit and Deno's permissions are both
  // built into it.
  if (error.code === "E_FS_TOO_LARGE" || error.cause instanceof Deno.errors.NotCapable) return "version";
  const isSiteFault = error.code.startsWith("E_FS_") || error.code === "E_FILE_MODE" || error.code === "E_FILE_KIND";
  return isSiteFault ? "environment" : "version";
}

/**
 * Reads a small file, following links. Type, mode and content come from one open handle, so the file cannot be swapped
 * between the check and the read.
 *
 * @throws {FleetError} `E_FILE_MODE` for a forbidden permission bit, `E_FILE_KIND` unless it is a regular file,
 * `E_FS_TOO_LARGE`, `E_FS_*`
 */
export async function readGuardedFile(path: string, options: GuardedFileOptions): Promise<Uint8Array> {
  const { what, maxBytes, forbiddenMode } = options;
  const refusal = (code: string, problem: string) =>
    new FleetError(`Cannot read ${what} ${path}: ${problem}`, { code, failureClass: "policy" });
  try {
    // The calls are synchronous, because every heartbeat reads such a small file, and each asynchronous call wakes two
    // threads. The file's kind is checked before opening too, because opening a named pipe blocks until it has a
    // writer.
    if (!Deno.statSync(path).isFile) throw refusal("E_FILE_KIND", "it is not a regular file");
    using file = Deno.openSync(path, { read: true });
    const { isFile, mode, size } = file.statSync();
    if (!isFile) throw refusal("E_FILE_KIND", "it is not a regular file");
    if (mode !== null && (mode & forbiddenMode) !== 0) {
      throw refusal("E_FILE_MODE", `its mode is ${octal(mode)}, must be ${octal(mode & ~forbiddenMode)} or stricter`);
    }
    const bytes = await readToEnd({ read: async (buffer) => file.readSync(buffer) }, maxBytes, size);
    if (bytes === null) throw refusal("E_FS_TOO_LARGE", `it has more than ${maxBytes} bytes`);
    return bytes;
  } catch (error) {
    throw fileSystemError(error, `read ${what} ${path}`);
  }
}

/** Reads a file that only its owner and group may access. @throws as {@link readGuardedFile}, or if it is not text */
export async function readSecretFile(path: string): Promise<string> {
  const options = { what: "the secret", maxBytes: SECRET_FILE_MAX_BYTES, forbiddenMode: MODE_WORLD_ANY };
  return decodeWrittenSecret(await readGuardedFile(path, options));
}

/**
 * Checks at startup that every secret file is private, readable and not empty, rather than failing a login later.
 *
 * @param files A file's `check` throws if its content is invalid
 * @throws {ConfigError} naming each field; `environment` unless this program rejects a file's content
 */
export async function requireSecrets(
  configPath: string,
  files: readonly { readonly field: string; readonly path: string; readonly check?: (secret: string) => void }[],
): Promise<void> {
  const problems: string[] = [];
  let failureClass: "environment" | "version" = "environment";
  for (const { check, field, path } of files) {
    try {
      const secret = await readSecretFile(path);
      // An empty file means that the site has not provisioned the secret yet.
      if (secret.trim() === "") problems.push(`${field}: ${path} is empty`);
      else check?.(secret);
    } catch (error) {
      problems.push(`${field}: ${errorText(error)}`);
      if (guardedFileFault(error) === "version") failureClass = "version";
    }
  }
  if (problems.length > 0) throw new ConfigError(configPath, problems, failureClass);
}
