/**
 * Reads the value of a secret from a file, standard input or a prompt. The value never appears in a message.
 *
 * @module
 */
import { Buffer, isUtf8 } from "node:buffer";
import { registryPassword, SECRET_VALUE_MAX_BYTES } from "../../contracts/containers/secrets.ts";
import type { SecretValue } from "../../contracts/history/stored_secret.ts";
import { inputError } from "../../lib/program.ts";
import { note } from "../render/terminal.ts";
import type { FleetctlWorld } from "../runner.ts";

export interface ValueOptions {
  readonly fromFile?: string;
  readonly exact?: boolean;
  /** The user name of a registry login. If it is set, the value is that user's password. */
  readonly username?: string;
}

/**
 * Reads and validates a secret's value or a registry password.
 *
 * @throws {FleetError} `E_USAGE` for a value that is empty, too large or in UTF-16
 */
export async function readValue(
  { exact, fromFile = "-", username }: ValueOptions,
  { readInput, terminal }: Pick<FleetctlWorld, "readInput" | "terminal">,
): Promise<SecretValue> {
  const typed = fromFile === "-"
    ? await terminal.askHidden?.(username === undefined ? "Value:" : "Password:")
    : undefined;
  const raw = Buffer.from(typed ?? await readInput(fromFile, SECRET_VALUE_MAX_BYTES));
  const refusal = (problem: string) =>
    inputError(`Cannot use the value${fromFile === "-" ? "" : ` in ${fromFile}`}: ${problem}`);
  if (raw.length > SECRET_VALUE_MAX_BYTES) throw refusal(`it has more than ${SECRET_VALUE_MAX_BYTES} bytes`);
  if (!exact && ["fffe", "feff"].includes(raw.toString("hex", 0, 2))) {
    throw refusal("it looks like UTF-16; save it as UTF-8, or pass --exact");
  }
  const text = exact ? undefined : cleanText(raw);
  const bytes = text === undefined ? raw : Buffer.from(text);
  if (bytes.length === 0) throw refusal("it is empty");
  if (text?.includes("\r\n")) await note(terminal, "warning: the value has Windows line endings, which are kept");
  if (username === undefined) return { base64: bytes.toString("base64") };
  if (!isUtf8(bytes)) throw refusal("a password must be UTF-8");
  return { username, password: registryPassword(bytes.toString(), "password") };
}

/**
 * Decodes a text, and removes what editors and `echo` add: a byte order mark, and the line break after a single line.
 * Undefined for binary data.
 */
function cleanText(bytes: Uint8Array): string | undefined {
  if (!isUtf8(bytes) || bytes.includes(0)) return undefined;
  const text = new TextDecoder().decode(bytes);
  return /^([^\r\n]*)[\r\n]*$/.exec(text)?.[1] ?? text;
}
