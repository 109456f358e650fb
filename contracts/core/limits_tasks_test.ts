/** The documents of tasks with all their fields at their limits fit where they are kept and through what they are sent. */
import { assertEquals, assertLess } from "@std/assert";
import {
  historyRecord,
  planChunk,
  planManifest,
  systemAttempt,
  systemSucceeded,
  taskRun,
} from "../../testing/samples/task_documents.ts";
import { BUCKET_SPECS, bucketMaxBytes, BUCKETS } from "../buckets.ts";
import {
  BUCKET_BASE_BYTES,
  BUCKET_HEADERS_MAX_BYTES,
  CAPABILITIES_MAX,
  COMMAND_NAME_MAX_CHARS,
  COMMAND_REPORT_MAX_BYTES,
  CONDITIONS_MAX,
  DETAIL_MAX_CHARS,
  DEVICE_ID_MAX_CHARS,
  FLEET_SIZE_MAX,
  GROUP_NAME_MAX_CHARS,
  GROUPS_MAX,
  LABEL_VALUE_MAX_CHARS,
  LABELS_MAX,
  PACKAGE_NAME_MAX_CHARS,
  PACKAGES_NAMED_MAX,
  POST_MORTEM_LINE_MAX_CHARS,
  RESOURCE_MAX_BYTES,
  RESOURCE_NAME_MAX_CHARS,
  SHORT_TEXT_MAX_CHARS,
  SOCKET_MESSAGE_MAX_BYTES,
  SYSTEM_ATTEMPT_MAX_BYTES,
  SYSTEM_STATUS_MAX_AGE_S,
  SYSTEM_STATUS_MAX_BYTES,
  TASK_HISTORY_MAX_BYTES,
  TASK_PLAN_CHUNK_DEVICES_MAX,
  TASK_PLAN_CHUNKS_MAX,
  TASK_PLAN_MAX_BYTES,
  TRANSITIONS_MAX,
} from "./limits.ts";
import { type CommandReport, systemUpgradeAttempt, systemUpgradeStatus } from "../updater/system_upgrade.ts";
import { taskHistoryRecord, taskPlanChunk, taskPlanManifest, taskRunSpec, taskRunStatus } from "../tasks/task_run.ts";
import { encodeUpdaterResponse, updaterState } from "../updater/updater_protocol.ts";
import { pure } from "../../testing/pure.ts";

function sizeBytes(document: unknown): number {
  return new TextEncoder().encode(JSON.stringify(document)).byteLength;
}

const NATS_MESSAGE_BYTES = 1_048_576;
/** The costliest text: each control character takes six bytes in JSON. */
const dense = (chars: number) => "\u0001".repeat(chars);
const short = "A".repeat(SHORT_TEXT_MAX_CHARS);
const longId = "d".repeat(DEVICE_ID_MAX_CHARS);
const digest = "a".repeat(64);
const longName = "n".repeat(RESOURCE_NAME_MAX_CHARS);

/** Lines of a number of bytes as JSON. */
function lines(bytes: number): string[] {
  const first = Math.min(bytes, POST_MORTEM_LINE_MAX_CHARS);
  return bytes <= first ? ["A".repeat(first)] : ["A".repeat(first), ...lines(bytes - first - '"",'.length)];
}

function largestReport(): CommandReport {
  const report = (chars: number): CommandReport => ({
    command: "c".repeat(COMMAND_NAME_MAX_CHARS),
    exitCode: 255,
    signal: short,
    timedOut: true,
    durationMs: Number.MAX_SAFE_INTEGER,
    lastLines: [...Array(4).fill(dense(POST_MORTEM_LINE_MAX_CHARS)), ...lines(chars)],
  });
  return report(COMMAND_REPORT_MAX_BYTES - sizeBytes(report(0)));
}

function largestStatus() {
  const group = {
    count: Number.MAX_SAFE_INTEGER,
    names: Array(PACKAGES_NAMED_MAX).fill("p".repeat(PACKAGE_NAME_MAX_CHARS)),
  };
  return systemUpgradeStatus({
    ...systemSucceeded,
    deviceId: longId,
    operation: short,
    phase: "failed",
    reason: short,
    failureClass: "environment",
    detail: dense(DETAIL_MAX_CHARS),
    error: dense(DETAIL_MAX_CHARS),
    transitions: Array(TRANSITIONS_MAX).fill({
      phase: "downloading",
      at: systemSucceeded.updatedAt,
      code: short,
    }),
    summary: {
      upgraded: group,
      installed: group,
      removed: group,
      kept: group,
      downloadedBytes: Number.MAX_SAFE_INTEGER,
      kernelBefore: short,
      kernelAfter: short,
      bootIdBefore: short,
      bootIdAfter: short,
      withoutSources: true,
      bootFallback: true,
      bootRisk: dense(DETAIL_MAX_CHARS),
      heldSettings: { version: short, offered: false },
      undone: false,
    },
    failedCommand: largestReport(),
    journalUnit: short,
    firstHeartbeat: { sequence: Number.MAX_SAFE_INTEGER, bootId: short, at: systemSucceeded.updatedAt },
  }, "");
}

pure("limits: a system status with every field at its limit fits its bucket, with room for a newer writer's", () => {
  assertLess(sizeBytes(largestStatus()), SYSTEM_STATUS_MAX_BYTES * 0.9);
  const largest = systemUpgradeAttempt({ ...systemAttempt, deviceId: longId }, "");
  assertLess(sizeBytes(largest) * 4, SYSTEM_ATTEMPT_MAX_BYTES);
});

pure("limits: a state with two system statuses fits one socket message", () => {
  const status = largestStatus();
  const state = updaterState({
    updaterVersion: "1.3.0",
    capabilities: Array(CAPABILITIES_MAX).fill(short),
    busy: true,
    quarantined: true,
    transaction: null,
    systemUpgrade: status,
  }, "");
  const answer = encodeUpdaterResponse({ ok: true, state, systemUpgrade: status });
  assertLess(sizeBytes(answer), SOCKET_MESSAGE_MAX_BYTES / 4);
});

/** A run's spec with every group and label that there may be. */
function largestSpec() {
  const labels = Object.fromEntries(Array.from({ length: LABELS_MAX }, (_, index) => [
    `${String(index).padStart(3, "p").padEnd(RESOURCE_NAME_MAX_CHARS, "p")}/${"n".repeat(63)}`,
    "A".repeat(LABEL_VALUE_MAX_CHARS),
  ]));
  const groups = Array.from(
    { length: GROUPS_MAX },
    (_, index) => `${index}`.padEnd(GROUP_NAME_MAX_CHARS, "g"),
  );
  const spec = taskRunSpec({ ...taskRun.spec, allowedGroups: groups, targetSelector: { matchLabels: labels } }, "");
  return { labels, spec };
}

pure("limits: the fullest chunk and the longest manifest fit their bucket, and one NATS message", () => {
  const chunk = taskPlanChunk({
    ...planChunk,
    canaries: Array(TASK_PLAN_CHUNK_DEVICES_MAX / 2).fill(longId),
    others: Array(TASK_PLAN_CHUNK_DEVICES_MAX / 2).fill(longId),
  }, "");
  assertLess(sizeBytes(chunk), TASK_PLAN_MAX_BYTES * 0.9);
  const manifest = taskPlanManifest({
    ...planManifest,
    name: longName,
    spec: largestSpec().spec,
    operation: short,
    targets: FLEET_SIZE_MAX,
    canaries: FLEET_SIZE_MAX,
    chunks: Array(TASK_PLAN_CHUNKS_MAX).fill(digest),
  }, "");
  assertLess(sizeBytes(manifest), TASK_PLAN_MAX_BYTES * 0.9);
  assertLess(TASK_PLAN_MAX_BYTES * 2, NATS_MESSAGE_BYTES);
});

pure("limits: a run with every field at its limit fits the embedded store, and its record the history", () => {
  const { labels, spec } = largestSpec();
  const lastError = dense(DETAIL_MAX_CHARS);
  const conditions = Array(CONDITIONS_MAX).fill({ ...taskRun.status.conditions[0], message: lastError });
  const status = taskRunStatus({ ...taskRun.status, lastError, conditions }, "");
  const metadata = { ...taskRun.metadata, name: longName, labels };
  assertLess(sizeBytes({ ...taskRun, metadata, spec, status }), RESOURCE_MAX_BYTES);
  const record = taskHistoryRecord({ ...historyRecord, name: longName, spec, lastError }, "");
  assertLess(sizeBytes(record), TASK_HISTORY_MAX_BYTES * 0.9);
});

pure("limits: the largest fleet's statuses of one run a day fit for their retention period", () => {
  const runsKept = SYSTEM_STATUS_MAX_AGE_S / (24 * 3_600);
  // Subject, headers and the server's own record of a message: 161 bytes with nats-server 2.10.
  const recordBytes = 192;
  const upgraded = {
    count: 60,
    names: Array.from({ length: PACKAGES_NAMED_MAX }, (_, index) => `libexample-package${index}-0`),
  };
  const status = systemUpgradeStatus({ ...systemSucceeded, summary: { ...systemSucceeded.summary, upgraded } }, "");
  const spec = BUCKET_SPECS.find(({ name }) => name === BUCKETS.systemUpgradeStatus);
  assertLess((sizeBytes(status) + recordBytes) * runsKept, spec?.bytesPerDevice ?? 0);
});

pure("limits: an average fleet's intents and plans fit their buckets", () => {
  const intents = BUCKET_SPECS.find(({ name }) => name === BUCKETS.systemUpgradeIntent);
  assertLess(sizeBytes(systemAttempt) + BUCKET_HEADERS_MAX_BYTES, intents?.bytesPerDevice ?? 0);
  const plan = BUCKET_SPECS.find(({ name }) => name === BUCKETS.taskPlan);
  const idBytes = "device-00001".length + 3;
  assertLess(
    idBytes * 32 * FLEET_SIZE_MAX,
    plan === undefined ? 0 : bucketMaxBytes(plan, FLEET_SIZE_MAX),
  );
  assertEquals(plan?.baseBytes, BUCKET_BASE_BYTES);
});
