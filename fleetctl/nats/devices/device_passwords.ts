/**
 * Adds and removes the passwords of devices in the control plane's folder.
 *
 * @module
 */
import { FleetError } from "../../../contracts/core/errors.ts";
import { readServedSettings } from "../folder/served.ts";
import { shell } from "../../../lib/shell_command.ts";
import { note } from "../../render/terminal.ts";
import { ensurePassword, readPlan, savedSecrets, writeServerConfigs } from "../folder/control_files.ts";
import type { Folder } from "../folder/folder.ts";
import { backupDueText, type ChangeContext, commitChange } from "../folder/folder_change.ts";
import { findLockouts } from "./lockouts.ts";
import { hasCallout, type Plan } from "../plan.ts";

/**
 * Adds a device's password to the control plane's folder and to the NATS servers' configurations. An existing password
 * is kept.
 *
 * @param known The password that the device has already
 */
export async function addPassword(control: Folder, deviceId: string, known: string | undefined) {
  const owner = `devices/${deviceId}`;
  const existed = control.read(`${owner}/password`) !== null;
  const plan = await changeLogins(control, () => {
    if (!existed && known !== undefined) control.write(`${owner}/password`, `${known}\n`);
    if (ensurePassword(control, owner) === known || known === undefined) return;
    const problem = `it is enrolled with another password; to revoke that one, delete ${control.path}/${owner}`;
    throw new FleetError(`Cannot readmit ${deviceId}: ${problem}`, { code: "E_STATE" });
  });
  return { plan, password: ensurePassword(control, owner), existed };
}

/** Deletes a device's password from the control plane's folder at `path`. Returns how to activate the change. */
export async function deletePassword(path: string, deviceId: string, surroundings: ChangeContext): Promise<string> {
  const remove = (control: Folder) =>
    changeLogins(control, () => {
      control.remove(`devices/${deviceId}/password`);
      control.remove(`devices/${deviceId}`);
    });
  const { folder, result: plan } = await commitChange(path, remove, surroundings);
  await note(surroundings.terminal, backupDueText(folder));
  return activationStep(plan, "the change");
}

async function changeLogins(control: Folder, change: () => void): Promise<Plan> {
  const plan = readPlan(control);
  const before = readServedSettings(control);
  savedSecrets(control, plan);
  change();
  writeServerConfigs(control, plan);
  // Check that no device loses access. The server configurations were just regenerated from `plan.json`, so they also
  // contain any edit that someone has made to that file by hand.
  const [problem] = await findLockouts(before, readServedSettings(control));
  if (problem !== undefined) throw control.unusableError("", `${problem}; run 'fleetctl nats init' first`);
  return plan;
}

/** Tells the user how to make the servers load their changed configuration. */
export function activationStep(plan: Plan, what: string): string {
  // With delegated authentication ("auth callout"), NATS keeps a list of the users who log in directly by password.
  // Changing that list requires a restart.
  const verb = hasCallout(plan) ? "restart" : "reload";
  return plan.host.length > 1
    ? `Copy each server's new nats.conf to it, and ${verb} the servers one at a time.`
    : `Activate ${what} with: ${shell`systemctl ${verb} fleet-nats`}`;
}
