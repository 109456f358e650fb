/**
 * The command line of `fleet-agent`.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { managedPaths } from "../contracts/core/managed_paths.ts";
import { usageError } from "../lib/program.ts";

export type Invocation =
  | { readonly kind: "run"; readonly configPath: string }
  | { readonly kind: "self-test"; readonly configPath: string }
  // `install.sh` uses this option to distinguish a refused login from other faults. `--self-test` cannot do that,
  // because it exits with 1 whatever the cause.
  | { readonly kind: "test-login"; readonly configPath: string }
  | { readonly kind: "version" }
  | { readonly kind: "help" };

const DEFAULT_CONFIG_PATH = managedPaths().agentConfig;

export const HELP_TEXT = `usage: fleet-agent [--config FILE]
       fleet-agent --self-test|--test-login [--config FILE]

Runs a device's agent. The agent connects to NATS, runs the containers of the
device's deployments, reports the device's state, and passes agent upgrades,
system upgrades and reboots on to fleet-updater.

  --config FILE  configuration file (default ${DEFAULT_CONFIG_PATH})
  --self-test    check that the agent could start, and print a JSON report,
                 without changing anything
  --test-login   like --self-test, but only read the configuration and log in to
                 NATS
  --version      print the version
  --help         print this help

exit codes:
  0   stopped cleanly after a signal, or the test passed
  1   this agent is not the version that the updater is activating, or the test
      failed
  64  invalid command line
  70  internal error
  75  temporary failure: NATS not reached in time, another agent is running, or
      the disk is full
  78  invalid configuration; all errors are listed
`;

/**
 * Parses the arguments of `fleet-agent`.
 *
 * @throws {FleetError} `E_USAGE`
 */
export function parseCommandLine(args: readonly string[]): Invocation {
  let values: {
    config?: string | undefined;
    "self-test"?: boolean;
    "test-login"?: boolean;
    version?: boolean;
    help?: boolean;
  };
  try {
    ({ values } = parseArgs({
      args: [...args],
      strict: true,
      allowPositionals: false,
      options: {
        config: { type: "string" },
        "self-test": { type: "boolean" },
        "test-login": { type: "boolean" },
        version: { type: "boolean" },
        help: { type: "boolean" },
      },
    }));
  } catch (error) {
    throw usageError("fleet-agent", error);
  }
  if (values.help === true) return { kind: "help" };
  if (values.version === true) return { kind: "version" };
  const configPath = values.config ?? DEFAULT_CONFIG_PATH;
  if (configPath === "") throw usageError("fleet-agent", "--config needs a file");
  if (values["self-test"] === true) return { kind: "self-test", configPath };
  return { kind: values["test-login"] === true ? "test-login" : "run", configPath };
}
