/**
 * Hides the values of Podman's secrets in the lines of a log.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes, map } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { HostLogName, LogLine } from "../../contracts/containers/logs.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { REDACTED } from "../../lib/printable.ts";
import { engineError } from "../podman/engine_error.ts";
import { anyString } from "../podman/api/podman_answers.ts";
import { PODMAN_ANSWER_MAX_BYTES } from "../podman/api/podman_http.ts";

/** Minimum length of a secret's line for it to be hidden, in characters. A line such as `}` would match everywhere. */
const SECRET_LINE_MIN_CHARS = 4;
/** Matches a value in a damaged secrets file. The last value may be cut off. */
const STORED_VALUE_REGEXP = /:\s*"([\w+/]+)/g;
/**
 * Matches the journal lines that never contain secrets: those from the agent's logger, those from systemd about the
 * agent, and the boot marker.
 */
const SAFE_AGENT_LINE_REGEXP = /^((DEBUG|INFO |WARN |ERROR) |fleet-agent\.service: |-- the device booted --$)/;

type Files = Pick<FileSystem, "readFile">;

interface Secrets {
  /** Every line of every secret's value, longest first. */
  readonly lines: readonly string[];
  /** Why the secrets file could not be read in full. If this is set, some secrets might be missing from `lines`. */
  readonly problem?: string;
}

/**
 * Hides the values of secrets in a container's log lines.
 *
 * @param storage Podman's storage folder
 * @throws {FleetError} if the secrets cannot be read
 */
export async function withoutSecrets<Line extends { readonly text: string }>(
  lines: readonly Line[],
  storage: string,
  fileSystem: Files,
): Promise<Line[]> {
  if (lines.length === 0) return [];
  const secrets = await readSecrets(storage, fileSystem);
  if (secrets.problem !== undefined) {
    throw engineError("E_ENGINE_ANSWER", `Cannot hide the values of secrets: ${secrets.problem}`);
  }
  return lines.map((line) => ({ ...line, text: redactSecrets(line.text, secrets) }));
}

/**
 * Redacts secrets from the log of the agent, the updater, apt or the kernel.
 *
 * These logs matter most when the disk is failing, so they are returned even if the secrets file is unreadable. In that
 * case the agent's raw output, such as a crash dump, is withheld because it could contain a secret. The other three
 * programs never see secrets.
 */
export async function hostLinesWithoutSecrets<Line extends LogLine>(
  log: HostLogName,
  lines: readonly Line[],
  storage: string,
  fileSystem: Files,
): Promise<Line[]> {
  if (lines.length === 0) return [];
  const secrets = await readSecrets(storage, fileSystem);
  const mayContainSecret = (text: string) =>
    secrets.problem !== undefined && log === "agent" && !SAFE_AGENT_LINE_REGEXP.test(text);
  const withheld = `${REDACTED} (this line cannot be checked for secrets: ${secrets.problem})`;
  return lines.map((line) => ({
    ...line,
    text: mayContainSecret(line.text) ? withheld : redactSecrets(line.text, secrets),
  }));
}

function redactSecrets(text: string, { lines }: Secrets): string {
  return lines.reduce((shown, secret) => shown.replaceAll(secret, REDACTED), text);
}

/** Reads the values of all secrets from Podman's file, because the API of Podman 4.3 does not reveal them. */
async function readSecrets(storage: string, fileSystem: Files): Promise<Secrets> {
  const path = `${storage}/secrets/filedriver/secretsdata.json`;
  let bytes: Uint8Array | null;
  try {
    bytes = await fileSystem.readFile(path, PODMAN_ANSWER_MAX_BYTES);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return { lines: [], problem: errorText(error) };
  }
  if (bytes === null) return { lines: [] };
  try {
    const values = decodeBytes(map(anyString, anyString, Number.MAX_SAFE_INTEGER), bytes, PODMAN_ANSWER_MAX_BYTES);
    return { lines: linesOf(Object.values(values)) };
  } catch {
    const remains = Buffer.from(bytes).toString("latin1").matchAll(STORED_VALUE_REGEXP);
    // The parser's error is not passed on, because it could quote a secret.
    return { lines: linesOf(Array.from(remains, ([, value = ""]) => value)), problem: `${path} is damaged` };
  }
}

function linesOf(base64Values: readonly string[]): string[] {
  return base64Values
    .flatMap((value) => Buffer.from(value, "base64").toString().split("\n"))
    .map((line) => line.trim())
    .filter((line) => line.length >= SECRET_LINE_MIN_CHARS)
    .sort((one, other) => other.length - one.length);
}
