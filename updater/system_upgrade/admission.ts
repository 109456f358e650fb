/**
 * Decides whether a system upgrade may start. Pure. An attempt's expiry is checked only if the device's clock is
 * plausible, because a device without a battery-backed RTC boots in the past.
 *
 * The ledger's clock is the latest time at which an attempt was accepted. If the device's clock was fast and is then
 * corrected, new attempts wait until it catches up with the ledger's. That takes a week at most, because an attempt is
 * never accepted after its expiry.
 *
 * @module
 */
import {
  dropExpired,
  isUpgrading,
  type Ledger,
  LEDGER_ENTRIES_MAX,
  statusOfEntry,
  statusOfRun,
} from "../../contracts/updater/ledger.ts";
import { CLOCK_EARLIEST_MS, CLOCK_SKEW_MAX_MS, TASK_DEADLINE_MAX_S } from "../../contracts/core/limits.ts";
import type { SystemUpgradeAttempt, SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import {
  type Availability,
  type Refused,
  refuseForGood,
  refuseForNow,
  refuseIfUnavailable,
  uuidReused,
  wrongDevice,
} from "../machine/refusal.ts";

export interface UpgradeAdmissionFacts extends Omit<Availability, "systemUpgradeActive"> {
  readonly deviceId: string | undefined;
  readonly nowMs: number;
  /** Whether the guard of the settings or of the packages has yet to give its verdict. */
  readonly trialUnderWay?: boolean | undefined;
}

type Admission =
  | { readonly kind: "admit" }
  /** The requested upgrade attempt is running or has run, so answer with its status. It never starts again. */
  | { readonly kind: "answer"; readonly status: SystemUpgradeStatus }
  | Refused;

export function admitUpgrade(
  ledger: Ledger,
  attempt: SystemUpgradeAttempt,
  digest: string,
  facts: UpgradeAdmissionFacts,
): Admission {
  const { attemptId, deviceId } = attempt;
  const ownId = facts.deviceId ?? deviceId;
  const status = knownStatus(ledger, ownId, attemptId);
  if (status !== undefined) return status.attemptDigest === digest ? { kind: "answer", status } : uuidReused(attemptId);
  if (deviceId !== ownId) return wrongDevice(deviceId, ownId);
  return checkTimes(ledger, attempt, facts.nowMs) ??
    refuseIfUnavailable({ ...facts, systemUpgradeActive: isUpgrading(ledger) }, "ledger") ??
    (facts.trialUnderWay ? refuseForNow("E_BUSY", "new settings or packages are on trial") : undefined) ??
    checkCapacity(ledger, facts.nowMs) ??
    { kind: "admit" };
}

function knownStatus(ledger: Ledger, deviceId: string, attemptId: string): SystemUpgradeStatus | undefined {
  if (ledger.run?.attempt.attemptId === attemptId) return statusOfRun(ledger.run);
  const entry = ledger.entries.find((one) => one.attemptId === attemptId);
  return entry === undefined ? undefined : statusOfEntry(entry, deviceId);
}

function checkTimes(
  ledger: Ledger,
  { createdAt, expiresAt }: SystemUpgradeAttempt,
  nowMs: number,
): Refused | undefined {
  const createdAtMs = Date.parse(createdAt);
  const expiresAtMs = Date.parse(expiresAt);
  // The ledger remembers each upgrade attempt until it expires, so refuse an expiry that is too far off.
  if (expiresAtMs - createdAtMs > TASK_DEADLINE_MAX_S * 1_000) {
    const message = `expiresAt is more than ${TASK_DEADLINE_MAX_S} s after createdAt`;
    return refuseForGood("E_REQUEST_INVALID", message, "expiresAt");
  }
  const clock = { nowMs, ledgerClockMs: ledger.clockMs, createdAtMs };
  const problem = clockProblem(clock);
  if (problem !== undefined) return refuseForNow("E_CLOCK_INSANE", problem);
  if (hasExpired(expiresAtMs, clock)) {
    return refuseForGood("E_EXPIRED", `the attempt expired at ${expiresAt}`, "expiresAt");
  }
  // createdAt comes from the broker's clock and lostUntilMs from the device's, so allow for skew.
  if (ledger.lostUntilMs > 0 && createdAtMs <= ledger.lostUntilMs + CLOCK_SKEW_MAX_MS) {
    const at = new Date(ledger.lostUntilMs).toISOString();
    return refuseForGood("E_LEDGER_LOST", `the ledger was lost at ${at}, so this attempt may already have run`);
  }
  return undefined;
}

function checkCapacity({ entries, clockMs }: Ledger, nowMs: number): Refused | undefined {
  const kept = dropExpired(entries, Math.max(clockMs, nowMs)).length;
  if (kept < LEDGER_ENTRIES_MAX) return undefined;
  return refuseForNow("E_LEDGER_FULL", `${kept} attempts have not expired yet; the limit is ${LEDGER_ENTRIES_MAX}`);
}

/** The times needed to check the device's clock and an attempt's expiry, in ms since the epoch. */
interface ClockFacts {
  readonly nowMs: number;
  /** The latest time at which the updater accepted a system upgrade. */
  readonly ledgerClockMs: number;
  /** When the upgrade attempt was created, by the broker's clock. */
  readonly createdAtMs: number;
}

/**
 * Why the device's clock is implausible, if it is. The message omits the current time, so that it is identical on each
 * retry and the agent logs it once.
 */
export function clockProblem({ nowMs, ledgerClockMs, createdAtMs }: ClockFacts): string | undefined {
  const iso = (ms: number) => new Date(ms).toISOString();
  if (nowMs < CLOCK_EARLIEST_MS) return "the clock has never been set";
  if (nowMs < ledgerClockMs - CLOCK_SKEW_MAX_MS) {
    return `the clock has yet to reach ${iso(ledgerClockMs)}, when an attempt was accepted`;
  }
  // An attempt created more than `CLOCK_SKEW_MAX_MS` in the future could run twice. Suppose that it ran now, and the
  // ledger were then lost and replaced (`repair --renew-ledger`). The new ledger would accept it again, because that
  // ledger refuses only attempts created up to `CLOCK_SKEW_MAX_MS` after the replacement.
  if (nowMs < createdAtMs - CLOCK_SKEW_MAX_MS) {
    return `the clock has yet to reach ${iso(createdAtMs)}, when the attempt was created`;
  }
  return undefined;
}

/**
 * Whether an attempt has expired, either by the device's clock or by the latest time recorded in the ledger. Setting
 * the device's clock back therefore cannot revive an expired attempt.
 */
export function hasExpired(expiresAtMs: number, { nowMs, ledgerClockMs }: ClockFacts): boolean {
  return expiresAtMs <= Math.max(nowMs, ledgerClockMs);
}
