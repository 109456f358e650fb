/**
 * Diagnoses one device: detects its problems as `fleetctl status` does, and asks each problem's record for advice.
 *
 * @module
 */
import { BLOCKED_CAUSES, isBlockedBy } from "../../../contracts/devices/device_blockers.ts";
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import type { Advice } from "../../display/blocks.ts";
import {
  allDeviceProblems,
  type DeviceProblem,
  deviceProblems,
  UPGRADE_STALLED_AFTER_MS,
  upgradingSinceMs,
} from "../health/health.ts";
import { withHeartbeatWarnings } from "../health/machine_health.ts";
import type { ProblemCode } from "./problem_record.ts";
import { PROBLEM_RECORDS } from "./problems.ts";
import type { DeviceDetails } from "../description/sections.ts";

interface Problem extends Omit<DeviceProblem, "code"> {
  readonly code: ProblemCode;
}

/** Returns the advice on each of a device's problems, by the problem's code in `fleetctl status`. */
export function diagnose(details: DeviceDetails, stored: DeviceStatus): Map<string, Advice> {
  const { name } = details.device.metadata;
  const status = withHeartbeatWarnings(stored, details.heartbeat);
  const diagnosis = new Map<string, Advice>();
  for (const { code, detail, since } of detectProblems(details, status)) {
    const { adviceCode, advise } = PROBLEM_RECORDS[code];
    const remedy = advise({ ...details, name, status, detail, since });
    diagnosis.set(code, { code: adviceCode, ...remedy });
  }
  // Both problems can apply to an agent that waits for its updater at startup, and they then give the same advice.
  if (status.step === "updater" && diagnosis.has("UpdatersUnreachable")) diagnosis.delete("AgentsNotReady");
  const unreachable = diagnosis.get("UpdatersUnreachable");
  const blocked = diagnosis.get("AgentsBlocked");
  // An agent that loses its updater after startup also reports that it is blocked.
  if (unreachable !== undefined && blocked !== undefined && isBlockedOnlyByUpdater(status)) {
    diagnosis.set("UpdatersUnreachable", { ...unreachable, duplicates: [blocked] });
    diagnosis.delete("AgentsBlocked");
  }
  return diagnosis;
}

function isBlockedOnlyByUpdater(status: DeviceStatus): boolean {
  const causes = status.blockedBy ?? BLOCKED_CAUSES.filter((cause) => isBlockedBy(status, cause));
  return causes.length === 1 && causes[0] === "updater";
}

function detectProblems({ device, nowMs }: DeviceDetails, status: DeviceStatus): Problem[] {
  const problems: Problem[] = allDeviceProblems(device, status);
  const progressAtMs = upgradingSinceMs(device, deviceProblems(device)) ?? nowMs;
  if (nowMs - progressAtMs > UPGRADE_STALLED_AFTER_MS) problems.push({ code: "UpgradesStalled" });
  return problems;
}
