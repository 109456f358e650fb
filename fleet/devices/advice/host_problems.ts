/**
 * The records of the problems of a device's machine: its disk, memory, processor, clock and link, and the age of its programs.
 *
 * @module
 */
import { INSTALL_RESERVE_BYTES } from "../../../contracts/core/limits.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { DISK_NEARLY_FULL_PERCENT, type DiskPart, type DiskUse } from "../../../contracts/devices/machine_health.ts";
import { CLEAR_LOGIN, CLEAR_LOGIN_HINT } from "../../../lib/bus/transport/clear_login.ts";
import { shell } from "../../../lib/shell_command.ts";
import { age, byteSize, withCause } from "../../display/format.ts";
import { commandStep, logsAction, type Step, stepText } from "../../display/suggestions.ts";
import { reportedValue } from "../../ports/fleet_access.ts";
import { DAMAGE_SHOWN_MS } from "../damage.ts";
import { clockSkewText, largestFirst } from "../health/machine_health.ts";
import { outdatedPrograms } from "../health/outdated.ts";
import type { AffectedDevice, ProblemTable, Remedy } from "./problem_record.ts";
import { isClockWrong } from "../vitals.ts";

export const CHECK_CLOCK = "check time synchronization on the device: timedatectl status";

export const HOST_PROBLEMS = {
  AgentsDamaged: {
    finding: {
      what: "The updater has replaced a damaged agent on",
      next: `Each installs its release again, but its disk may be failing; this clears after ${age(DAMAGE_SHOWN_MS)}`,
    },
    adviceCode: "AgentDamaged",
    advise: ({ detail, name, since }) => ({
      problem: withCause(`The updater went back to the previous agent at ${since}`, detail),
      steps: [
        commandStep("look for disk errors", logsAction(name, { host: "kernel" })),
        "if there are any, or this happens again, replace the disk",
      ],
    }),
  },
  ClocksWrong: {
    finding: {
      what: "The clock is wrong on",
      why: "Time synchronization is off, or cannot reach its servers",
      next: "System upgrades may start late or expire, and certificates may be refused",
    },
    adviceCode: "ClockWrong",
    advise: (device) => ({ problem: wrongClockText(device), steps: [CHECK_CLOCK] }),
  },
  LoginInClear: {
    finding: { what: "The login is sent unencrypted by", next: `It can be stolen; ${CLEAR_LOGIN_HINT}` },
    adviceCode: "LoginInClear",
    advise: () => ({
      problem: `The device's ${CLEAR_LOGIN}`,
      steps: [`${CLEAR_LOGIN_HINT} (nats.servers in ${managedPaths().agentConfig} on the device)`],
    }),
  },
  DisksFull: {
    finding: { what: "A disk is full on", next: "Upgrades and image pulls wait or fail until there is space" },
    adviceCode: "DiskFull",
    advise: fullDiskRemedy,
  },
  DisksNearlyFull: {
    finding: {
      what: `A disk is over ${DISK_NEARLY_FULL_PERCENT}% full on`,
      why: "They have not yet reported what takes the space",
      next: "Once it is full, containers cannot write, and upgrades and image pulls fail",
    },
    adviceCode: "DiskNearlyFull",
    advise: ({ name, status: { diskUse } }) => ({
      problem: `The disk is over ${DISK_NEARLY_FULL_PERCENT}% full; ${mainCause(diskUse)}`,
      steps: [freeSpaceStep(name, diskUse)],
    }),
  },
  MemoryLow: {
    finding: {
      what: "Memory stays short on",
      why: "A program leaks memory, or the containers need more than the device has",
      next: "The kernel may kill a container; limits.memoryMiB keeps one container from starving the others",
    },
    adviceCode: "MemoryLow",
    advise: ({ name }) => ({
      problem: "The device stays short of memory",
      steps: [
        commandStep("see whether the kernel has killed a program", logsAction(name, { host: "kernel" })),
        "give each container a limits.memoryMiB",
      ],
    }),
  },
  DevicesHot: {
    finding: {
      what: "The processor stays too hot on",
      why: "A fan or a vent is blocked, the place is too warm, or a program keeps the processor busy",
      next: "They may slow down or switch off until they cool down",
    },
    adviceCode: "TooHot",
    advise: () => ({
      problem: "The processor stays too hot",
      steps: ["have somebody check its fan, its vents and where it stands"],
    }),
  },
  DevicesOutdated: {
    finding: {
      what: "Harmony Fleet is older than the previous release on",
      next: "They keep their containers and can be upgraded directly, but other features may not work",
    },
    adviceCode: "DevicesOutdated",
    advise: outdatedRemedy,
  },
} satisfies ProblemTable;

function outdatedRemedy({ status }: AffectedDevice): Remedy {
  const programs = outdatedPrograms(status);
  const upgradeUpdater = "upgrade its updater, with apt or by running the new install.sh on the device";
  const upgradeAgent = commandStep("upgrade its agent", shell`fleetctl apply -f RELEASE.yaml`);
  const subject = programs.length > 1 ? "agent and updater are" : `${programs[0]} is`;
  const problem = `Its ${subject} older than the previous release of Harmony Fleet, so some features may not work`;
  if (!programs.includes("agent")) return { problem, steps: [upgradeUpdater] };
  // An old agent may hide the updater's age, and the updater is rarely the newer of the two.
  const condition = programs.includes("updater") ? "" : "if it is as old, ";
  return { problem, steps: [condition + upgradeUpdater, upgradeAgent] };
}

function wrongClockText({ detail, heartbeat }: AffectedDevice): string {
  const vitals = reportedValue(heartbeat)?.vitals;
  if (vitals === undefined || !isClockWrong(vitals)) return withCause("The device's clock is wrong", detail);
  return `The device's clock is ${clockSkewText(vitals.clockSkewMs ?? 0)}`;
}

/** Gives one remedy for all full mount points. The agent reports `/usr` and `/var` even if they are on the same disk. */
function fullDiskRemedy({ detail, heartbeat, name, status: { diskUse, fullDisks = [] } }: AffectedDevice): Remedy {
  const steps = fullDisks.map((mount) => freeSpaceStep(name, diskUse, mount));
  const [first, ...others] = new Map(steps.map((step) => [stepText(step), step])).values();
  // An upgrade needs more than the reserve, so the device can defer it for lack of space although no disk is full.
  if (first === undefined) {
    return { problem: withCause("A disk has too little space", detail), steps: [freeSpaceStep(name, diskUse)] };
  }
  return { problem: fullDiskText(fullDisks, reportedValue(heartbeat)?.vitals.freeBytes), steps: [first, ...others] };
}

function fullDiskText(mounts: readonly string[], freeBytes: Readonly<Record<string, number>> = {}): string {
  const names = mounts.join(" and ");
  const reserve = `the ${byteSize(INSTALL_RESERVE_BYTES)} reserve`;
  const mostBytes = Math.max(...mounts.map((mount) => freeBytes[mount] ?? Infinity));
  // The heartbeat can be missing, or be newer than the status that calls the disk full.
  if (mostBytes >= INSTALL_RESERVE_BYTES) return `${names} had less free space than ${reserve}`;
  const have = mounts.length === 1 ? "has" : "have at most";
  return `${names} ${have} ${byteSize(mostBytes)} free, below ${reserve}`;
}

function mainCause(use: DiskUse | undefined): string {
  if (use === undefined) return "what takes the space is not reported yet";
  if (use.inodesPct !== undefined) return "it is running out of inodes";
  return `the largest part is ${largestFirst(use)[0] ?? "other"}`;
}

/** How to free disk space, depending on what uses the most. */
const FREE_SPACE_STEPS: Readonly<Record<Exclude<DiskPart, "other">, (device: string) => Step>> = {
  images: () => "use smaller images, or images that share their layers",
  volumes: () => "deploy a job that deletes old data from the volumes, or a version of the application that does",
  containers: (device) =>
    commandStep(
      "delete what a container wrote outside its volumes",
      shell`fleetctl restart ${device} DEPLOYMENT --recreate`,
    ),
  logs: () => commandStep("on the device, as root", shell`journalctl --vacuum-size=100M; du -sh /var/log/*`),
  agents: (device) =>
    commandStep("the updater deletes old agents when it starts", shell`fleetctl device reboot ${device}`),
};

function freeSpaceStep(device: string, use: DiskUse | undefined, mount: string = use?.mount ?? "/var"): Step {
  if (use?.inodesPct !== undefined) {
    return "find the application that leaves many small files, and deploy a job that deletes them";
  }
  const [largest = "other"] = use ? largestFirst(use) : [];
  if (largest !== "other") return FREE_SPACE_STEPS[largest](device);
  if (use?.podmanDisk) return "on the device, see what else uses the disk of Podman's storage";
  return commandStep("on the device, see what uses the space", shell`du -xh ${mount} | sort -h | tail`);
}
