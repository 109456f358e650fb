/**
 * Advises on new containers that have outlasted their health check, and still run because they may be migrating data.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import type { Advice } from "../display/blocks.ts";
import { commandStep } from "../display/suggestions.ts";

export const MAY_MIGRATE =
  "New containers have yet to pass their first health check, and may be migrating data, which an undo " +
  "would interrupt";

export function migrationAdvice(deployment: string, deviceId = "DEVICE"): Advice {
  return {
    code: "FirstHealthCheck",
    problem: MAY_MIGRATE,
    steps: [commandStep("see what they are doing", shell`fleetctl logs ${deviceId} ${deployment}/CONTAINER`)],
  };
}
