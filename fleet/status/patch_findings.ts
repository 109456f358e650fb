/**
 * Warns in `fleetctl status` about devices that are behind on system patches. The warning stays until they are patched,
 * whereas a failed task is reported only temporarily.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { shell } from "../../lib/shell_command.ts";
import { ageOf, counted, NAMED_DEVICES_MAX } from "../display/format.ts";
import { type Finding, instantOf } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { BEHIND_AFTER_DAYS, behindFromMs } from "./patch_counts.ts";

export function patchFindings(view: FleetView, nowMs: number): Finding[] {
  const { patching } = view.counts;
  const behind = patching.behind(view, nowMs);
  if (behind === 0) return [];
  const named = view.behindWithPatches(nowMs).take(NAMED_DEVICES_MAX).toArray();
  const more = behind > named.length ? [`and ${behind - named.length} more`] : [];
  return [{
    code: "DevicesUnpatched",
    urgent: false,
    subject: "fleet",
    what: `${counted(behind, "device")} ${behind === 1 ? "is" : "are"} not fully patched`,
    why: [...named.map((device) => `${device.metadata.name}: ${whyBehind(device, nowMs)}`), ...more],
    since: instantOf(named[0] && behindFromMs(named[0])),
    next: "Security updates may be missing until a system upgrade succeeds there and keeps nothing back",
    // Suggest `-o wide` if a system upgrade has kept packages back on some device. `--unpatched-for` could miss that
    // device, because it checks only the date of the last upgrade.
    command: patching.withKeptPackages > 0
      ? shell`fleetctl get devices -o wide`
      : shell`fleetctl get devices --unpatched-for ${`${BEHIND_AFTER_DAYS}d`}`,
  }];
}

function whyBehind({ status }: Device, nowMs: number): string {
  if (status?.systemUpgradedAt === undefined) return "never patched";
  const patched = `last patched ${ageOf(status.systemUpgradedAt, nowMs)} ago`;
  if (status.keptPackages === undefined) return patched;
  return `${patched}, with ${counted(status.keptPackages, "package")} kept back`;
}
