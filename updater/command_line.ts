/**
 * The updater's command line and its help.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { BUILD_VERSION } from "../contracts/core/build_info.ts";
import type { FleetError } from "../contracts/core/errors.ts";
import type { DeviceHoldOptions } from "../lib/device_hold_options.ts";
import { usageError } from "../lib/program.ts";

export const HELP_TEXT = `fleet-updater ${BUILD_VERSION}: upgrades this device's agent and system, and
rolls back a failed agent.

Usage:
  fleet-updater serve
      run the service (as its systemd unit does)
  fleet-updater status [--output json]
      show the current or last agent upgrade and system upgrade
  fleet-updater idle
      check that no upgrade is in progress (used by install.sh)
  fleet-updater check
      check that this build can read the configuration, the journal (of agent
      upgrades) and the ledger (of system upgrades)
  fleet-updater hold --reason TEXT
      start no upgrades for 24 hours, or until the time in --until
  fleet-updater unhold
      end that hold early
  fleet-updater repair
      show what needs repair
  fleet-updater repair --select previous
      start the previous agent: after a failed rollback, or if the current agent
      no longer starts
  fleet-updater repair --select VERSION
      start this installed agent version; also replaces a corrupt journal
  fleet-updater repair --renew-ledger
      archive the system upgrade ledger and start a new one (stop the updater
      first); the updater then refuses system upgrades ordered before now

Options:
  --root DIR       prefix of every managed path (default: none)
  --config FILE    configuration (default: ROOT/etc/harmony-fleet/updater.json)
  --output FORMAT  text or json (default: text)
  --until WHEN     end of a hold: 4h, 3d, 2027-01-31 or 2027-01-31T18:00Z; at
                   most 90 days
  --version        print the version and build type
  --help           print this text

Exit codes:
  0   done; nothing to repair
  1   refused or failed; the message says why and what to do
  3   the device refuses upgrades until root repairs it (status, idle, repair),
      or a rollback is stuck and root may select another agent (idle, repair)
  4   an agent upgrade or system upgrade is in progress (idle, check, hold);
      hold still sets the hold
  64  invalid command line
  70  internal error
  75  temporary failure: the updater is not running, or a disk or clock problem
  78  the configuration or the journal cannot be used; for check, also the
      ledger

Examples:
  sudo fleet-updater status
  sudo fleet-updater status --output json | jq .transaction.status.phase
  sudo fleet-updater hold --reason "new disk" --until 2h
  sudo fleet-updater repair --select previous
`;

const COMMANDS = ["serve", "status", "idle", "check", "hold", "unhold", "repair"] as const;

export interface CommandLine {
  readonly command: (typeof COMMANDS)[number] | "help" | "version";
  readonly root: string;
  readonly config: string | undefined;
  readonly output: OutputFormat;
  readonly select: string | undefined;
  readonly renewLedger: boolean;
  readonly hold?: DeviceHoldOptions;
}

function usage(problem: unknown): FleetError {
  return usageError("fleet-updater", problem);
}

/**
 * Parses the arguments after the program name.
 *
 * @throws {FleetError} `E_USAGE`
 */
export function parseCommandLine(args: readonly string[]): CommandLine {
  let parsed;
  try {
    parsed = parseArgs({
      args: [...args],
      allowPositionals: true,
      options: {
        root: { type: "string" },
        config: { type: "string" },
        output: { type: "string" },
        select: { type: "string" },
        reason: { type: "string" },
        until: { type: "string" },
        "renew-ledger": { type: "boolean" },
        version: { type: "boolean" },
        help: { type: "boolean", short: "h" },
      },
    });
  } catch (error) {
    throw usage(error);
  }
  const { values, positionals: [word, ...rest] } = parsed;
  const { root = "" } = values;
  // The symlink and the journal store absolute paths, so a relative root would leave them dangling.
  if (root !== "" && !root.startsWith("/")) throw usage(`--root is ${root}, must be an absolute path`);
  const common = {
    root,
    config: values.config,
    output: outputOf(values.output),
    select: values.select,
    renewLedger: values["renew-ledger"] === true,
  };
  if (values.help === true) return { ...common, command: "help" };
  if (values.version === true) return { ...common, command: "version" };
  if (rest.length > 0) throw usage(`unexpected argument: ${rest.join(" ")}`);
  const command = COMMANDS.find((known) => known === word);
  if (command === undefined) throw usage(word === undefined ? "missing command" : `unknown command: ${word}`);
  if (values.select !== undefined && command !== "repair") throw usage("--select is only valid with repair");
  if (common.renewLedger && command !== "repair") throw usage("--renew-ledger is only valid with repair");
  if (common.renewLedger && values.select !== undefined) throw usage("--renew-ledger and --select cannot be combined");
  const { reason, until } = values;
  if (command === "hold") {
    if (reason === undefined) throw usage("hold needs --reason TEXT");
    return { ...common, command, hold: { reason, until } };
  }
  if ((reason ?? until) !== undefined) throw usage("--reason and --until are only valid with hold");
  return { ...common, command };
}

function outputOf(value = "text"): OutputFormat {
  if (value !== "text" && value !== "json") throw usage(`--output is ${value}, must be text or json`);
  return value;
}

export type OutputFormat = "text" | "json";
