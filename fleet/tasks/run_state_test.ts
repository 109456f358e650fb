import { assert, assertEquals } from "@std/assert";
import { type TaskRunPhase, taskRunStatus } from "../../contracts/tasks/task_run.ts";
import { taskRun, waveCounts } from "../../testing/samples/task_samples.ts";
import { planManifest } from "../../testing/samples/task_documents.ts";
import {
  decidePlanning,
  decideRun,
  isAuthorized,
  nextRunStatus,
  runDeadlineMs,
  type RunFacts,
  runningReason,
  type RunStatusFacts,
  type WaveCounts,
} from "./run_state.ts";
import { pure } from "../../testing/pure.ts";

const DEADLINE_MS = 1_000;

/** Every state of a wave of up to `most` devices: what is released and ended is among what is there. */
function* waves(most: number): Generator<WaveCounts> {
  for (let targets = 0; targets <= most; targets++) {
    for (let released = 0; released <= targets; released++) {
      for (let succeeded = 0; succeeded <= released; succeeded++) {
        for (let failed = 0; succeeded + failed <= released; failed++) {
          for (let partial = 0; partial <= failed; partial++) yield { targets, released, succeeded, failed, partial };
        }
      }
    }
  }
}

function* everyState(): Generator<RunFacts> {
  for (const canaries of waves(3)) {
    for (const others of waves(3)) {
      if (canaries.targets + others.targets === 0) continue;
      for (const nowMs of [0, DEADLINE_MS - 1, DEADLINE_MS, DEADLINE_MS + 1]) {
        yield { nowMs, expiresAtMs: DEADLINE_MS, canaries, others };
      }
    }
  }
}

pure("decideRun() keeps the run's invariants in every state", () => {
  let states = 0;
  for (const facts of everyState()) {
    states++;
    const decision = decideRun(facts);
    const { canaries, nowMs, others } = facts;
    const what = JSON.stringify({ facts, decision });
    const allDone = canaries.succeeded + canaries.partial === canaries.targets;
    if (decision.kind === "release") {
      assert(nowMs < DEADLINE_MS, `nothing is released at the deadline: ${what}`);
      assertEquals(canaries.failed, canaries.partial, what);
      assert(facts[decision.wave].released < facts[decision.wave].targets, what);
      if (decision.wave === "others") assert(allDone, `others before every canary succeeded: ${what}`);
    }
    if (decision.kind === "complete") {
      assert(
        canaries.succeeded === canaries.targets && others.succeeded === others.targets,
        `complete without every success: ${what}`,
      );
    }
    if (decision.kind === "wait") {
      assert(decision.untilMs === DEADLINE_MS && nowMs < DEADLINE_MS, `waits for ever: ${what}`);
      const released = canaries.released + (allDone ? others.released : 0);
      assertEquals(
        released,
        canaries.targets + (allDone ? others.targets : 0),
        `waits with a wave to release: ${what}`,
      );
    }
    if (canaries.failed > canaries.partial) assertEquals(decision, { kind: "fail", reason: "CanaryFailed" }, what);
    if (decision.kind === "fail" && decision.reason === "DevicesFailed") {
      assertEquals(
        canaries.succeeded + canaries.partial + others.succeeded + others.failed,
        canaries.targets + others.targets,
        what,
      );
    }
    if (nowMs >= DEADLINE_MS) assert(decision.kind === "complete" || decision.kind === "fail", what);
  }
  assert(states > 4_000, `${states}`);
});

const wave = (targets: number, released = 0, succeeded = 0, failed = 0): WaveCounts => ({
  targets,
  released,
  succeeded,
  failed,
  partial: 0,
});
const none = wave(0);

pure("decideRun() takes a run through each step", () => {
  const step = (canaries: WaveCounts, others: WaveCounts, nowMs = 0) =>
    decideRun({ nowMs, expiresAtMs: DEADLINE_MS, canaries, others });
  const wait = { kind: "wait", untilMs: DEADLINE_MS } as const;
  assertEquals(step(wave(2), wave(3)), { kind: "release", wave: "canaries" });
  assertEquals(step(wave(2, 1), wave(3)), { kind: "release", wave: "canaries" });
  assertEquals(step(wave(2, 2), wave(3)), wait);
  assertEquals(step(wave(2, 2, 1), wave(3)), wait);
  assertEquals(step(wave(2, 2, 2), wave(3)), { kind: "release", wave: "others" });
  assertEquals(step(wave(2, 2, 2), wave(3, 3)), wait);
  // A failed one of the others waits for the rest.
  assertEquals(step(wave(2, 2, 2), wave(3, 3, 1, 1)), wait);
  assertEquals(step(wave(2, 2, 2), wave(3, 3, 2, 1)), { kind: "fail", reason: "DevicesFailed" });
  assertEquals(step(wave(2, 2, 2), wave(3, 3, 3)), { kind: "complete" });
});

pure("decideRun() releases all at once without canaries, and completes a canary-only run", () => {
  const step = (canaries: WaveCounts, others: WaveCounts, nowMs = 0) =>
    decideRun({ nowMs, expiresAtMs: DEADLINE_MS, canaries, others });
  assertEquals(step(none, wave(3)), { kind: "release", wave: "others" });
  assertEquals(step(wave(2, 2, 2), none), { kind: "complete" });
  assertEquals(step(wave(2, 2, 1, 1), none), { kind: "fail", reason: "CanaryFailed" });
});

pure("decideRun() ends a run at its deadline", () => {
  const at = (canaries: WaveCounts, others: WaveCounts) =>
    decideRun({ nowMs: DEADLINE_MS, expiresAtMs: DEADLINE_MS, canaries, others });
  assertEquals(at(wave(2, 2, 1), wave(3)), { kind: "fail", reason: "CanaryTimedOut" });
  assertEquals(at(wave(2), wave(3)), { kind: "fail", reason: "CanaryTimedOut" });
  assertEquals(at(wave(2, 2, 2), wave(3, 3, 2)), { kind: "fail", reason: "DeadlineExceeded" });
  assertEquals(at(none, wave(3, 3, 1, 1)), { kind: "fail", reason: "DeadlineExceeded" });
  // Results that came in time and are read after the deadline.
  assertEquals(at(none, wave(3, 3, 3)), { kind: "complete" });
});

pure("decidePlanning() distinguishes unknown targets from no targets", () => {
  const decide = (targets: number | null, nowMs = 0) =>
    decidePlanning({ nowMs, expiresAtMs: DEADLINE_MS, targets, targetsMax: 10 });
  assertEquals(decide(null), { kind: "retry" });
  assertEquals(decide(0), { kind: "fail", reason: "NoTargets" });
  for (const targets of [1, 9, 10]) assertEquals(decide(targets), { kind: "freeze" });
  assertEquals(decide(11), { kind: "fail", reason: "TooManyTargets" });
  const without = { nowMs: 0, expiresAtMs: DEADLINE_MS, targetsMax: 10, lacksCanary: true };
  assertEquals(decidePlanning({ ...without, targets: 5 }), { kind: "fail", reason: "CanaryIncapable" });
  assertEquals(decidePlanning({ ...without, targets: 0 }), { kind: "fail", reason: "NoTargets" });
  for (const targets of [null, 0, 5, 11]) {
    assertEquals(decide(targets, DEADLINE_MS), { kind: "fail", reason: "DeadlineExceeded" });
  }
});

pure("isAuthorized() requires an existing device with at least one matching group", () => {
  assert(isAuthorized(["a", "b"], ["b", "c"]));
  assert(!isAuthorized(["a"], ["b"]));
  assert(!isAuthorized(["a"], []));
  assert(!isAuthorized(["a"], null));
});

const RUN = taskRun({ createdAtMs: 1_000 });
const facts = (
  phase: TaskRunPhase,
  reason: RunStatusFacts["reason"],
  changes: Partial<RunStatusFacts> = {},
): RunStatusFacts => ({
  nowMs: 2_000,
  generation: 1,
  spec: RUN.spec,
  phase,
  reason,
  expiresAtMs: runDeadlineMs(RUN),
  canaries: waveCounts(),
  others: waveCounts(),
  ...changes,
});

pure("nextRunStatus() has no counts while planning, and clears its error once running", () => {
  const status = nextRunStatus(undefined, facts("Planning", "WaitingForGroups", { lastError: "d1: no groups" }));
  assertEquals(taskRunStatus(status, ""), status);
  assertEquals([status.targets, status.startedAt, status.completedAt, status.lastError], [
    0,
    undefined,
    undefined,
    "d1: no groups",
  ]);
  assertEquals(status.expiresAt, "1970-01-01T01:00:01.000Z");
  for (const [phase, reason] of [["Running", "AllReleased"], ["Complete", "AllSucceeded"]] as const) {
    assertEquals("lastError" in nextRunStatus(status, facts(phase, reason)), false);
  }
});

pure(
  "nextRunStatus() puts an unlisted cause only in the condition, for older readers",
  () => {
    const waitsFor = "waiting for updaters to report their capabilities: d1";
    const waiting = nextRunStatus(undefined, facts("Planning", "WaitingForUpdaters", { waitsFor }));
    assertEquals(taskRunStatus(waiting, ""), waiting);
    const [, complete] = waiting.conditions ?? [];
    assertEquals([waiting.reason, complete?.reason, complete?.message], [undefined, "WaitingForUpdaters", waitsFor]);
    const releasing = nextRunStatus(undefined, facts("Running", "Releasing", { others: waveCounts({ targets: 2 }) }));
    assertEquals([releasing.reason, releasing.conditions?.[1]?.reason], [undefined, "Releasing"]);
  },
);

pure("runningReason() counts a device as released only once it has an intent", () => {
  const reason = (canaries: number[], others: number[]) => {
    const [wave, rest] = [canaries, others].map(([targets = 0, released = 0, succeeded = 0]) =>
      waveCounts({ targets, released, succeeded })
    );
    return runningReason(wave ?? waveCounts(), rest ?? waveCounts());
  };
  assertEquals([reason([], [3]), reason([], [3, 2]), reason([], [3, 3])], ["Releasing", "Releasing", "AllReleased"]);
  assertEquals([reason([2], [3]), reason([2, 1], [3])], ["Releasing", "Releasing"]);
  assertEquals([reason([2, 2, 1], [3]), reason([2, 2, 2], [3, 1])], ["CanariesReleased", "Releasing"]);
  assertEquals(reason([2, 2, 2], [3, 3]), "AllReleased");
});

pure("nextRunStatus() counts both waves", () => {
  const status = nextRunStatus(
    undefined,
    facts("Running", "AllReleased", {
      manifest: planManifest,
      canaries: waveCounts({ targets: 2, released: 2, succeeded: 2 }),
      others: waveCounts({ targets: 5, released: 3, succeeded: 1, failed: 1 }),
    }),
  );
  const { canaries, failed, incapable, released, startedAt, succeeded, targets } = status;
  assertEquals([targets, canaries, released, succeeded, failed, incapable], [7, 2, 5, 3, 1, 1]);
  assertEquals([startedAt, status.expiresAt], [planManifest.createdAt, planManifest.expiresAt]);
  assertEquals(
    status.conditions?.map(({ type, status, reason, message }) => [type, status, reason, message]),
    [
      ["Accepted", "True", "Accepted", "the spec is understood"],
      ["Complete", "Unknown", "AllReleased", "3 of 7 targets succeeded, 1 failed, 2 not released"],
      ["Reconciling", "True", "RunActive", "the task has not ended"],
    ],
  );
});

pure("nextRunStatus() fails late and silent devices at the deadline, but not unreleased ones", () => {
  const waves = {
    canaries: waveCounts({ targets: 1, released: 1, succeeded: 1 }),
    others: waveCounts({ targets: 5, released: 4, succeeded: 1, failed: 1 }),
  };
  assertEquals(nextRunStatus(undefined, facts("Failed", "DeadlineExceeded", waves)).failed, 3);
  assertEquals(nextRunStatus(undefined, facts("Failed", "DevicesFailed", waves)).failed, 1);
  assertEquals(nextRunStatus(undefined, facts("Failed", "TargetRevoked", waves)).failed, 1);
});

pure("nextRunStatus() explains in its conditions why a run never started", () => {
  const lastError = "not started: it was restored from a backup";
  const { conditions } = nextRunStatus(undefined, facts("Failed", "PlanLost", { lastError }));
  assertEquals(conditions?.slice(1).map(({ message }) => message), [lastError, `PlanLost: ${lastError}`]);
});

pure("nextRunStatus() reports an unsupported selector in a condition", () => {
  const spec = { ...RUN.spec, targetSelector: { matchExpressions: [] } };
  const status = nextRunStatus(undefined, facts("Failed", "NoTargets", { spec }));
  assertEquals(status.conditions?.[0]?.reason, "MatchExpressionsUnsupported");
  assertEquals(status.conditions?.[1]?.message, "the task has no targets");
  assertEquals(status.completedAt, "1970-01-01T00:00:02.000Z");
});

pure("nextRunStatus() has the same size for any number of devices", () => {
  const size = (targets: number) =>
    JSON.stringify(nextRunStatus(undefined, facts("Running", "AllReleased", { others: waveCounts({ targets }) })))
      .replaceAll(/\d+/g, "0").length;
  assertEquals(size(1), size(100_000));
});

pure("runDeadlineMs() adds the deadline to the creation time", () => {
  assertEquals(runDeadlineMs(taskRun({ createdAtMs: 5_000, spec: { deadlineSeconds: 60 } })), 65_000);
});
