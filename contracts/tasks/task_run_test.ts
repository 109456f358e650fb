import { assert, assertEquals } from "@std/assert";
import { assertRejected, assertStrictDecoder } from "../../testing/assert/strict_decoder.ts";
import { historyRecord, leftOut, planChunk, planManifest, taskRun } from "../../testing/samples/task_documents.ts";
import { decodeProblems } from "../../testing/decode_problems.ts";
import {
  FLEET_SIZE_MAX,
  TASK_DEADLINE_MAX_S,
  TASK_DEADLINE_MIN_S,
  TASK_LEFT_OUT_DOCUMENTS_MAX,
  TASK_PLAN_CHUNK_DEVICES_MAX,
  TASK_PLAN_CHUNKS_MAX,
} from "../core/limits.ts";
import {
  isTerminalRun,
  LEFT_OUT_REASONS,
  TASK_RUN_PHASES,
  TASK_RUN_REASONS,
  taskHistoryRecord,
  taskLeftOut,
  taskPlanChunk,
  taskPlanManifest,
  taskRunSpec,
  taskRunStatus,
} from "./task_run.ts";
import { pure } from "../../testing/pure.ts";

pure("a task run's status validates every field", () => {
  const awaitedDeployment = { name: "web", device: "pi-1" };
  assertStrictDecoder(taskRunStatus, {
    ...taskRun.status,
    awaitedDeployment,
    unprovenCanary: "pi-1",
    refusedCopy: true,
  });
});

pure("a task run's spec requires every member, with the right type", () => {
  for (const name of ["allowedGroups", "targetSelector", "deadlineSeconds"]) {
    const { [name]: _, ...rest } = taskRun.spec as Record<string, unknown>;
    assertRejected(taskRunSpec, rest, name);
    for (const wrong of [null, true, "text", 7.5]) assertRejected(taskRunSpec, { ...rest, [name]: wrong }, name);
  }
  assertEquals(taskRunSpec(taskRun.spec, ""), taskRun.spec);
});

pure("a task run's deadline is bounded", () => {
  const withDeadline = (deadlineSeconds: number) => ({ ...taskRun.spec, deadlineSeconds });
  for (
    const deadline of [
      TASK_DEADLINE_MIN_S,
      TASK_DEADLINE_MIN_S + 1,
      TASK_DEADLINE_MAX_S - 1,
      TASK_DEADLINE_MAX_S,
    ]
  ) assertEquals(taskRunSpec(withDeadline(deadline), "").deadlineSeconds, deadline);
  for (const deadline of [TASK_DEADLINE_MIN_S - 1, TASK_DEADLINE_MAX_S + 1, 0, -1]) {
    assertRejected(taskRunSpec, withDeadline(deadline), "deadlineSeconds");
  }
});

pure("a task run has exactly one workload, and a reboot takes no arguments", () => {
  const { systemUpgradeV1: _, ...neither } = taskRun.spec;
  const spec = { ...neither, rebootV1: {} };
  assertEquals(taskRunSpec(spec, ""), spec);
  assertRejected(taskRunSpec, { ...neither, rebootV1: { force: true } }, "rebootV1.force");
  for (const bad of [neither, { ...spec, systemUpgradeV1: {} }]) {
    assertEquals(decodeProblems(taskRunSpec, bad, "spec").map(({ message }) => message), [
      "spec: must have exactly one of systemUpgradeV1 and rebootV1",
    ]);
  }
});

pure("a task run's systemUpgradeV1 must be empty, wherever it is read", () => {
  const named = { ...taskRun.spec, systemUpgradeV1: { reboot: false } };
  assertRejected(taskRunSpec, named, "systemUpgradeV1.reboot");
  assertRejected(taskRunSpec, { ...taskRun.spec, systemUpgradeV1: { "a\nb": 1 } }, "systemUpgradeV1");
  assertRejected(taskRunSpec, { ...taskRun.spec, systemUpgradeV1: [] }, "systemUpgradeV1");
  assertEquals(decodeProblems(taskRunSpec, named).map(({ field }) => field), ["systemUpgradeV1.reboot"]);
});

pure("a task run's spec names unknown members", () => {
  const problems = decodeProblems(taskRunSpec, { ...taskRun.spec, concurrency: 5 });
  assertEquals(problems.map(({ field }) => field), ["concurrency"]);
});

pure("a task run's phases and reasons are closed lists", () => {
  assertEquals(TASK_RUN_PHASES.filter(isTerminalRun), ["Complete", "Failed"]);
  for (const reason of TASK_RUN_REASONS) taskRunStatus({ ...taskRun.status, reason }, "");
  assertRejected(taskRunStatus, { ...taskRun.status, reason: "Other" }, "reason");
  assertRejected(taskRunStatus, { ...taskRun.status, phase: "Cancelled" }, "phase");
});

pure("a task plan's manifest and chunk validate every field", () => {
  const targetSelector = { ...planManifest.spec.targetSelector, matchExpressions: [] };
  const full = { ...planManifest, baselineParts: 1, spec: { ...planManifest.spec, targetSelector } };
  assertStrictDecoder(taskPlanManifest, full, {
    anything: ["spec.targetSelector.matchExpressions"],
    neededByRule: ["spec.systemUpgradeV1"],
    excludedByRule: ["spec.rebootV1"],
  });
  assertStrictDecoder(taskPlanChunk, planChunk);
  assertStrictDecoder(taskLeftOut, leftOut);
});

pure("a task plan's manifest has at least one target, and no more canaries than targets", () => {
  assertEquals(taskPlanManifest({ ...planManifest, canaries: 3 }, "").canaries, 3);
  assertRejected(taskPlanManifest, { ...planManifest, canaries: 4 }, "canaries");
  assertRejected(taskPlanManifest, { ...planManifest, targets: 0 }, "targets");
  assertRejected(taskPlanManifest, { ...planManifest, chunks: [] }, "chunks");
});

pure("a task plan's chunks are bounded", () => {
  const [digest] = planManifest.chunks;
  for (const count of [TASK_PLAN_CHUNKS_MAX - 1, TASK_PLAN_CHUNKS_MAX]) {
    assertEquals(taskPlanManifest({ ...planManifest, chunks: Array(count).fill(digest) }, "").chunks.length, count);
  }
  assertRejected(
    taskPlanManifest,
    { ...planManifest, chunks: Array(TASK_PLAN_CHUNKS_MAX + 1).fill(digest) },
    "chunks",
  );
  const chunkOf = (count: number) => ({ ...planChunk, others: Array(count).fill("device-2") });
  for (const count of [TASK_PLAN_CHUNK_DEVICES_MAX - 1, TASK_PLAN_CHUNK_DEVICES_MAX]) {
    assertEquals(taskPlanChunk(chunkOf(count), "").others.length, count);
  }
  assertRejected(taskPlanChunk, chunkOf(TASK_PLAN_CHUNK_DEVICES_MAX + 1), "others");
  assertRejected(taskPlanChunk, { ...planChunk, index: TASK_PLAN_CHUNKS_MAX }, "index");
  assertEquals(TASK_PLAN_CHUNKS_MAX * TASK_PLAN_CHUNK_DEVICES_MAX, FLEET_SIZE_MAX);
  // Each reason may have a document that is not full.
  assert(TASK_LEFT_OUT_DOCUMENTS_MAX >= TASK_PLAN_CHUNKS_MAX + LEFT_OUT_REASONS.length);
});

pure("a task history record round-trips, and requires its counts", () => {
  assertEquals(taskHistoryRecord(historyRecord, ""), historyRecord);
  for (const name of ["runId", "name", "spec", "phase", "reason", "targets", "lateFailed", "completedAt"]) {
    const { [name]: _, ...rest } = { ...historyRecord } as Record<string, unknown>;
    assertRejected(taskHistoryRecord, rest, name);
  }
});
