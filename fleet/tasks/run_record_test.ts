import { assertEquals } from "@std/assert";
import { type TaskHistoryRecord, taskHistoryRecord } from "../../contracts/tasks/task_run.ts";
import { planManifest } from "../../testing/samples/task_documents.ts";
import { taskRun, waveCounts } from "../../testing/samples/task_samples.ts";
import {
  historyRecord,
  isNewerRecord,
  lateFromMs,
  recordOfInterruptedRun,
  recordOfUnplannedRun,
} from "./run_record.ts";
import { nextRunStatus } from "./run_state.ts";
import { pure } from "../../testing/pure.ts";

const RUN = taskRun({ createdAtMs: 1_000 });
const FACTS = {
  nowMs: 2_000,
  generation: 1,
  spec: RUN.spec,
  expiresAtMs: 61_000,
  canaries: waveCounts(),
  others: waveCounts({ targets: 2, released: 2, succeeded: 1 }),
} as const;

pure("historyRecord() records only a finished run", () => {
  assertEquals(historyRecord(RUN), null);
  const running = nextRunStatus(undefined, { ...FACTS, phase: "Running", reason: "AllReleased" });
  assertEquals(historyRecord({ ...RUN, status: running }), null);
  const end = { phase: "Failed", reason: "DeadlineExceeded", lastError: "d1: late" } as const;
  const record = historyRecord({ ...RUN, status: nextRunStatus(undefined, { ...FACTS, ...end }) });
  assertEquals(taskHistoryRecord(record, ""), record);
  assertEquals([record?.runId, record?.failed, record?.lateSucceeded, record?.lastError], [
    RUN.metadata.uid,
    1,
    0,
    "d1: late",
  ]);
});

pure("a deleted run's record shows the deletion and its devices' states", () => {
  const record = recordOfInterruptedRun(planManifest, {
    deletedAtMs: 5_000,
    canaries: waveCounts({ targets: 1, released: 1, succeeded: 1 }),
    others: waveCounts({ targets: 2, released: 2, failed: 1 }),
    lastError: "d3: DiskFull",
  });
  assertEquals(taskHistoryRecord(record, ""), record);
  const { completedAt, failed, name, phase, reason, released, succeeded } = record;
  assertEquals([name, phase, reason, released, succeeded, failed], [planManifest.name, "Running", "Deleted", 3, 1, 1]);
  assertEquals(completedAt, "1970-01-01T00:00:05.000Z");
  const early = recordOfUnplannedRun(RUN, 5_000);
  assertEquals(taskHistoryRecord(early, ""), early);
  assertEquals([early.phase, early.reason, early.targets], ["Planning", "Deleted", 0]);
});

pure("lateFromMs() is the deadline, or the run's end if that came first", () => {
  const ended = { ...recordOfUnplannedRun(RUN, 5_000), expiresAt: "1970-01-01T00:00:06.000Z" };
  assertEquals(lateFromMs(ended), 5_000);
  assertEquals(lateFromMs({ ...ended, completedAt: "1970-01-01T00:00:08.000Z" }), 6_000);
  assertEquals(lateFromMs({ expiresAt: ended.expiresAt }), 6_000);
});

pure("isNewerRecord() is true for more late results, or a newly finished run", () => {
  const record = (changes: Partial<TaskHistoryRecord>) => ({ ...recordOfUnplannedRun(RUN, 5_000), ...changes });
  assertEquals(isNewerRecord(record({}), record({})), false);
  assertEquals(isNewerRecord(record({ lateFailed: 1 }), record({})), true);
  assertEquals(isNewerRecord(record({}), record({ lateSucceeded: 1 })), false);
  assertEquals(isNewerRecord(record({ reason: "AllSucceeded" }), record({ lateFailed: 1 })), true);
  assertEquals(isNewerRecord(record({ lateFailed: 1 }), record({ reason: "AllSucceeded", lateFailed: 1 })), false);
});
