import { assertEquals } from "@std/assert";
import { planManifest } from "../../testing/samples/task_documents.ts";
import type { TaskResult } from "../../fleet/tasks/workload.ts";
import { RunProgress } from "./progress.ts";
import { pure } from "../../testing/pure.ts";

const made = () => new RunProgress({ manifest: planManifest, canaries: ["c1", "c2"], others: ["d1", "d2", "d3"] });
const ok: TaskResult = { kind: "succeeded", isLate: false };
const failed = (error: string): TaskResult => ({ kind: "failed", isLate: false, error });
const late: TaskResult = { kind: "succeeded", isLate: true };

pure("RunProgress only moves devices forward, and counts them in their wave", () => {
  const progress = made();
  assertEquals(progress.counts.canaries, { targets: 2, released: 0, succeeded: 0, failed: 0, partial: 0 });
  progress.release("c1");
  progress.release("c1");
  progress.recordResult("c1", ok, 1);
  progress.recordResult("c1", failed("afterwards"), 2);
  progress.recordResult("c1", { kind: "accepted" }, 3);
  assertEquals(progress.counts.canaries, { targets: 2, released: 1, succeeded: 1, failed: 0, partial: 0 });
  progress.recordResult("d1", failed("x"), 4);
  assertEquals(progress.counts.others, { targets: 3, released: 1, succeeded: 0, failed: 1, partial: 0 });
  assertEquals([progress.stateOf("c1"), progress.stateOf("c2"), progress.stateOf("d1")], [
    "succeeded",
    "waiting",
    "failed",
  ]);
});

pure("RunProgress ignores non-targets and non-results", () => {
  const progress = made();
  progress.release("other");
  progress.recordResult("other", ok, 1);
  progress.recordResult("c1", { kind: "ignored", problem: "x" }, 1);
  assertEquals(progress.counts.canaries.released, 0);
  assertEquals([progress.stateOf("other"), progress.hasEnded("other"), progress.stateOf("c1")], [
    undefined,
    false,
    "waiting",
  ]);
});

pure("RunProgress treats a late result as final, but counts it only as released", () => {
  const progress = made();
  progress.recordResult("d1", late, 1);
  progress.recordResult("d1", ok, 2);
  assertEquals(progress.counts.others, { targets: 3, released: 1, succeeded: 0, failed: 0, partial: 0 });
  assertEquals([progress.stateOf("d1"), progress.hasEnded("d1")], ["late", true]);
});

pure("RunProgress tracks the last counted result, success or failure", () => {
  const progress = made();
  progress.recordResult("c1", { kind: "accepted" }, 9);
  assertEquals(progress.lastResultMs, 0);
  progress.recordResult("c1", failed("x"), 7);
  progress.recordResult("d1", ok, 5);
  progress.recordResult("d2", late, 8);
  progress.recordResult("c1", ok, 9);
  assertEquals(progress.lastResultMs, 7);
});

pure("RunProgress picks the latest failure by broker time, in any arrival order", () => {
  const events: [string, number][] = [["d1", 5], ["d2", 9], ["d3", 9]];
  for (const order of [events, events.toReversed()]) {
    const progress = made();
    for (const [id, atMs] of order) progress.recordResult(id, failed(`${id} is bad`), atMs);
    assertEquals([progress.tally.lastError, progress.lastResultMs], ["d3: d3 is bad", 9]);
  }
});

pure("RunProgress lists unreleased devices in order, however it is iterated", () => {
  const progress = made();
  assertEquals([...progress.unreleased("others")], ["d1", "d2", "d3"]);
  progress.release("d2");
  assertEquals([...progress.unreleased("others")], ["d1", "d3"]);
  progress.release("d1");
  assertEquals([...progress.unreleased("others")], ["d3"]);
  assertEquals([...progress.unreleased("canaries")], ["c1", "c2"]);
  progress.release("d3");
  assertEquals([...progress.unreleased("others")], []);
  assertEquals([...progress.unreleased("others")], []);
});
