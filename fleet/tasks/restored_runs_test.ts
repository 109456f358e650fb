import { assertEquals, assertStringIncludes } from "@std/assert";
import type { TaskRun, TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import { SCHEDULE_UID_LABEL, type TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { endedStatus, runSpec, taskRun } from "../../testing/samples/task_samples.ts";
import { openRunName, runName } from "../schedules/schedule_plan.ts";
import { taskAdvice } from "./kind.ts";
import { isRefusedCopy, type RunOrigins, whyNotToStart } from "./restored_runs.ts";

const { apiVersion, metadata } = taskRun();
const before = (ms: number) => new Date(Date.parse(metadata.creationTimestamp) - ms).toISOString();

function judge(changes: Partial<TaskRun["metadata"]>, origins: Partial<RunOrigins> = {}, status?: TaskRunStatus) {
  const run: TaskRun = { apiVersion, kind: "TaskRun", metadata: { ...metadata, ...changes }, spec: runSpec() };
  return whyNotToStart({ ...run, ...(status && { status }) }, {
    openRunOf: () => Promise.resolve(undefined),
    storeFilledAt: () => undefined,
    namesakeCreatedAt: () => Promise.resolve(undefined),
    ...origins,
  });
}

Deno.test("a run that Velero restored does not start, and its advice says that it is a copy", async () => {
  const lastError = await judge({ labels: { "velero.io/restore-name": "monday" } }) ?? "";
  assertStringIncludes(lastError, "restored from a backup");
  const status: TaskRunStatus = { ...endedStatus(0), phase: "Failed", reason: "PlanLost", lastError };
  assertStringIncludes(taskAdvice({ ...taskRun(), status })[0]?.problem ?? "", "is a copy");
});

Deno.test("a refused copy is known by its status field, or by the error that an older operator stored", () => {
  const lost: TaskRunStatus = { ...endedStatus(0), phase: "Failed", reason: "PlanLost", lastError: "any words" };
  assertEquals(isRefusedCopy(lost), false);
  assertEquals(isRefusedCopy({ ...lost, refusedCopy: true }), true);
  assertEquals(isRefusedCopy({ ...lost, lastError: "not started: it is a copy" }), true);
});

Deno.test("a schedule's run starts only if the schedule has claimed it", async () => {
  const claim = { dueAt: before(0), manual: false, expiresAt: before(-1) };
  const spec = { schedule: { daily: { at: "02:00" } }, template: runSpec() };
  const claiming: TaskSchedule = { apiVersion, kind: "TaskSchedule", metadata, spec, status: { claim } };
  const openRunOf = () => Promise.resolve(openRunName(claiming));
  const own = { name: runName(metadata, claim), labels: { [SCHEDULE_UID_LABEL]: metadata.uid } };
  assertEquals(await judge(own, { openRunOf }), undefined);
  assertStringIncludes(await judge({ ...own, name: "earlier" }, { openRunOf }) ?? "", "never claimed");
  assertStringIncludes(await judge(own) ?? "", "never claimed");
  // Its schedule was deleted while it waited.
  assertEquals(await judge(own, {}, { ...endedStatus(0), phase: "Planning", reason: "WaitingForGroups" }), undefined);
});

Deno.test("a name that has run before is refused only while a cluster is being filled again", async () => {
  const cases = [
    [3_599_999, 9_000_000, true],
    [3_600_000, 9_000_000, false],
    // It ran, or was refused, in this very cluster.
    [60_000, 60_000, false],
    [60_000, undefined, false],
    [undefined, 9_000_000, false],
  ] as const;
  for (const [filledMs, ranMs, isRefused] of cases) {
    const refusal = await judge({}, {
      storeFilledAt: () => filledMs && before(filledMs),
      namesakeCreatedAt: () => Promise.resolve(ranMs && before(ranMs)),
    });
    assertEquals(refusal !== undefined, isRefused, `${filledMs} ${ranMs}`);
  }
});
