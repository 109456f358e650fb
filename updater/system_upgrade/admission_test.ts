import { assertEquals } from "@std/assert";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { EMPTY_LEDGER, type Ledger, LEDGER_ENTRIES_MAX } from "../../contracts/updater/ledger.ts";
import { CLOCK_EARLIEST_MS, CLOCK_SKEW_MAX_MS, TASK_DEADLINE_MAX_S } from "../../contracts/core/limits.ts";
import type { SystemUpgradeAttempt } from "../../contracts/updater/system_upgrade.ts";
import {
  LEDGER_START_MS as START,
  runUid,
  SAMPLE_LEDGERS,
  sampleSystemAttempt,
} from "../../testing/samples/ledger_samples.ts";
import { admitUpgrade, clockProblem, hasExpired, type UpgradeAdmissionFacts } from "./admission.ts";

const FACTS: UpgradeAdmissionFacts = {
  deviceId: "device-1",
  nowMs: START,
  agentUpgradeActive: false,
  quarantined: false,
  reserveComplete: true,
  stopping: false,
};

function decide(
  ledger: Ledger,
  overrides: Partial<SystemUpgradeAttempt> = {},
  facts: Partial<UpgradeAdmissionFacts> = {},
): string {
  const attempt = sampleSystemAttempt(overrides);
  const decision = admitUpgrade(ledger, attempt, canonicalDigest(attempt), { ...FACTS, ...facts });
  if (decision.kind === "refuse") return decision.refusal.code;
  return decision.kind === "answer" ? decision.status.phase : "admit";
}

function ledgerOf(name: string): Ledger {
  const ledger = SAMPLE_LEDGERS[name];
  if (ledger === undefined) throw new RangeError(name);
  return ledger;
}

const iso = (ms: number) => new Date(ms).toISOString();
const OTHER = { attemptId: runUid(1) };

Deno.test("admitUpgrade() answers a repeated attempt with its status, before any other check", () => {
  const worst = { nowMs: 0, agentUpgradeActive: true, quarantined: true, reserveComplete: false, stopping: true };
  assertEquals(decide(ledgerOf("upgrading"), {}, worst), "upgrading");
  assertEquals(decide(ledgerOf("failed"), {}, worst), "failed");
  const later: Ledger = { ...ledgerOf("failed"), run: null };
  assertEquals(decide(later, {}, worst), "failed");
  assertEquals(decide(later, { expiresAt: iso(START + 1) }, worst), "E_UUID_REUSED");
});

Deno.test("admitUpgrade() leaves the check of the id to the agent on a device that joins", () => {
  assertEquals(decide(EMPTY_LEDGER, {}, { deviceId: undefined }), "admit");
  assertEquals(decide({ ...ledgerOf("failed"), run: null }, {}, { deviceId: undefined }), "failed");
});

Deno.test("admitUpgrade() permanently refuses an attempt that can never run", () => {
  assertEquals(decide(EMPTY_LEDGER, { deviceId: "device-2" }), "E_WRONG_DEVICE");
  assertEquals([-1, 0, 1].map((ms) => decide(EMPTY_LEDGER, { expiresAt: iso(START + ms) })), [
    "E_EXPIRED",
    "E_EXPIRED",
    "admit",
  ]);
  const longest = START + TASK_DEADLINE_MAX_S * 1_000;
  assertEquals(
    [-1, 0, 1].map((ms) => decide(EMPTY_LEDGER, { createdAt: iso(START), expiresAt: iso(longest + ms) })),
    ["admit", "admit", "E_REQUEST_INVALID"],
  );
});

Deno.test("admitUpgrade() judges expiry by a sane clock that never goes backwards", () => {
  assertEquals(decide(EMPTY_LEDGER, { expiresAt: iso(START - 1) }, { nowMs: 1_000 }), "E_CLOCK_INSANE");
  const seen: Ledger = { ...EMPTY_LEDGER, clockMs: START + 60_000 };
  assertEquals(decide(seen, { expiresAt: iso(START + 30_000) }), "E_EXPIRED");
  assertEquals(decide(seen, { expiresAt: iso(START + 60_001) }), "admit");
  assertEquals(decide({ ...seen, clockMs: START + CLOCK_SKEW_MAX_MS + 1 }), "E_CLOCK_INSANE");
});

Deno.test("admitUpgrade() refuses an attempt that may have run before a repair lost the ledger", () => {
  const lostUntilMs = START - 60_000;
  const createdAt = (ms: number) => ({ createdAt: iso(lostUntilMs + CLOCK_SKEW_MAX_MS + ms) });
  const decisions = [-1, 0, 1].map((ms) => decide({ ...EMPTY_LEDGER, lostUntilMs }, createdAt(ms), { nowMs: START }));
  assertEquals(decisions, ["E_LEDGER_LOST", "E_LEDGER_LOST", "admit"]);
});

Deno.test("admitUpgrade() admits an attempt on a drifted clock, and not again after the ledger is lost", () => {
  const hourMs = 3_600_000;
  const attempt = { createdAt: iso(START), expiresAt: iso(START + 4 * hourMs) };
  const slowestMs = START - CLOCK_SKEW_MAX_MS;
  assertEquals(decide(EMPTY_LEDGER, attempt, { nowMs: slowestMs - 1 }), "E_CLOCK_INSANE");
  for (const nowMs of [slowestMs, START + 4 * hourMs - 1]) {
    assertEquals(decide(EMPTY_LEDGER, attempt, { nowMs }), "admit");
    const renewed = { ...EMPTY_LEDGER, clockMs: nowMs, lostUntilMs: nowMs };
    assertEquals(decide(renewed, attempt, { nowMs }), "E_LEDGER_LOST");
  }
});

Deno.test("admitUpgrade() defers an attempt for temporary obstacles", () => {
  assertEquals(decide(EMPTY_LEDGER, {}, { stopping: true }), "E_STOPPING");
  assertEquals(decide(EMPTY_LEDGER, {}, { quarantined: true }), "E_QUARANTINED");
  assertEquals(decide(EMPTY_LEDGER, {}, { agentUpgradeActive: true }), "E_BUSY");
  assertEquals(decide(ledgerOf("upgrading"), OTHER), "E_BUSY");
  assertEquals(decide(EMPTY_LEDGER, {}, { reserveComplete: false }), "E_NO_RESERVE");
  assertEquals(decide(ledgerOf("failed"), OTHER), "admit");
});

Deno.test("admitUpgrade() remembers attempts up to its limit, until they expire", () => {
  const full = (count: number, expiresAtMs: number): Ledger => ({
    ...EMPTY_LEDGER,
    entries: Array.from({ length: count }, (_, index) => ({
      attemptId: runUid(index + 100),
      attemptDigest: "a".repeat(64),
      phase: "failed",
      reason: "Interrupted",
      startedAt: iso(START - 1_000),
      at: iso(START - 1_000),
      expiresAt: iso(expiresAtMs),
    })),
  });
  assertEquals([LEDGER_ENTRIES_MAX - 1, LEDGER_ENTRIES_MAX].map((count) => decide(full(count, START + 1))), [
    "admit",
    "E_LEDGER_FULL",
  ]);
  assertEquals(decide(full(LEDGER_ENTRIES_MAX, START)), "admit");
});

const NOW = Date.UTC(2026, 5, 1);
const SANE = { nowMs: NOW, ledgerClockMs: 0, createdAtMs: NOW };

Deno.test("clockProblem() detects a clock that is unset, set back or behind the attempt", () => {
  const isImplausible = (facts: Partial<typeof SANE>) => clockProblem({ ...SANE, ...facts }) !== undefined;
  const early = (nowMs: number) => ({ nowMs, createdAtMs: nowMs });
  assertEquals(
    [CLOCK_EARLIEST_MS - 1, CLOCK_EARLIEST_MS, CLOCK_EARLIEST_MS + 1].map((at) => isImplausible(early(at))),
    [
      true,
      false,
      false,
    ],
  );
  const around = [-1, 0, 1].map((ms) => NOW + CLOCK_SKEW_MAX_MS + ms);
  assertEquals(around.map((ledgerClockMs) => isImplausible({ ledgerClockMs })), [false, false, true]);
  assertEquals(around.map((createdAtMs) => isImplausible({ createdAtMs })), [false, false, true]);
  assertEquals(isImplausible({ createdAtMs: 0 }), false);
});

Deno.test("hasExpired() uses the later of clock and ledger", () => {
  assertEquals([-1, 0, 1].map((ms) => hasExpired(NOW + ms, SANE)), [true, true, false]);
  assertEquals(hasExpired(NOW + 5, { ...SANE, ledgerClockMs: NOW + 5 }), true);
});
