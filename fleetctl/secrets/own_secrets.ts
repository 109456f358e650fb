/**
 * Handles the secrets and registry logins that are set for a single device, when another machine replaces it.
 *
 * @module
 */
import { createHmac, randomBytes } from "node:crypto";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { SECRET_VERSION_CHARS } from "../../contracts/containers/secrets.ts";
import type { SecretRef, SecretValue, StoredSecret } from "../../contracts/history/stored_secret.ts";
import { type KnownSecret, secretText } from "../../fleet/secrets/catalog.ts";
import { withValue } from "../../fleet/secrets/secret_store.ts";
import { shell } from "../../lib/shell_command.ts";
import { recordAction } from "../record_action.ts";
import { note } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";

export function stampOf({ author, fleet }: CommandContext) {
  return defined({ setAt: new Date(fleet.nowMs()).toISOString(), author });
}

/** Records a change of a secret in the history, with only the secret's name and its group or device. */
export function recordSecret({ device, group, name, type }: SecretRef, action: string, context: CommandContext) {
  const detail = device === undefined ? `group ${group}` : `device ${device}`;
  return recordAction(context, { kind: type === "login" ? "registry-login" : "secret", name, device, action, detail });
}

/**
 * Returns the secret with a new value, or the same object if the value is unchanged.
 *
 * Each value is identified by its `version`, a keyed hash, so within one secret equal values get equal versions.
 * Re-entering a value after restoring a backup therefore restarts no container that already uses it.
 */
export async function withNewValue(secret: StoredSecret, value: SecretValue, context: CommandContext) {
  const { versionKey = randomBytes(32).toString("hex") } = secret;
  const hash = createHmac("sha256", versionKey).update(canonicalJson(value)).digest("hex");
  const fresh = { version: hash.slice(0, SECRET_VERSION_CHARS), value, ...stampOf(context) };
  const next = withValue(secret, fresh, await context.fleet.secrets.goodVersions());
  return next === secret ? secret : { ...next, versionKey };
}

/**
 * Lists the secrets set for this device alone. Warns and returns none if the server or login does not allow secrets.
 */
export async function ownSecrets(device: string, { fleet, terminal }: CommandContext): Promise<KnownSecret[]> {
  try {
    return (await fleet.secrets.list()).filter((secret) => secret.device === device && secret.versions.length > 0);
  } catch (error) {
    if (!isFleetError(error, "E_STATE") && !isFleetError(error, "E_BUS_AUTH")) throw error;
    await note(terminal, `warning: cannot tell whether ${device} has secrets of its own. ${errorText(error)}`);
    return [];
  }
}

/**
 * Builds the warning that a secret is not passed on, because a revoked device knows its value. The warning includes the
 * command that sets a new value for `device`.
 */
export function setAgainText(secret: SecretRef, device: string): string {
  const command = secret.type === "login"
    ? shell`fleetctl secret set --registry ${secret.name} --username USER --device ${device}`
    : shell`fleetctl secret set ${secret.name} --device ${device}`;
  return `the ${secretText(secret)} is not passed on, because that device was revoked; set a new value: ${command}`;
}

/**
 * Copies a secret's current value to `device`, under a new version. If `device` already has its own value for that
 * secret, nothing changes.
 */
export async function copySecretTo(secret: SecretRef, device: string, context: CommandContext): Promise<void> {
  const { fleet: { secrets }, terminal } = context;
  const [latest] = (await secrets.open(secret)).secret.versions;
  const { replace, secret: own } = await secrets.open({ type: secret.type, name: secret.name, device });
  if (latest === undefined) return;
  if (own.versions.length > 0) return await terminal.out(`${secretText(own)} unchanged\n`);
  await replace(await withNewValue(own, latest.value, context));
  await recordSecret(own, "Set", context);
  await terminal.out(`${secretText(secret)} passed on to ${device}\n`);
}

/**
 * Whether a secret's value was set before its device was revoked. If so, whoever holds the device could have read it.
 */
export function isExposed({ setAt }: { readonly setAt: string }, revokedAt: string): boolean {
  return Date.parse(setAt) <= Date.parse(revokedAt);
}

/**
 * Deletes the values of a secret that a revoked device could have read, including old values that an undo could
 * restore.
 */
export async function dropExposed(ref: SecretRef, revokedAt: string, context: CommandContext): Promise<void> {
  const { replace, secret } = await context.fleet.secrets.open(ref);
  const versions = secret.versions.filter((version) => !isExposed(version, revokedAt));
  if (versions.length === secret.versions.length) return;
  await replace({ ...secret, versions });
  await recordSecret(ref, "ExposedValuesDeleted", context);
}
