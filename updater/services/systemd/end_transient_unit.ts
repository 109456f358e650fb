/**
 * Ends a transient unit that has a fixed name, whoever started it.
 *
 * @module
 */
import { systemctl, type SystemTool } from "./system_tool.ts";

/**
 * Ends a transient unit, also one that a killed updater left behind, and has systemd forget it, which it would show as
 * failed.
 *
 * @param tool Runs systemd's programs
 * @param unit Its name
 */
export async function endTransientUnit(tool: SystemTool, unit: string): Promise<void> {
  // It ends the unit also when the updater itself is ending.
  const { signal } = new AbortController();
  await systemctl(tool, ["kill", "--signal=SIGKILL", unit], signal);
  await systemctl(tool, ["stop", unit], signal);
  await systemctl(tool, ["reset-failed", unit], signal);
}
