/**
 * The paths of the fleet's files on a device. All are derived from the root directory and from validated versions; none
 * is ever taken from a request.
 *
 * @module
 */
import { decodeError } from "./codec.ts";
import { version } from "./formats.ts";

/** The files and directories managed on a device. */
export interface ManagedPaths {
  /** Directory of the versioned binaries. */
  readonly binariesDirectory: string;
  /** The symbolic link that selects the agent. */
  readonly agentLink: string;
  /** State of the updater, root only. */
  readonly stateDirectory: string;
  /** The updater's journal, in which it records each step of an agent upgrade. */
  readonly journal: string;
  /** Files that reserve disk space for the journal. */
  readonly reserveDirectory: string;
  /** The ledger, in which the updater records system upgrades so that none runs twice. */
  readonly ledger: string;
  /** Files that reserve disk space for the ledger of system upgrades. */
  readonly ledgerReserveDirectory: string;
  /** Where the package upgrade units record their start and result for the updater. */
  readonly systemUpgradeDirectory: string;
  /** The lock file that ensures that only one updater runs. */
  readonly updaterLock: string;
  /** The updater's record of the agent's process, if the updater supervises the agent without systemd. */
  readonly processRecord: string;
  /** The agent's last output, if the updater supervises the agent without systemd. */
  readonly agentOutput: string;
  /** Directory of the sockets. */
  readonly runDirectory: string;
  /** The socket on which the agent requests upgrades. */
  readonly updaterSocket: string;
  /** The socket on which root requests repairs. */
  readonly repairSocket: string;
  /** The socket that receives the agent's notifications, if the updater supervises the agent without systemd. */
  readonly notifySocket: string;
  /** Configuration of the agent. */
  readonly agentConfig: string;
  /** Configuration of the updater. */
  readonly updaterConfig: string;
  /** State of the agent. */
  readonly agentStateDirectory: string;
  /** The lock file that ensures that only one agent runs. */
  readonly agentLock: string;
  /** The previous agent's report on its shutdown, which the next agent reads. */
  readonly lastDrain: string;
  /** Container state that must survive an agent restart. */
  readonly keptWorkloads: string;
  /** The file with the id that the device was given when it joined the fleet. */
  readonly membership: string;
}

/**
 * The managed paths below a root.
 *
 * @param root Prefix of all of them. Default none
 */
export function managedPaths(root = ""): ManagedPaths {
  const base = root.replace(/\/+$/, "");
  const state = `${base}/var/lib/harmony-fleet/updater`;
  const run = `${base}/run/harmony-fleet`;
  const agent = `${base}/var/lib/harmony-fleet/agent`;
  return {
    binariesDirectory: `${base}/usr/lib/harmony-fleet`,
    agentLink: `${base}/usr/local/bin/fleet-agent`,
    stateDirectory: state,
    journal: `${state}/upgrade.json`,
    reserveDirectory: `${state}/reserve`,
    ledger: `${state}/system-upgrade.json`,
    ledgerReserveDirectory: `${state}/ledger-reserve`,
    systemUpgradeDirectory: `${state}/system-upgrade`,
    updaterLock: `${state}/updater.lock`,
    processRecord: `${state}/agent-process.json`,
    agentOutput: `${state}/agent-output.log`,
    runDirectory: run,
    updaterSocket: `${run}/updater.sock`,
    repairSocket: `${run}/repair.sock`,
    notifySocket: `${run}/notify.sock`,
    agentConfig: `${base}/etc/harmony-fleet/agent.json`,
    updaterConfig: `${base}/etc/harmony-fleet/updater.json`,
    agentStateDirectory: agent,
    agentLock: `${agent}/agent.lock`,
    lastDrain: `${agent}/last-drain.json`,
    keptWorkloads: `${agent}/workloads.json`,
    membership: `${agent}/membership.json`,
  };
}

const BINARY_PREFIX = "fleet-agent-v";

/**
 * Path of a version's binary.
 *
 * @param paths The managed paths
 * @param targetVersion A version; it is validated again here, because it becomes part of a path
 * @throws {FleetError} `E_DECODE` when it is not a semantic version
 */
export function binaryPath(paths: Pick<ManagedPaths, "binariesDirectory">, targetVersion: string): string {
  return `${paths.binariesDirectory}/${BINARY_PREFIX}${version(targetVersion, "targetVersion")}`;
}

/**
 * The version that a managed binary's path names.
 *
 * @param paths The managed paths
 * @param path A path that claims to be a managed binary
 * @throws {FleetError} `E_DECODE` when it is not one
 */
export function versionOfBinary(paths: Pick<ManagedPaths, "binariesDirectory">, path: string): string {
  const prefix = `${paths.binariesDirectory}/${BINARY_PREFIX}`;
  if (!path.startsWith(prefix)) throw decodeError("path", `is not below ${paths.binariesDirectory}`);
  return version(path.slice(prefix.length), "path");
}
