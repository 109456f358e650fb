/**
 * The system upgrade workload: `apt full-upgrade` and a reboot.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { SYSTEM_INTENT_MAX_AGE_S } from "../../contracts/core/limits.ts";
import { isReboot } from "../../contracts/updater/reboot.ts";
import {
  APT_FULL_UPGRADE_V1,
  hasOnlySkippedSources,
  isPartialUpgrade,
  isSafeFailure,
  SYSTEM_UPGRADE_SCHEMA,
  type SystemUpgradeAttempt,
  type SystemUpgradeStatus,
  systemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import type { TaskWorkload } from "./workload.ts";

export const systemUpgrade: TaskWorkload<SystemUpgradeStatus> = {
  specMember: "systemUpgradeV1",
  capability: APT_FULL_UPGRADE_V1,
  incapable: "CannotUpgradeSystem",
  words: {
    summary: "upgrade all packages; reboot if anything changed or a reboot is pending",
    noun: "upgrade",
    done: "upgraded",
    action: "upgrade and reboot",
    incapable:
      "CannotUpgradeSystem means that a device lacks systemd or apt, or that its updater cannot use its ledger",
  },
  intentBucket: BUCKETS.systemUpgradeIntent,
  statusBucket: BUCKETS.systemUpgradeStatus,
  intentMaxAgeMs: SYSTEM_INTENT_MAX_AGE_S * 1_000,
  status: systemUpgradeStatus,

  attempt({ createdAt, expiresAt, runId }, deviceId): SystemUpgradeAttempt {
    const operation = APT_FULL_UPGRADE_V1;
    return { schema: SYSTEM_UPGRADE_SCHEMA, attemptId: runId, runId, deviceId, operation, createdAt, expiresAt };
  },

  judge(status, { deviceId, runId }, isLate) {
    for (const [member, expected] of [["runId", runId], ["attemptId", runId], ["deviceId", deviceId]] as const) {
      if (status[member] !== expected) return { kind: "ignored", problem: `${member}: does not match the key` };
    }
    const ended = {
      isLate,
      durationMs: Date.parse(status.completedAt ?? status.updatedAt) - Date.parse(status.startedAt),
    };
    if (status.phase === "failed") {
      const failure = { kind: "failed", ...ended, reason: status.reason, error: failureLine(status) } as const;
      // A partial upgrade, which skipped some apt sources, is tolerated only if the device still works afterwards.
      // `firstHeartbeat`, its first heartbeat after the upgrade, shows that. Older agents never set that field on a
      // failure, so their partial upgrades count as plain failures.
      const isPartial = isPartialUpgrade(status) && status.firstHeartbeat !== undefined;
      return isPartial ? { ...failure, isPartial } : failure;
    }
    // A task that only reboots must not count as a successful upgrade. Checking `firstHeartbeat` is not enough: if the
    // agent is downgraded after the reboot, the older agent mistakes the task for an upgrade and sets that field.
    const isUpgraded = status.phase === "succeeded" && !isReboot(status);
    if (isUpgraded && isBackOnline(status)) return { kind: "succeeded", ...ended };
    return { kind: "accepted", isRebooting: status.phase === "rebooting" };
  },

  effects(status) {
    const { firstHeartbeat, summary, transitions } = status;
    const hasPassed = status.phase === "succeeded" || hasOnlySkippedSources(status);
    return {
      bootId: firstHeartbeat?.bootId,
      hasChangedPackages: [...transitions, status].some(({ phase }) => phase === "upgrading" || phase === "rebooting"),
      hasOnlySkippedSources: hasOnlySkippedSources(status),
      isBackAfterSafeFailure: isSafeFailure(status) && firstHeartbeat !== undefined,
      heldSettings: summary?.heldSettings?.offered ? summary.heldSettings.version : undefined,
      hasPassedWithoutHold: hasPassed && summary?.heldSettings === undefined,
      lacksSources: summary?.withoutSources === true,
      keptPackages: summary?.kept?.count ?? 0,
    };
  },
};

/**
 * Whether the device has sent a heartbeat after its upgrade. If packages were upgraded, the device must have rebooted
 * before it sent that heartbeat.
 */
function isBackOnline({ firstHeartbeat, reason, summary }: SystemUpgradeStatus): boolean {
  return firstHeartbeat !== undefined && (reason === "NothingToDo" || firstHeartbeat.bootId !== summary?.bootIdBefore);
}

function failureLine({ detail, error, reason }: SystemUpgradeStatus): string {
  return bounded([reason, error ?? detail].filter((part) => part !== undefined).join(": ") || "it failed");
}
