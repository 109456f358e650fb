/**
 * Recognizes passwords and keys by a variable's name, by the text around them, and by a file's name.
 *
 * @module
 */
import { textOf, type Value } from "./values.ts";

/** Matches a name that ends with a word for a password. The name is in lower case, with `_` between its words. */
const LAST_WORD_REGEXP = new RegExp(
  "(?:pass(?:word|wd|phrase|code)|secret|token|credentials|(?<!by|com)pass|(?:^|_)(?:pw|psk|salt)|_pwd|" +
    "(?:db|admin|root|user|rcon)pwd?|basic_?auth|neo4j_auth|erlang_cookie|app_keys|key_data|" +
    String.raw`(?:_|api|app|access|auth|master|private|secret|preshared|encryption|signing)key)(?:_?\d+)?$`,
);
/** Matches a name such as `password_admin` or `secret_key_base`, unless it also matches {@link SETTING_REGEXP}. */
const EARLIER_WORD_REGEXP =
  /(?:^|_)(?:passwords?|passwd|pass_(?:root|admin|user)|secret|token|api_?keys?|private_key)(?:_|$)/;
/** Matches a name that says something about a password, such as `password_file` or `token_ttl`. */
const SETTING_REGEXP = new RegExp(
  "_(?:file|path|dir|folder|url|uri|endpoint|host|port|name|username|id|arn|type|mode|method|header|prefix|provider|" +
    "source|backend|manager|driver|hasher|policy|encryption|scheme|format|command|cmd|issuer|audience|required?|" +
    "(?:en|dis)abled?|reset|login|min|max|length|size|limit|complexity|strength|rounds|ttl|timeout|duration|" +
    String.raw`interval|seconds|minutes|hours|days|(?:stor|alg|auth|expir|life|valid)\w*)(?:_|$)`,
);
const NO_PASSWORD_REGEXP =
  /(?:pub(?:lic|lishable)?|site|sort|primary|partition|routing|cache)_key$|(?:proxy|cgi)_pass$|max_token$/;
const SWITCH_REGEXP = /^(?:true|false|yes|no|on|off|none|null|0|1|)$/i;
/** Matches a version, as `package.json` gives one for `registry-auth-token`, or an IP address. */
const VERSION_REGEXP = /^[~^]?\d+(?:\.\d+){2,3}$/;
/** Matches a path. A first slash is not enough, because a key in base64 can begin with one. */
const PATH_REGEXP =
  /^(?:(?:\.\.?|~|\/(?:run|etc|var|opt|srv|mnt|usr|home|app|data|config|certs?|ssl|tls|keys|secrets?))\/[\w./-]*|\/[\w./-]+\.[a-z]{2,4}|[\w./-]+\.(?:pem|key|json))$/;
/** Matches what a shell or a template replaces later, such as `$PASSWORD`, `{{ password }}` or `!secret`. */
const PLACEHOLDER_REGEXP =
  /^(?:[$%][({]|\$[A-Za-z_]\w*(?![\w!#%*+=?@^~])|%(?:[A-Za-z_][\w.():]*%|[sv]\b)(?!\w)|[{<`]|!(?:secret|env)|os\.environ)/;

/** Matches a value, with or without quotes. Only its start is matched, or a long line would take quadratic time. */
const WORD = String.raw`(?:"(?<password>[^"\n]{1,128})|'(?<single>[^'\n]{1,128})|(?<bare>[^\s"'=>][^\s"']{0,127}))`;
const NAME = String.raw`(?<name>[A-Za-z][\w.-]{0,63})`;
/** Each pattern matches a password with its surroundings. If it also matches a `name`, that must be a password's. */
const PATTERNS = [
  String.raw`PRIVATE KEY(?: BLOCK)?-----(?<password>(?:\\[rn]|[^])[^-]*)`,
  String.raw`(?:OpenVPN Static key V1-----|PuTTY-User-Key-File-|AGE-SECRET-KEY-|NKEY SEED-----)(?<password>[^-]+)`,
  String.raw`://[^\s/:@]{0,256}:(?!\d+[/,;?])(?<password>[^\s@"]{1,256})@`,
  // A token in place of a URL's user, and the webhooks whose address is their password.
  String.raw`https://(?<password>[\w-]{20,256})@`,
  String.raw`(?:hooks\.slack\.com/services|discord(?:app)?\.com/api/webhooks)/(?<password>[\w/-]{20,256})`,
  String.raw`\w:(?<password>[^\s:@]{1,256})@tcp\(`,
  // The lookahead lets a match begin inside the previous value, as in `Server=db;Password=x`.
  String.raw`(?<![A-Za-z\d][\w.-]{0,2})${NAME}(?=["']?\]?[ \t]*(?:=>?|:(?=[ \t"']))[ \t]*${WORD})`,
  String.raw`(?:^|\s)--?${NAME}[ \t]+(?!-)(?=${WORD})`,
  String.raw`\bdefine\( ?["']${NAME}["'], ?${WORD}`,
  // Zigbee2MQTT writes its key as a list of bytes.
  String.raw`\bnetwork_key:(?<password>(?:\s+- \d+){16})`,
  String.raw`<${NAME}>(?<password>[^\s<]+)</`,
  String.raw`(?:\b(?:requirepass|masterauth|Bearer|Authorization: Basic|IDENTIFIED BY)[ \t]+|"auth": ?)${WORD}`,
  String.raw`(?:^[ \t]*password[ \t]+(?=\S+$)|\blogin \S+ password |\bPASSWORD (?='))${WORD}`,
  String.raw`\b(?:(?:mysql|mariadb)[\w-]* [^\n]{0,200}?(?<= )-p|(?:redis|valkey)-cli [^\n]{0,200}?(?<= )-a +)${WORD}`,
  String.raw`\b(?:(?:mosquitto_[ps]ub|sqlcmd) [^\n]{0,200}?(?<= )-P|mongo(?:sh)? [^\n]{0,200}?(?<= )-p) +${WORD}`,
  String.raw`\bcurl [^\n]{0,200}?(?<= )(?:-u|--user) +["']?[^\s:]{0,256}:(?<password>[^\s"']+)`,
  // A password's hash, as in the files of htpasswd and Mosquitto.
  String.raw`:(?<password>\$(?:apr1|2[aby]|[567]|argon2\w+)\$\S+)`,
].map((source) => new RegExp(source, "dgm"));

/** Matches the name of a file that holds nothing but a key, which may be binary. */
const KEY_FILE_REGEXP = /\.(?:p12|pfx|jks|keystore|keytab|kdbx)$|^\.pgpass$/i;
/** Matches the name of a program's source. There, a value without quotes is an expression. */
const SOURCE_FILE_REGEXP = /\.(?:[cm]?[jt]sx?|map|py|rb|php|lua|go|rs|cs|java|html?|css)$/i;

interface Match {
  readonly start: number;
  readonly end: number;
  readonly isQuoted: boolean;
}

export function isPasswordName(name: string): boolean {
  const words = name.replace(/(?<=[a-z])(?=[A-Z])/g, "_").toLowerCase().replace(/[.-]/g, "_");
  if (NO_PASSWORD_REGEXP.test(words)) return false;
  if (LAST_WORD_REGEXP.test(words)) return true;
  const at = words.search(EARLIER_WORD_REGEXP);
  return at >= 0 && !SETTING_REGEXP.test(words.slice(at));
}

function canBePassword(text: string): boolean {
  return ![SWITCH_REGEXP, VERSION_REGEXP, PATH_REGEXP].some((pattern) => pattern.test(text));
}

/** Finds the passwords in a text by what surrounds them. Lines that are comments are skipped. */
function* matchesIn(text: string): Generator<Match> {
  const uncommented = text.replace(/^[ \t]*[#;].*/gm, (comment) => " ".repeat(comment.length));
  for (const pattern of PATTERNS) {
    for (const { groups, indices } of uncommented.matchAll(pattern)) {
      if (groups?.name !== undefined && !isPasswordName(groups.name)) continue;
      const { bare, password, single } = indices?.groups ?? {};
      const [start, end] = password ?? single ?? bare ?? [0, 0];
      // In `Password=x;Server=db` and `?token=x&page=2`, the next setting is no part of the password.
      const length = bare === undefined ? -1 : text.slice(start, end).search(/(?<=.)[;&,](?:$|[\w ]+=)/);
      const match = { start, end: length < 0 ? end : start + length, isQuoted: bare === undefined };
      if (canBePassword(text.slice(start, match.end))) yield match;
    }
  }
}

/**
 * Finds the passwords in a value, and records each with its origin.
 *
 * @param name The name that the value has. If it is a password's name, the whole value is a password
 */
export function markPasswords(value: Value, name = ""): void {
  const text = textOf(value);
  if (isPasswordName(name) && canBePassword(text)) return markAsPassword(value);
  const waiting = [...matchesIn(text)].sort((one, other) => other.start - one.start);
  let offset = 0;
  let overlapping: Match[] = [];
  for (const { origin, text } of value) {
    const next = waiting.findLastIndex(({ start }) => start >= offset + text.length) + 1;
    overlapping = [...overlapping.filter(({ end }) => end > offset), ...waiting.splice(next)];
    for (const { end, start } of overlapping) {
      const part = text.slice(Math.max(0, start - offset), end - offset);
      // A variable's value is a password even if it begins like a placeholder.
      if (offset >= start || !PLACEHOLDER_REGEXP.test(part)) origin?.passwords.add(part);
    }
    offset += text.length;
  }
}

/** Records that a whole value is a password. */
export function markAsPassword(value: Value): void {
  for (const { origin, text } of value) origin?.passwords.add(text);
}

/** Returns the passwords and keys in the text of the file with this name. */
export function passwordsInFile(name: string, text: string): string[] {
  const line = text.trim();
  const isOneWord = /^\S+$/.test(line) && canBePassword(line) && isPasswordName(name.replace(/\.txt$/, ""));
  const isBinaryKey = name.endsWith(".key") && text.includes("\ufffd");
  if (line !== "" && (KEY_FILE_REGEXP.test(name) || isOneWord || isBinaryKey)) return [line];
  return Array.from(matchesIn(text))
    .filter(({ isQuoted }) => isQuoted || !SOURCE_FILE_REGEXP.test(name))
    .map(({ end, start }) => text.slice(start, end))
    .filter((password) => !PLACEHOLDER_REGEXP.test(password) || /^\$(?:apr1|argon2)/.test(password));
}
