/**
 * Reads a service's variables and secrets.
 *
 * @module
 */
import { relative, resolve } from "node:path";
import { shell } from "../../lib/shell_command.ts";
import { parseRawEnvFile, readEnvFile } from "./env_files.ts";
import { Field } from "./field.ts";
import { accessOf, statIfPresent } from "./local_files.ts";
import { markAsPassword, markPasswords } from "./password_patterns.ts";
import { type SecretFile, secretsAt, secretSource, secretTarget } from "./secret_files.ts";
import { parseBoolean } from "./units.ts";
import { textOf, type Value } from "./values.ts";
import { howToSet, referencedNames, useVariable } from "./variables.ts";

export interface SecretOptions {
  readonly group: readonly string[];
  /** Maps an environment variable (`VARIABLE` or `SERVICE.VARIABLE`) to the secret that should supply its value. */
  readonly secret?: ReadonlyMap<string, string>;
}

/** A variable that a service's container gets. */
export interface ServiceVariable {
  readonly service: string;
  readonly name: string;
  /** The item of `environment` or `env_file` that sets the variable. */
  readonly field: Field;
  readonly value: Value;
  /** The secret that supplies the variable. If it is set, `value` stays out of the manifest. */
  readonly secret?: string;
}

export function setCommand(name: string, groups: readonly string[]): string {
  return shell`fleetctl secret set ${name} --group ${groups.length === 1 ? groups.join() : "GROUP"}`;
}

/** Reads a service's `env_file` and `environment`. */
export async function variablesOf(
  service: Field,
  root: Field,
  { group, secret: delivered }: SecretOptions,
  secretFiles: readonly SecretFile[],
): Promise<ServiceVariable[]> {
  const sources = new Map<string, { field: Field; read: (field: Field) => Value | undefined }>();
  const fromFiles = new Map<string, Value>();
  const listed = new Map(service.get("environment").pairs().map((field) => [field.key, field]));
  // Resolves `${NAME}` inside an `env_file`. It uses the top-level project's variables even for an included project,
  // because Compose reads these files after merging all projects.
  const known = (name: string) => {
    const value = root.file.variables.get(name) ?? listed.get(name)?.trace() ?? fromFiles.get(name);
    markPasswords(value ?? [], name);
    return value;
  };
  for (const field of service.get("env_file").distinctItems((item) => `${item.file.folder}/${envFileName(item)}`)) {
    const [secret] = await secretsAt(resolve(field.file.folder, envFileName(field)), secretFiles);
    for (const [name, value] of await envFileOf(field, known)) {
      fromFiles.set(name, value);
      sources.set(name, { field, read: (item) => secret === undefined ? value : refuseVariable(item, name, secret) });
    }
  }
  for (const field of listed.values()) {
    sources.set(field.key, { field, read: (item) => item.isSet ? item.trace() : readProjectVariable(item) });
  }
  return [...sources].flatMap(([name, { field, read }]) => {
    const secret = delivered?.get(`${service.key}.${name}`) ?? delivered?.get(name);
    // The manifest does not need a value that a secret replaces, so its problems are not reported. It is read only to
    // find the other places that use its password.
    const value = read(secret === undefined ? field : new Field(field.path, field.layers, []));
    markPasswords(value ?? [], name);
    const variable = { service: service.key, name, field, value: value ?? [] };
    if (secret === undefined) return value === undefined ? [] : [variable];
    if (value?.length === 1) markAsPassword(value);
    field.note("secret", setCommand(secret, group));
    return [{ ...variable, secret }];
  });
}

/** Refuses a `--secret` that matches no variable, because the password that it should hide would stay in the manifest. */
export function checkSecretKey(
  key: string,
  services: readonly Field[],
  variables: readonly ServiceVariable[],
  root: Field,
): void {
  const matches = (service: string, name: string) => key === name || key === `${service}.${name}`;
  if (variables.some(({ name, service }) => matches(service, name))) return;
  const filled = variables.filter(({ service, value }) =>
    value.some(({ origin }) => origin !== undefined && !origin.isComposeFile && matches(service, origin.name))
  );
  // Without `.env`, no value shows where it would come from.
  const referring = services.flatMap((service) =>
    service.get("environment").pairs()
      .filter(({ written }) => referencedNames(String(written)).some((name) => matches(service.key, name)))
      .map((field) => ({ service: service.key, name: field.key }))
  );
  const users = new Set([...referring, ...filled].map(({ name, service }) => `${service}.${name}`));
  const cure = users.size === 0
    ? "correct it, or list the variable under environment"
    : `pass --secret for each variable that uses it instead: ${[...users].join(", ")}`;
  root.error(`--secret ${key} matches no variable of a container; ${cure}`);
}

/** Makes a container's `env` and `secrets` from its service's `secrets`, and from its variables among `variables`. */
export function environmentOf(
  service: Field,
  root: Field,
  variables: readonly ServiceVariable[],
  options: SecretOptions,
) {
  const own = variables.filter((variable) => variable.service === service.key);
  const mounted = service.get("secrets").distinctItems(secretTarget);
  return {
    env: Object.fromEntries(
      own.flatMap(({ name, secret, value }) => secret === undefined ? [[name, textOf(value)]] : []),
    ),
    secrets: [
      ...mounted.map((item) => convertSecretMount(item, root.get("secrets"), options.group)),
      ...own.flatMap(({ name, secret }) => secret === undefined ? [] : { name: secret, env: name }),
    ],
  };
}

/** Refuses a variable whose `env_file` is also the file of a secret. */
function refuseVariable(envFile: Field, name: string, { key, shown }: SecretFile): undefined {
  return envFile.error(
    `${shown} holds the secret ${key}, and manifests are not secret; pass --secret ${name}=SECRET, or set ${name} ` +
      "under environment",
  );
}

/** Looks up a variable that a service lists without a value, as in `environment: [DEBUG]`. */
function readProjectVariable(field: Field): Value | undefined {
  return useVariable(field.key, field.variables) ?? field.note("valuelessVariable", howToSet(field.key));
}

function envFileName(item: Field): string {
  return (item.isMapping ? item.get("path") : item).text() ?? "";
}

async function envFileOf(item: Field, get: (name: string) => Value | undefined): Promise<Map<string, Value>> {
  const isRequired = !item.isMapping || (item.get("required").read(parseBoolean) ?? true);
  const isRaw = item.isMapping && item.get("format").text() === "raw";
  const path = relative(".", resolve(item.file.folder, envFileName(item)));
  if ((await statIfPresent(path))?.isFile) {
    return await readEnvFile(path, { ...item.variables, get }, isRaw ? parseRawEnvFile : undefined);
  }
  if (isRequired) item.error(`there is no file ${path}`);
  return new Map();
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
