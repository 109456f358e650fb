/**
 * The longer documents that a scripted device publishes.
 *
 * @module
 */
import { RELEASE_NUMBER } from "../../../contracts/core/release_number.ts";
import { APT_FULL_UPGRADE_V1, type SystemUpgradeAttempt } from "../../../contracts/updater/system_upgrade.ts";
import { systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { binaryOf, type Traits, versionOf } from "./changes.ts";

const TASK_PHASES = ["upgrading", "rebooting", "succeeded"] as const;
export type TaskPhase = (typeof TASK_PHASES)[number];

export function bootId(boot: number): string {
  return `${String(boot).padStart(8, "0")}-0000-4000-8000-000000000000`;
}

/** What a device info says about the machine and the agent of this content. */
export function infoOf({ build, schema = 4, timeZone }: Traits, content: number, metered: boolean) {
  return {
    schema: 1,
    agentVersion: versionOf(content),
    releaseNumber: RELEASE_NUMBER,
    ...build,
    os: { name: "Debian", version: "12", kernel: "6.1" },
    updater: { version: "1.0.0", releaseNumber: RELEASE_NUMBER, capabilities: ["https", APT_FULL_UPGRADE_V1] },
    workloads: { enabled: true, schema, windows: true },
    binarySha256: binaryOf(content, build),
    metered,
    ...timeZone && { inventory: { timeZone } },
    step: "ready",
  };
}

export function taskStatusOf(attempt: SystemUpgradeAttempt, phase: TaskPhase, boot: number, at: string) {
  const isBack = phase === "succeeded";
  return systemStatus(attempt, phase, {
    startedAt: attempt.createdAt,
    updatedAt: at,
    transitions: TASK_PHASES.slice(0, TASK_PHASES.indexOf(phase) + 1).map((phase) => ({ phase, at })),
    summary: isBack ? { bootIdBefore: bootId(boot - 1), bootIdAfter: bootId(boot) } : {},
    ...isBack && { firstHeartbeat: { sequence: 1, bootId: bootId(boot), at } },
  });
}
