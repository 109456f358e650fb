/**
 * Shows the health of a device's machine, and advises on it. The measurements come from the last heartbeat. The
 * warnings come from the device's status, which is kept even if the heartbeat is lost.
 *
 * The status stores facts that rarely change: which disk is full, and not how many bytes are free. They are not in
 * `status.conditions`, because older operators remove the conditions that they do not know.
 *
 * @module
 */
import type { Heartbeat } from "../../contracts/devices/device.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { INSTALL_RESERVE_BYTES } from "../../contracts/core/limits.ts";
import {
  DISK_NEARLY_FULL_PERCENT,
  DISK_PARTS,
  type DiskPart,
  type DiskUse,
} from "../../contracts/devices/machine_health.ts";
import { shell } from "../../lib/shell_command.ts";
import { type Advice, type Block, section, tableBlock, toned } from "../display/blocks.ts";
import { age, byteSize, instantWithAge, joined } from "../display/format.ts";
import { commandStep, logsAction, type Step } from "../display/suggestions.ts";
import type { Reported } from "../ports/fleet_access.ts";
import { diskLevel, fullDisks } from "./vitals.ts";

const MIB = 1_024 * 1_024;
const MINUTE_MS = 60_000;

interface MachineDetails {
  readonly device: Device;
  readonly heartbeat: Reported<Heartbeat>;
  readonly nowMs: number;
}

function largestFirst(use: DiskUse): DiskPart[] {
  return DISK_PARTS.filter((part) => use[part]).sort((one, other) => (use[other] ?? 0) - (use[one] ?? 0));
}

/** Lists what uses a disk, largest part first, such as `volumes 18.6 GiB, images 4.0 GiB, other 2.9 GiB` */
export function diskUseText(use: DiskUse): string | undefined {
  const parts = largestFirst(use).map((part) => `${part} ${byteSize(MIB * (use[part] ?? 0))}`);
  if (use.inodesPct !== undefined) parts.unshift(`too many files (${use.inodesPct}% of the inodes)`);
  return joined([joined(parts), use.podmanDisk ? "on Podman's own disk" : undefined]);
}

/**
 * Combines the health data in a device's status and its last heartbeat. A warning in either one counts, because an
 * older `fleet-operator` does not copy a newer agent's warnings into the status.
 */
function machineOf({ device: { status }, heartbeat }: MachineDetails) {
  const vitals: Heartbeat["vitals"] = heartbeat.kind === "value" ? heartbeat.value.vitals : { freeBytes: {} };
  return {
    ...vitals,
    diskUse: status?.diskUse ?? vitals.diskUse,
    isNearlyFull: status?.diskNearlyFull || diskLevel(vitals) === "over",
    memMiB: vitals.memMiB ?? vitals.lowMiB,
    tempC: vitals.tempC ?? vitals.hotC,
    isShort: status?.memoryLow || vitals.lowMiB !== undefined,
    isHot: status?.tooHot || vitals.hotC !== undefined,
  };
}

/**
 * Computes when the machine booted: the heartbeat's arrival time minus the uptime. The arrival time comes from the
 * broker's clock, because the device's might be wrong. Rounding down to a minute hides the network delay.
 */
function bootedAt(heardAtMs: number, upS: number): string {
  return new Date(Math.max(0, Math.floor((heardAtMs - 1_000 * upS) / MINUTE_MS) * MINUTE_MS)).toISOString();
}

export function healthSection(details: MachineDetails): Block {
  const { device: { status }, heartbeat, nowMs } = details;
  const { diskPct, diskUse, isHot, isNearlyFull, isShort, memMiB, tempC, upS } = machineOf(details);
  const figureCell = (value: number | undefined, text: (value: number) => string, isBad?: boolean) =>
    toned(value === undefined ? undefined : text(value), isBad ? "bad" : undefined);
  const hasFigures = heartbeat.kind === "value" && (diskPct ?? memMiB ?? upS) !== undefined;
  const heardAtMs = heartbeat.kind === "value" ? heartbeat.receivedAtMs : nowMs;
  return section("Health", {
    fields: [
      [
        "As of",
        hasFigures && status?.liveness !== "Online" ? toned(`${age(nowMs - heardAtMs)} ago`, "busy") : undefined,
      ],
      ["Disk", figureCell(diskPct, (percent) => `${percent}% in use`, isNearlyFull)],
      ["Taken by", diskUse && diskUseText(diskUse)],
      ["Memory", figureCell(memMiB, (sizeMiB) => `${byteSize(MIB * sizeMiB)} available`, isShort)],
      ["Temperature", figureCell(tempC, (degrees) => `${degrees} °C`, isHot)],
      ["Last boot", figureCell(upS, (seconds) => instantWithAge(bootedAt(heardAtMs, seconds), nowMs))],
    ],
  });
}

export function absencesSection({ status }: Device): Block {
  const table = tableBlock(status?.absences?.toReversed() ?? [], [
    { title: "FROM", cell: ({ from }) => from },
    { title: "UNTIL", cell: ({ until }) => until },
    { title: "LENGTH", align: "right", cell: ({ from, until }) => age(Date.parse(until) - Date.parse(from)) },
  ]);
  return { title: "Offline periods", hint: "(of half an hour or more)", blocks: [table] };
}

/** How to free disk space, depending on what uses the most. */
const REMEDIES: Readonly<Record<Exclude<DiskPart, "other">, (device: string) => Step>> = {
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

function mainCause(use: DiskUse): string {
  if (use.inodesPct !== undefined) return "it is running out of inodes";
  return `the largest part is ${largestFirst(use)[0] ?? "other"}`;
}

export function* machineAdvice(details: MachineDetails): Iterable<Advice> {
  const { name } = details.device.metadata;
  const { diskUse, freeBytes, isHot, isNearlyFull, isShort } = machineOf(details);
  const diskSteps = (mount: string) => {
    if (diskUse?.inodesPct !== undefined) {
      return ["find the application that leaves many small files, and deploy a job that deletes them"];
    }
    const [largest = "other"] = diskUse ? largestFirst(diskUse) : [];
    if (largest !== "other") return [REMEDIES[largest](name)];
    if (diskUse?.podmanDisk) return ["on the device, see what else uses the disk of Podman's storage"];
    return [commandStep("on the device, see what uses the space", shell`du -xh ${mount} | sort -h | tail`)];
  };
  const full = fullDisks({ freeBytes });
  for (const mount of full) {
    const problem = `${mount} has ${byteSize(freeBytes[mount] ?? 0)} free, below the ${
      byteSize(INSTALL_RESERVE_BYTES)
    } reserve`;
    yield { code: "DiskFull", problem, steps: diskSteps(mount) };
  }
  if (isNearlyFull && full.length === 0) {
    const cause = diskUse && mainCause(diskUse);
    const problem = `The disk is over ${DISK_NEARLY_FULL_PERCENT}% full; ${
      cause ?? "what takes the space is not reported yet"
    }`;
    yield { code: "DiskNearlyFull", problem, steps: diskSteps(diskUse?.mount ?? "/var") };
  }
  if (isShort) {
    const steps = [
      commandStep("see whether the kernel has killed a program", logsAction(name, { host: "kernel" })),
      "give each container a limits.memoryMiB",
    ];
    yield { code: "MemoryLow", problem: "The device stays short of memory", steps };
  }
  if (isHot) {
    yield {
      code: "TooHot",
      problem: "The processor stays too hot",
      steps: ["have somebody check its fan, its vents and where it stands"],
    };
  }
}
