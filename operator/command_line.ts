/**
 * The command line of `fleet-operator`.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { BUILD_VERSION } from "../contracts/core/build_info.ts";
import type { FleetError } from "../contracts/core/errors.ts";
import { usageError } from "../lib/program.ts";

/** The operator's configuration file, unless `--config` names another. */
export const DEFAULT_CONFIG_PATH = "/etc/harmony-fleet/operator.json";
export const CALLOUT_CONFIG_PATH = "/etc/harmony-fleet/callout.json";
const DASHBOARD_CONFIG_PATH = "/etc/harmony-fleet/dashboard.json";

/** What `--help` prints. */
export const HELP_TEXT = `fleet-operator ${BUILD_VERSION}: rolls out agent releases, deployments and tasks
to the fleet's devices.

Usage:
  fleet-operator [--config FILE]
      run the operator (any number may run at once)
  fleet-operator [--config FILE] --observe
      write nothing: print what would be written, one JSON line per write
  fleet-operator auth-callout [--config FILE]
      check the devices' logins for the NATS server (any number may run at once)
  fleet-operator dashboard [--config FILE]
      serve a read-only web page of the fleet, for use behind a login proxy

Options:
  --config FILE  configuration (default: ${DEFAULT_CONFIG_PATH}, or
                 callout.json or dashboard.json there)
  --observe      preview changes, for example after restoring NATS from a
                 backup; stop with Ctrl-C
  --version      print the version and build type
  --help         print this text

Exit codes:
  0   stopped by a signal, after finishing the work in progress
  1   refused; the message says why
  64  invalid command line
  70  internal error
  75  auth-callout cannot subscribe to login requests
  78  invalid configuration

If NATS is unreachable, the operator logs it and keeps retrying; it does not
exit.

Examples:
  fleet-operator --config operator.json
  fleet-operator --config operator.json --observe |
    jq 'select(.write == "writeAttempt")'
`;

/** What a command line asks for. */
export type Invocation =
  | { readonly kind: "help" }
  | { readonly kind: "version" }
  | { readonly kind: "auth-callout" | "dashboard"; readonly configPath: string }
  | { readonly kind: "run"; readonly configPath: string; readonly observe: boolean };

/** Parses the arguments after the program name. @throws {FleetError} `E_USAGE` */
export function parseCommandLine(args: readonly string[]): Invocation {
  const service = args[0] === "auth-callout" || args[0] === "dashboard" ? args[0] : undefined;
  let values;
  try {
    values = parseArgs({
      args: args.slice(service ? 1 : 0),
      options: {
        config: { type: "string" },
        observe: { type: "boolean" },
        version: { type: "boolean" },
        help: { type: "boolean", short: "h" },
      },
    }).values;
  } catch (error) {
    throw usage(error);
  }
  if (values.help === true) return { kind: "help" };
  if (values.version === true) return { kind: "version" };
  if (values.config === "") throw usage("Cannot use --config: the file name is empty");
  if (service && values.observe === true) throw usage(`Cannot use --observe with ${service}`);
  if (service === "dashboard") return { kind: service, configPath: values.config ?? DASHBOARD_CONFIG_PATH };
  if (service === "auth-callout") return { kind: service, configPath: values.config ?? CALLOUT_CONFIG_PATH };
  return { kind: "run", configPath: values.config ?? DEFAULT_CONFIG_PATH, observe: values.observe ?? false };
}

function usage(problem: unknown): FleetError {
  return usageError("fleet-operator", problem);
}
