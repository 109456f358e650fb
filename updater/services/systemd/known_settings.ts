/**
 * Which settings of a service the running systemd knows. In a unit's files it skips the others with a warning; in a
 * transient unit one of them is refused together with the whole unit, as `ProtectProc=` is before systemd 247.
 *
 * @module
 */
import { SYSTEM_TOOL_TIMEOUT_MS } from "../../../contracts/limits.ts";
import type { Setting } from "./sandbox_settings.ts";
import type { SystemTool } from "./system_tool.ts";

/**
 * Names of the settings in the section `[Service]`.
 *
 * @param items What systemd prints of all that its loader reads: `NAME=TYPE` by section
 * @returns null when that is no such list
 */
export function decodeKnownSettings(items: string): ReadonlySet<string> | null {
  const [, service] = /^\[Service\]\n((?:\w+=.*\n)+)/m.exec(items) ?? [];
  return service === undefined ? null : new Set(service.match(/^\w+/gm));
}

/**
 * Leaves out what the running systemd skips in a unit's files, too. All stay where it does not say what it knows.
 *
 * @param tool Runs systemd's programs
 * @param settings Settings of a service
 * @param signal Ends the question
 */
export async function withKnownSettings(
  tool: SystemTool,
  settings: readonly Setting[],
  signal: AbortSignal,
): Promise<readonly Setting[]> {
  const args = ["--dump-configuration-items"];
  const run = await tool("/lib/systemd/systemd", args, SYSTEM_TOOL_TIMEOUT_MS, signal);
  // A list that was cut off would leave out the user as well.
  const isWhole = run.end === "exit" && run.exitCode === 0;
  const known = isWhole ? decodeKnownSettings(new TextDecoder().decode(run.stdout)) : null;
  return known === null ? settings : settings.filter((setting) => known.has(setting.slice(0, setting.indexOf("="))));
}
