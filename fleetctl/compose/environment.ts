/**
 * Converts a service's variables and secrets, and points out passwords that would end up in the manifest.
 *
 * @module
 */
import { relative, resolve } from "node:path";
import { shell } from "../../lib/shell_command.ts";
import { readEnvFile } from "./env_files.ts";
import type { Field } from "./field.ts";
import { accessOf, statIfPresent } from "./local_files.ts";
import { type SecretFile, secretsAt, secretSource, secretTarget } from "./secret_files.ts";
import { parseBoolean } from "./units.ts";

const SECRET_NAME_REGEXP = /(?:pass(?:word|wd|phrase)|secret|token|(?:^|[_.-])(?:pass|pwd|psk)|(?:api|[_.-])key)$/i;
/** Matches text that looks secret: a private key, a password in a URL, `password = …` or `--token=…`. */
const SECRET_TEXT_REGEXP =
  /PRIVATE KEY-----|:\/\/[^\s/:@]*:[^\s/@]+@|^[^#\n]{0,80}(?:password|secret|token)"? ?[=:] ?["']?[^\s"'$]/im;

export function containsPassword(text: string): boolean {
  return SECRET_TEXT_REGEXP.test(text);
}

export interface SecretOptions {
  readonly group: readonly string[];
  /** Maps an environment variable (`VARIABLE` or `SERVICE.VARIABLE`) to the secret that should supply its value. */
  readonly secret?: ReadonlyMap<string, string>;
}

function setCommand(name: string, groups: readonly string[]): string {
  return shell`fleetctl secret set ${name} --group ${groups.length === 1 ? groups.join() : "GROUP"}`;
}

export async function environmentOf(
  service: Field,
  root: Field,
  { group, secret: delivered }: SecretOptions,
  secretFiles: readonly SecretFile[],
) {
  const variables = new Map<string, { field: Field; value: () => string | undefined }>();
  const fromFiles = new Map<string, string>();
  const listed = new Map(service.get("environment").pairs().map((field) => [field.key, field]));
  // Resolves `${NAME}` inside an `env_file`. It uses the top-level project's variables even for an included project,
  // because Compose reads these files after merging all projects.
  const known = (name: string) => root.file.variables.get(name) ?? listed.get(name)?.text() ?? fromFiles.get(name);
  for (const field of service.get("env_file").distinctItems((item) => `${item.file.folder}/${envFileName(item)}`)) {
    const [secret] = await secretsAt(resolve(field.file.folder, envFileName(field)), secretFiles);
    for (const [name, value] of await envFileOf(field, known)) {
      fromFiles.set(name, value);
      variables.set(name, { field, value: () => secret === undefined ? value : refuseVariable(field, name, secret) });
    }
  }
  for (const field of listed.values()) {
    variables.set(field.key, { field, value: () => field.isSet ? field.text() : readProjectVariable(field) });
  }

  const env = new Map<string, string>();
  const secrets: { name: string; env?: string }[] = service.get("secrets").distinctItems(secretTarget).map((item) =>
    convertSecretMount(item, root.get("secrets"), group)
  );
  for (const [name, { field, value }] of variables) {
    const secret = delivered?.get(`${service.key}.${name}`) ?? delivered?.get(name);
    if (secret !== undefined) {
      secrets.push({ name: secret, env: name });
      field.note("secret", setCommand(secret, group));
      continue;
    }
    const text = value();
    if (text === undefined) continue;
    env.set(name, text);
    if (SECRET_NAME_REGEXP.test(name) && !/^(?:true|false|)$/i.test(text) || containsPassword(text)) {
      const suggested = name.toLowerCase().replaceAll(/[_.]+/g, "-");
      const command = setCommand(suggested, group);
      field.note("passwordVariable", `run '${command}' and pass --secret ${name}=${suggested}`);
    }
  }
  return { env: Object.fromEntries(env), secrets };
}

/** Refuses a variable whose `env_file` is also the file of a secret. */
function refuseVariable(envFile: Field, name: string, { key, shown }: SecretFile): undefined {
  return envFile.error(
    `${shown} holds the secret ${key}, and manifests are not secret; pass --secret ${name}=SECRET, or set ${name} ` +
      "under environment",
  );
}

/** Looks up a variable that a service lists without a value, as in `environment: [DEBUG]`. */
function readProjectVariable(field: Field): string | undefined {
  const { budget, variables } = field.file;
  return budget.spendOnText(variables.get(field.key)) ??
    field.note("valuelessVariable", `pass --env ${field.key}=VALUE`);
}

function envFileName(item: Field): string {
  return (item.isMapping ? item.get("path") : item).text() ?? "";
}

async function envFileOf(item: Field, get: (name: string) => string | undefined): Promise<Map<string, string>> {
  const isRequired = !item.isMapping || (item.get("required").read(parseBoolean) ?? true);
  const isRaw = item.isMapping && item.get("format").text() === "raw";
  const path = relative(".", resolve(item.file.folder, envFileName(item)));
  if ((await statIfPresent(path))?.isFile) {
    return await readEnvFile(path, { ...item.variables, get }, isRaw ? parseRaw : undefined);
  }
  if (isRequired) item.error(`there is no file ${path}`);
  return new Map();
}

/** Parses an env file in the format of `docker run --env-file`, which gives quotes and variables no special meaning. */
function parseRaw(text: string): Map<string, string> {
  return new Map([...text.matchAll(/^[ \t]*([^\s#=]+)=(.*)/gm)].map(([, name = "", value = ""]) => [name, value]));
}

function convertSecretMount(item: Field, declared: Field, groups: readonly string[]) {
  const source = secretSource(item);
  // Do not read the secret's value from its declared `file` or `environment`, because the value must stay out of the
  // manifest. `markHandled` keeps those unread keys from being reported as unsupported.
  const declaration = declared.get(source).markHandled();
  if (!declaration.isSet) item.error(`names ${JSON.stringify(source)}, which is not under the top-level secrets`);
  const name = declaration.get("name").text() ?? source;
  item.note("secret", setCommand(name, groups));
  const target = secretTarget(item);
  return { name, target: target === `/run/secrets/${name}` ? undefined : target, ...accessOf(item) };
}
