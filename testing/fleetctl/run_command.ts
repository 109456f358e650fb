/**
 * Runs `fleetctl` in the test's process, with real files and connections.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { openFleet } from "../../fleetctl/connection/open_fleet.ts";
import { resolveConnection } from "../../fleetctl/connection/settings.ts";
import { readInput } from "../../fleetctl/manifest/read_input.ts";
import type { FleetctlWorld } from "../../fleetctl/runner.ts";
import { MemoryFleet } from "./memory_fleet.ts";
import { runLine } from "./memory_fleetctl.ts";

export async function fleetctl(line: string, changes: Partial<FleetctlWorld> = {}) {
  return await runLine(await MemoryFleet.open(), line, {
    openFleet,
    readInput,
    resolveConnection: (flags) => resolveConnection(flags, () => undefined),
    ...changes,
  });
}

/** @returns its standard output */
export async function succeeds(line: string): Promise<string> {
  const { code, out, err } = await fleetctl(line);
  assertEquals(code, 0, `${line}: ${out}${err}`);
  return out;
}

export async function fails(line: string, exitCode: number, ...messages: string[]): Promise<void> {
  const { code, out, err } = await fleetctl(line);
  for (const message of messages) assertStringIncludes(out + err, message);
  assertEquals(code, exitCode, `${line}: ${out}${err}`);
}

export function asAdmin({ dir }: { readonly dir: string }): string {
  return `--config ${dir}/admins/admin/fleetctl.json`;
}
