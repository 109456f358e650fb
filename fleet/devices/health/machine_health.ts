/**
 * Shows the health of a device's machine. The measurements come from the last heartbeat. The warnings come from the
 * device's status, which is kept even if the heartbeat is lost.
 *
 * The status stores facts that rarely change: which disk is full, and not how many bytes are free. They are not in
 * `status.conditions`, because older operators remove the conditions that they do not know.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import type { Heartbeat } from "../../../contracts/devices/device.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { DISK_PARTS, type DiskPart, type DiskUse } from "../../../contracts/devices/machine_health.ts";
import { type Block, section, tableBlock, toned } from "../../display/blocks.ts";
import { age, byteSize, duration, instantWithAge, joined } from "../../display/format.ts";
import { type Reported, reportedValue } from "../../ports/fleet_access.ts";
import { heartbeatFacts, type VitalsStatus } from "../vitals.ts";

const MIB = 1_024 * 1_024;
const MINUTE_MS = 60_000;

interface MachineDetails {
  readonly device: Device;
  readonly heartbeat: Reported<Heartbeat>;
  readonly nowMs: number;
}

/** The parts that use a disk, largest first. */
export function largestFirst(use: DiskUse): DiskPart[] {
  return DISK_PARTS.filter((part) => use[part]).sort((one, other) => (use[other] ?? 0) - (use[one] ?? 0));
}

/** Lists what uses a disk, largest part first, such as `volumes 18.6 GiB, images 4.0 GiB, other 2.9 GiB` */
export function diskUseText(use: DiskUse): string | undefined {
  const parts = largestFirst(use).map((part) => `${part} ${byteSize(MIB * (use[part] ?? 0))}`);
  if (use.inodesPct !== undefined) parts.unshift(`too many files (${use.inodesPct}% of the inodes)`);
  return joined([joined(parts), use.podmanDisk ? "on Podman's own disk" : undefined]);
}

/**
 * Adds the warnings of a device's last heartbeat to its status. A warning in either one counts, because the status
 * lags behind while `fleet-operator` is stopped or busy.
 */
export function withHeartbeatWarnings<Status extends VitalsStatus>(
  status: Status,
  heartbeat: Reported<Heartbeat>,
): Status {
  if (heartbeat.kind !== "value") return status;
  const { clockWrong, credentialsExpireAt, diskLevel, diskUse, fullDisks, memoryLow, tooHot } = heartbeatFacts(
    heartbeat.value,
  );
  const warnings = defined({
    clockWrong,
    credentialsExpireAt,
    diskNearlyFull: diskLevel === "over" || undefined,
    diskUse: status.diskUse ?? diskUse,
    fullDisks,
    memoryLow,
    tooHot,
  });
  return { ...status, ...warnings };
}

export function clockSkewText(skewMs: number): string {
  return `${duration(Math.abs(skewMs))} ${skewMs < 0 ? "behind" : "ahead of"} the server`;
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
  const { diskNearlyFull, diskUse, memoryLow, tooHot } = withHeartbeatWarnings<VitalsStatus>(status ?? {}, heartbeat);
  const { diskPct, hotC, lowMiB, memMiB = lowMiB, tempC = hotC, upS } = reportedValue(heartbeat)?.vitals ?? {};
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
      ["Disk", figureCell(diskPct, (percent) => `${percent}% in use`, diskNearlyFull)],
      ["Taken by", diskUse && diskUseText(diskUse)],
      ["Memory", figureCell(memMiB, (sizeMiB) => `${byteSize(MIB * sizeMiB)} available`, memoryLow)],
      ["Temperature", figureCell(tempC, (degrees) => `${degrees} °C`, tooHot)],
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
