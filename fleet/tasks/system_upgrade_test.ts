import { assertEquals } from "@std/assert";
import { SYSTEM_UPGRADE_PHASES, type SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { runId, systemFailed, systemSucceeded } from "../../testing/samples/task_documents.ts";
import { systemUpgrade } from "./system_upgrade.ts";
import { readResult } from "./workload.ts";
import { pure } from "../../testing/pure.ts";

const KEY = { deviceId: "device-1", runId };
const DEADLINE_MS = 10_000;

function judge(status: SystemUpgradeStatus, receivedAtMs = 9_000) {
  const value = new TextEncoder().encode(JSON.stringify(status));
  return readResult(systemUpgrade, { key: "", value, revision: 1, receivedAtMs, deleted: false }, KEY, DEADLINE_MS);
}

pure("system upgrade: every phase is judged before and at the deadline", () => {
  for (const phase of SYSTEM_UPGRADE_PHASES) {
    for (const atMs of [DEADLINE_MS - 1, DEADLINE_MS, DEADLINE_MS + 1]) {
      const result = judge({ ...systemSucceeded, phase }, atMs);
      const kind = phase === "succeeded" || phase === "failed" ? phase : "accepted";
      assertEquals(result.kind, kind);
      if (result.kind === "succeeded" || result.kind === "failed") assertEquals(result.isLate, atMs >= DEADLINE_MS);
    }
  }
});

pure("system upgrade: a success counts only with a heartbeat from a new boot", () => {
  const { firstHeartbeat, ...without } = systemSucceeded;
  assertEquals(judge(without).kind, "accepted");
  const bootId = systemSucceeded.summary?.bootIdBefore ?? "";
  const early = { ...systemSucceeded, firstHeartbeat: { sequence: 7, at: firstHeartbeat?.at ?? "", bootId } };
  assertEquals(judge(early).kind, "accepted");
  // Nothing was to be done, so that it was not rebooted.
  assertEquals(judge({ ...early, reason: "NothingToDo" }).kind, "succeeded");
  const { summary: _, ...bare } = early;
  assertEquals(judge(bare).kind, "succeeded");
});

pure("system upgrade: a reboot is no success, even if an older agent has added a heartbeat to it", () => {
  assertEquals(judge({ ...systemSucceeded, operation: "RebootV1" }).kind, "accepted");
});

pure("system upgrade: a status of another attempt, run or device is ignored", () => {
  const other = "7d2f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4e";
  for (const changes of [{ attemptId: other }, { runId: other }, { deviceId: "device-2" }]) {
    for (const status of [systemSucceeded, systemFailed]) {
      assertEquals(judge({ ...status, ...changes }).kind, "ignored", JSON.stringify(changes));
    }
  }
});

pure("system upgrade: one line says why it failed", () => {
  const errorOf = (status: SystemUpgradeStatus) => {
    const result = judge(status);
    return result.kind === "failed" ? result.error : result.kind;
  };
  assertEquals(errorOf(systemFailed), "IndexRefreshFailed: apt-get update: Could not resolve 'deb.example'");
  const { error: _, ...withoutError } = systemFailed;
  assertEquals(errorOf(withoutError), "IndexRefreshFailed: 3 tries within 6 minutes");
  const { detail: __, ...withReason } = withoutError;
  assertEquals(errorOf(withReason), "IndexRefreshFailed");
  const { reason: ___, ...bare } = withReason;
  assertEquals(errorOf(bare), "it failed");
  assertEquals(errorOf({ ...systemFailed, error: "x".repeat(1_024) }).length, 1_024);
});
