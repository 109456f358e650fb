/**
 * Decides which of the services' variables get their values from secrets, and names those secrets.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { SECRET_NAME_MAX_CHARS } from "../../contracts/core/limits.ts";
import { shell } from "../../lib/shell_command.ts";
import { type ServiceVariable, setCommand } from "./environment.ts";
import type { PrivatePassword, PrivatePasswords } from "./private_passwords.ts";
import { textOf } from "./values.ts";

/** Hexadecimal digits that keep a shortened or ambiguous name of a secret apart from the others. */
const SUFFIX_CHARS = 8;

interface Options {
  /** The deployment's name. */
  readonly name: string;
  readonly group: readonly string[];
}

/** A variable whose value has a private password. */
interface PasswordVariable extends ServiceVariable {
  readonly passwords: readonly PrivatePassword[];
}

/**
 * Turns each variable with a password from an untracked file into a reference to a secret, and refuses the variables
 * with other private passwords. Returns the variables, each with its `secret` if it has one.
 */
export async function withSecrets(
  variables: readonly ServiceVariable[],
  privatePasswords: PrivatePasswords,
  options: Options,
): Promise<ServiceVariable[]> {
  const found = new Map<ServiceVariable, PasswordVariable>();
  for (const variable of variables.filter(({ secret }) => secret === undefined)) {
    const passwords = await privatePasswords.unwaivedIn(variable.value, variable.field, variable.name);
    if (passwords.length > 0) found.set(variable, { ...variable, passwords });
    else if (variable.value.some(({ origin }) => origin?.passwords.size)) notePublicPassword(variable, options);
  }
  const names = secretNames([...found.values()], options.name);
  return variables.map((variable) => {
    const withPassword = found.get(variable);
    const secret = withPassword && names.get(withPassword);
    if (withPassword === undefined || secret === undefined) return variable;
    report(withPassword, secret, options);
    return { ...variable, secret };
  });
}

function notePublicPassword({ field, name }: ServiceVariable, { group }: Options): void {
  const suggested = slug([name]);
  field.note("passwordVariable", `run '${setCommand(suggested, group)}' and pass --secret ${name}=${suggested}`);
}

function report({ field, name, passwords, service, value }: PasswordVariable, secret: string, { group }: Options) {
  const refused = passwords.filter(({ isUntracked }) => !isUntracked);
  for (const { description, origin } of refused) {
    const flag = shell`--secret ${`${service}.${name}=${secret}`}`;
    const cure = `manifests are not secret, so run '${setCommand(secret, group)}' and pass ${flag}`;
    field.passwordLoss([origin.name, name], `${name} has ${description}; ${cure}`);
  }
  if (refused.length > 0) return;
  const sources = passwords.map(({ origin }) => `${origin.isComposeFile ? name : origin.name} in ${origin.file}`);
  const what = value.length === 1 ? sources.join() : `all of ${name}, with ${sources.join(" and ")} filled in`;
  field.note("privatePassword", `${setCommand(secret, group)}  # ${what}`);
}

/**
 * Names the secrets. Variables that pass on one variable of one file share a secret with that variable's name. Any
 * other value, such as a URL with a password, is a secret of its own. No name reveals anything about a value.
 */
function secretNames(variables: readonly PasswordVariable[], deployment: string): Map<PasswordVariable, string> {
  const ownName = ({ name, service }: PasswordVariable) => slug([deployment, service, name]);
  const sharedName = (variable: PasswordVariable) => {
    const [piece, ...others] = variable.value;
    const origin = others.length === 0 ? piece?.origin : undefined;
    return origin === undefined || origin.isComposeFile ? ownName(variable) : slug([deployment, origin.name]);
  };
  const uniqueName = (variable: PasswordVariable) => {
    const suffix = createHash("sha256").update(`${deployment} ${variable.service} ${variable.name}`).digest("hex");
    return `${ownName(variable).slice(0, SECRET_NAME_MAX_CHARS - SUFFIX_CHARS - 1)}-${suffix.slice(0, SUFFIX_CHARS)}`;
  };
  const sourceOf = ({ passwords, value }: PasswordVariable) => `${passwords[0]?.origin.file}\n${textOf(value)}`;
  const names = new Map(variables.map((variable) => [variable, sharedName(variable)]));
  for (const rename of [ownName, uniqueName]) {
    for (const [name, namesakes] of Map.groupBy(variables, (variable) => names.get(variable) ?? "")) {
      if (name.length <= SECRET_NAME_MAX_CHARS && new Set(namesakes.map(sourceOf)).size === 1) continue;
      for (const variable of namesakes) names.set(variable, rename(variable));
    }
  }
  return names;
}

function slug(words: readonly string[]): string {
  return words.join("-").toLowerCase().replace(/[^a-z0-9]+/g, "-");
}
