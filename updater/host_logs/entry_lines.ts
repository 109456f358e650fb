/**
 * Formats a message from the systemd journal as human-readable lines, and redacts proxy credentials.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { unescape } from "node:querystring";
import type { Environment } from "../../lib/http/proxy.ts";
import { humanLine } from "../../lib/log_format.ts";
import { REDACTED, withoutUrlSecrets } from "../../lib/printable.ts";

const PROXY_VARIABLES = ["https_proxy", "HTTPS_PROXY", "http_proxy", "all_proxy", "ALL_PROXY"];
/**
 * Minimum length of a password that is redacted wherever it occurs, in characters. A shorter one would match unrelated
 * text, so it is redacted only in URLs and headers.
 */
const PASSWORD_MIN_CHARS = 4;
/** apt prints the headers of its requests when its debug options are on. */
const AUTHORIZATION_REGEXP = /(authorization: *)\w+ +[^\s"]+/gi;

/** Each proxy password in three forms: percent-encoded, decoded, and as base64 Basic credentials. Longest first. */
export function proxyPasswords(environment: Environment): string[] {
  const spellings = PROXY_VARIABLES.flatMap((name) => {
    const [, user = "", password = ""] = /^(?:\w+:\/\/)?([^:]*):(?!\/\/)(.+)@/.exec(environment(name) ?? "") ?? [];
    if (password.length < PASSWORD_MIN_CHARS) return [];
    return [password, unescape(password), Buffer.from(unescape(`${user}:${password}`)).toString("base64")];
  });
  return [...new Set(spellings)].sort((one, other) => other.length - one.length);
}

export function entryLines(message: string, passwords: readonly string[]): string[] {
  const redactPasswords = (text: string) =>
    passwords.reduce((shown, password) => shown.replaceAll(password, REDACTED), text);
  const text = redactPasswords(formatMessage(message)).replace(AUTHORIZATION_REGEXP, `$1${REDACTED}`);
  return withoutUrlSecrets(text).trimEnd().split("\n").map(lastDrawn);
}

/** Returns what a terminal would end up showing for a line that a progress display redraws with carriage returns. */
function lastDrawn(line: string): string {
  return line.split("\r").findLast((version) => version !== "") ?? "";
}

/** Formats a JSON log message from the agent or the updater as readable text. Returns any other message unchanged. */
function formatMessage(message: string): string {
  if (!message.startsWith('{"time":')) return message;
  try {
    const { time, level, message: text, program: _, ...fields } = JSON.parse(message);
    // Strip the timestamp, because the systemd journal has its own for each line.
    return humanLine(time, level, text, fields, false).replace(/^\S* /, "");
  } catch {
    return message;
  }
}
