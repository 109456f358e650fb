/**
 * The table of the problems of devices in `docs/troubleshooting/status.md`.
 *
 * @module
 */
import { PROBLEM_RECORDS } from "../../fleet/devices/advice/problems.ts";
import { code, prose, table } from "./markdown.ts";

export function problemBlocks(): Record<string, string> {
  const rows = Object.entries(PROBLEM_RECORDS).flatMap(([name, { adviceCode, finding }]) => {
    // Silence and the faults of the whole fleet have sections of their own.
    if (finding === null || finding.fleetFault !== undefined) return [];
    return [[code(name), adviceCode === name ? "" : code(adviceCode), prose(`${finding.what} a device.`)]];
  });
  return { "problems of devices": table(["Finding", "Advice code, if different", "Meaning"], rows) };
}
