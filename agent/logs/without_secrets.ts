/**
 * Hides the values of Podman's secrets in the lines of a log.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes, map } from "../../contracts/codec.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { REDACTED } from "../../lib/printable.ts";
import { engineError } from "../podman/engine_error.ts";
import { anyString } from "../podman/podman_answers.ts";
import { PODMAN_ANSWER_MAX_BYTES } from "../podman/podman_http.ts";

/** Shorter lines of a secret are not hidden, in characters: a `}` would turn up everywhere. */
const SECRET_LINE_MIN_CHARS = 4;

/**
 * @param storage Podman's storage folder
 * @throws {FleetError} if the secrets cannot be read
 */
export async function withoutSecrets<Line extends { readonly text: string }>(
  lines: readonly Line[],
  storage: string,
  fileSystem: Pick<FileSystem, "readFile">,
): Promise<Line[]> {
  const secrets = lines.length === 0 ? [] : await secretLines(storage, fileSystem);
  const hidden = (text: string) => secrets.reduce((shown, secret) => shown.replaceAll(secret, REDACTED), text);
  return lines.map((line) => ({ ...line, text: hidden(line.text) }));
}

/** The lines of all of Podman's secrets, longest first. They come from its file: the API of 4.3 reveals no value. */
async function secretLines(storage: string, fileSystem: Pick<FileSystem, "readFile">): Promise<string[]> {
  const path = `${storage}/secrets/filedriver/secretsdata.json`;
  const bytes = await fileSystem.readFile(path, PODMAN_ANSWER_MAX_BYTES);
  if (bytes === null) return [];
  let values: Record<string, string>;
  try {
    values = decodeBytes(map(anyString, anyString, Number.MAX_SAFE_INTEGER), bytes, PODMAN_ANSWER_MAX_BYTES);
  } catch {
    // The parser's message could quote a value.
    throw engineError("E_ENGINE_ANSWER", `Cannot hide the values of secrets: ${path} is damaged`);
  }
  return Object.values(values)
    .flatMap((value) => Buffer.from(value, "base64").toString().split("\n"))
    .map((line) => line.trim())
    .filter((line) => line.length >= SECRET_LINE_MIN_CHARS)
    .sort((one, other) => other.length - one.length);
}
