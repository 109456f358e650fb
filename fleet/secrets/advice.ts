/**
 * What to tell a person about a deployment's secrets and labels. It needs only the status, so it serves every login.
 *
 * @module
 */
import type { SecretProblem, ValueChange } from "../../contracts/value_change.ts";
import { shell, type ShellCommand } from "../../lib/shell_command.ts";
import { counted } from "../display/format.ts";

/** The command that takes a change back. A label has none, but can be looked up. */
export function wayBackOf({ device, group, name, type }: ValueChange): { command: ShellCommand; text: string } {
  if (type === "label") {
    return { command: shell`fleetctl describe device ${device}`, text: `restoring the label ${name} takes it back` };
  }
  const command = device === undefined
    ? shell`fleetctl secret undo ${name} --group ${group}`
    : shell`fleetctl secret undo ${name} --device ${device}`;
  return { command, text: `'${command}' takes it back` };
}

export function secretProblemText({ devices, reason, secret }: SecretProblem): string {
  const where = `${secret} on ${counted(devices, "device")}`;
  const texts: Readonly<Record<string, string>> = {
    AgentTooOld:
      `${where}: the agent is too old for delivered secrets, and uses the one made on the device; upgrade it`,
    GroupsOverlap: `${where}: it is set for several of their groups, and the first in ASCII order counts`,
    NotSet: `${where}: it was deleted or lost, so they keep their value, and devices that join get none; set it again`,
  };
  return texts[reason] ?? `${where}: ${reason}`;
}
