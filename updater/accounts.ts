/**
 * Resolves user and group names from `/etc/passwd` and `/etc/group`, because the runtime has no call for it.
 *
 * @module
 */
import { FleetError } from "../contracts/errors.ts";
import type { UpdaterConfig } from "./config.ts";
import type { AgentUser } from "./services/agent_command.ts";

/** Resolves the accounts that the configuration names. @throws {FleetError} `E_NO_ACCOUNT` */
export async function resolveAccounts(
  { agentUser, socketGroup }: UpdaterConfig,
): Promise<{ user: AgentUser | undefined; socketGid: number | undefined }> {
  const user = agentUser === undefined
    ? undefined
    : { ...userIds(await Deno.readTextFile("/etc/passwd"), agentUser), name: agentUser };
  const socketGid = socketGroup === undefined ? undefined : groupId(await Deno.readTextFile("/etc/group"), socketGroup);
  return { user, socketGid };
}

export function userIds(passwd: string, name: string): { uid: number; gid: number } {
  const fields = fieldsOf(passwd, name);
  const uid = idOf(fields?.[2]);
  const gid = idOf(fields?.[3]);
  if (uid === undefined || gid === undefined) throw unknownAccount("user", name);
  return { uid, gid };
}

export function groupId(group: string, name: string): number {
  const gid = idOf(fieldsOf(group, name)?.[2]);
  if (gid === undefined) throw unknownAccount("group", name);
  return gid;
}

function fieldsOf(table: string, name: string): string[] | undefined {
  return table.split("\n").map((line) => line.split(":")).find(([first]) => first === name);
}

function idOf(value: string | undefined): number | undefined {
  return value !== undefined && /^[0-9]{1,10}$/.test(value) ? Number(value) : undefined;
}

function unknownAccount(what: string, name: string): FleetError {
  return new FleetError(`Cannot find the ${what} ${name}: run install.sh, or fix updater.json`, {
    code: "E_NO_ACCOUNT",
    failureClass: "environment",
  });
}
