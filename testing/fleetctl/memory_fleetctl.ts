/**
 * Runs `fleetctl` command lines inside the test's process.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import type { FleetctlWorld } from "../../fleetctl/runner.ts";
import { EXIT } from "../../fleetctl/errors.ts";
import type { Terminal } from "../../fleetctl/render/terminal.ts";
import { runFleetctl } from "../../fleetctl/run_fleetctl.ts";
import { MemoryFleet } from "./memory_fleet.ts";
import { MemoryTerminal } from "../fakes/memory_terminal.ts";

/** Runs a line, split at spaces, against a fleet that stays open afterwards. */
export async function runLine(fleet: MemoryFleet, line: string, changes: Partial<FleetctlWorld> = {}) {
  const terminal = new MemoryTerminal();
  const code = await runFleetctl(line.split(" ").filter(Boolean), memoryWorld(fleet, terminal, changes));
  return { code: code as number, out: terminal.stdout, err: terminal.stderr };
}

export function memoryWorld(
  fleet: MemoryFleet,
  terminal: Terminal,
  changes: Partial<FleetctlWorld> = {},
): FleetctlWorld {
  return {
    terminal,
    version: "1.2.3",
    readInput: () => Promise.reject(new FleetError("Cannot read", { code: "E_USAGE" })),
    resolveConnection: () =>
      Promise.resolve({ servers: ["nats://m"], serversFrom: "--server", auth: { kind: "none" }, timeoutMs: 1_000 }),
    openFleet: (_settings, onMalformed) => {
      fleet.onMalformed = onMalformed;
      return Promise.resolve({ ...fleet.access, loginInClear: fleet.bus.loginInClear, close: () => Promise.resolve() });
    },
    environment: () => undefined,
    signal: new AbortController().signal,
    ...changes,
  };
}

/** Parses a line without running it: `run` if it is valid, `text` for help or the version, otherwise `usage`. */
export async function parseLine(line: string): Promise<{ kind: "run" | "text" | "usage"; text: string }> {
  // A command that is already interrupted stops before it touches anything.
  const signal = AbortSignal.abort();
  try {
    const { code, out, err } = await runLine(await MemoryFleet.open(), line, { signal });
    return code === EXIT.usage ? { kind: "usage", text: err } : { kind: "text", text: out };
  } catch (error) {
    if (error !== signal.reason) throw error;
    return { kind: "run", text: "" };
  }
}
