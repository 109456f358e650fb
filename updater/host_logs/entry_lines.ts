/**
 * Turns a message of the journal into lines for a person, without the login of a proxy.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { unescape } from "node:querystring";
import type { Environment } from "../../lib/http/proxy.ts";
import { humanLine } from "../../lib/log_format.ts";
import { REDACTED, withoutUrlSecrets } from "../../lib/printable.ts";

const PROXY_VARIABLES = ["https_proxy", "HTTPS_PROXY", "http_proxy", "all_proxy", "ALL_PROXY"];
/** A shorter password is hidden only in URLs and headers, in characters: it would turn up everywhere. */
const PASSWORD_MIN_CHARS = 4;
/** apt prints the headers of its requests when its debug options are on. */
const AUTHORIZATION_REGEXP = /(authorization: *)\w+ +[^\s"]+/gi;

/** The proxy's password as a URL spells it, as it is typed, and as a header carries it. Longest first. */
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

/** A progress display redraws its line after each carriage return, and a terminal ends up showing the last version. */
function lastDrawn(line: string): string {
  return line.split("\r").findLast((version) => version !== "") ?? "";
}

/** The agent and the updater write JSON to the journal. Any other message stays as it is. */
function formatMessage(message: string): string {
  if (!message.startsWith('{"time":')) return message;
  try {
    const { time, level, message: text, program: _, ...fields } = JSON.parse(message);
    // The journal has its own time for each line.
    return humanLine(time, level, text, fields, false).replace(/^\S* /, "");
  } catch {
    return message;
  }
}
