/**
 * Advice about a deployment's secrets and labels. It is built from the deployment's status alone, so it also works for
 * users who may not read secrets.
 *
 * @module
 */
import type { SecretProblem, ValueChange } from "../../contracts/rollouts/value_change.ts";
import { shell, type ShellCommand } from "../../lib/shell_command.ts";
import { counted } from "../display/format.ts";
import { describeAction, type SuggestedAction } from "../display/suggestions.ts";

/**
 * Suggests a command for rolling back a changed secret or label:
 * - For a label, a command that shows the device, because labels have no undo.
 * - For a secret with a new value, `secret undo`.
 * - For a deleted secret, `secret set`, because `secret undo` would refuse.
 * - For a secret that was already undone, `secret set`. Another undo would go further back, or remove the secret.
 *
 * @param problems The deployment's problems with secrets, used to detect that the secret has since been deleted
 */
export function valueRollbackOf(
  { action, device, group, name, type }: ValueChange,
  problems: readonly SecretProblem[] = [],
): { suggested: SuggestedAction | ShellCommand; text: string } {
  if (type === "label") {
    return { suggested: describeAction("device", device), text: `restoring the label ${name} rolls it back` };
  }
  const isNew = action === undefined && !problems.some(({ reason, secret }) => reason === "NotSet" && secret === name);
  const verb = isNew ? "undo" : "set";
  const command = device === undefined
    ? shell`fleetctl secret ${verb} ${name} --group ${group}`
    : shell`fleetctl secret ${verb} ${name} --device ${device}`;
  return { suggested: command, text: `'${command}' ${isNew ? "rolls it back" : "sets it again"}` };
}

/** Builds a `fleetctl secret set` command, with a placeholder for the name or group unless there is exactly one. */
export function setSecretCommand(names: readonly string[], groups: readonly string[]): ShellCommand {
  const name = names.length === 1 ? names[0] : "NAME";
  const group = groups.length === 1 ? groups[0] : "GROUP";
  return shell`fleetctl secret set ${name} --group ${group}`;
}

export function secretProblemText({ devices, reason, secret }: SecretProblem): string {
  const where = `${secret} on ${counted(devices, "device")}`;
  const texts: Readonly<Record<string, string>> = {
    AgentTooOld:
      `${where}: the agent is too old for delivered secrets, and uses the one made on the device; upgrade it`,
    GroupsOverlap: `${where}: it is set for several of their groups, and the first in ASCII order counts`,
    NotSet:
      `${where}: it was deleted or lost, so these devices keep their value, and new devices get none; set it again`,
  };
  return texts[reason] ?? `${where}: ${reason}`;
}
