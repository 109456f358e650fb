/**
 * What becomes of the secrets and registry logins that are set for one device, when another machine takes its place.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { SECRET_VERSION_CHARS } from "../../contracts/containers/secrets.ts";
import type { SecretRef, SecretValue, StoredSecret } from "../../contracts/history/stored_secret.ts";
import { type KnownSecret, secretText } from "../../fleet/secrets/catalog.ts";
import { shell } from "../../lib/shell_command.ts";
import { note } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";

export function stampOf({ author, fleet }: CommandContext) {
  return defined({ setAt: new Date(fleet.nowMs()).toISOString(), author });
}

export function newVersion(value: SecretValue, context: CommandContext): StoredSecret["versions"][number] {
  return { version: randomBytes(SECRET_VERSION_CHARS / 2).toString("hex"), value, ...stampOf(context) };
}

/** Warns, and finds none, if the server or the login does not allow secrets. */
export async function ownSecrets(device: string, { fleet, terminal }: CommandContext): Promise<KnownSecret[]> {
  try {
    return (await fleet.secrets.list()).filter((secret) => secret.device === device && secret.versions.length > 0);
  } catch (error) {
    if (!isFleetError(error, "E_STATE") && !isFleetError(error, "E_BUS_AUTH")) throw error;
    await note(terminal, `warning: cannot tell whether ${device} has secrets of its own. ${errorText(error)}`);
    return [];
  }
}

/** Names a secret whose value a revoked device knows, with the command that gives `device` a new value. */
export function setAgainText(secret: SecretRef, device: string): string {
  const command = secret.type === "login"
    ? shell`fleetctl secret set --registry ${secret.name} --username USER --device ${device}`
    : shell`fleetctl secret set ${secret.name} --device ${device}`;
  return `the ${secretText(secret)} is not passed on, because that device was revoked; set a new value: ${command}`;
}

/**
 * Copies the current value to another device, under a new version. If that device has its own value, it keeps that
 * value.
 */
export async function passOn(secret: SecretRef, device: string, context: CommandContext): Promise<void> {
  const { fleet: { secrets }, terminal } = context;
  const [latest] = (await secrets.open(secret)).secret.versions;
  const { replace, secret: own } = await secrets.open({ type: secret.type, name: secret.name, device });
  if (latest === undefined) return;
  if (own.versions.length > 0) return await terminal.out(`${secretText(own)} unchanged\n`);
  await replace({ ...own, versions: [newVersion(latest.value, context)] });
  await terminal.out(`${secretText(secret)} passed on to ${device}\n`);
}

/** Whether the value dates from before a revocation, so that whoever has the device may know it. */
export function isExposed({ setAt }: { readonly setAt: string }, revokedAt: string): boolean {
  return Date.parse(setAt) <= Date.parse(revokedAt);
}

/** Deletes the exposed values, including earlier values that an undo could restore. */
export async function dropExposed(ref: SecretRef, revokedAt: string, { fleet }: CommandContext): Promise<void> {
  const { replace, secret } = await fleet.secrets.open(ref);
  const versions = secret.versions.filter((version) => !isExposed(version, revokedAt));
  if (versions.length < secret.versions.length) await replace({ ...secret, versions });
}
