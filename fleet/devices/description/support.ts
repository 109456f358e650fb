/**
 * Shows the remote access that root on a device has allowed.
 *
 * @module
 */
import type { SupportPermissions } from "../../../contracts/support/permissions.ts";
import { type Field, toned } from "../../display/blocks.ts";
import { joined } from "../../display/format.ts";

/** The line of a device's description. It is empty for an agent that is too old for remote access. */
export function supportField(support: SupportPermissions | undefined): Field {
  if (support === undefined) return ["Remote access", undefined];
  const { exec, ports, problem } = support;
  if (problem !== undefined) return ["Remote access", toned(`none, until root corrects ${problem}`, "bad")];
  return ["Remote access", joined([exec ? "exec" : undefined, ...ports.map((port) => `port ${port}`)]) ?? "none"];
}
