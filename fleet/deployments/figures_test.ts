import { assertEquals } from "@std/assert";
import { SECRET_PROBLEMS_MAX } from "../../contracts/rollouts/value_change.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { FAILED, instantAfter, openRecord, target } from "../../testing/samples/rollout_samples.ts";
import type { Target } from "../rollout/target.ts";
import { entryContent, workloadEntry } from "./entries.ts";
import { showsValues, surveyOf } from "./figures.ts";
import type { Report } from "./reports.ts";
import { type DeploymentStanding, workloadStanding } from "./standing.ts";

const RESOURCE = deployment({ name: "web" });
const EARLIER = { podmanV0: { containers: [{ name: "app", image: "registry.example/app:earlier" }] } };

function reporting(changes: Partial<Report>, spec: typeof EARLIER | typeof RESOURCE.spec = RESOURCE.spec) {
  const report: Report = { generation: 1, phase: "ready", receivedAtMs: 1_000, ...changes };
  return workloadStanding(RESOURCE, entryContent(workloadEntry(RESOURCE, spec, 1)), report);
}

function survey(standings: Record<string, DeploymentStanding>) {
  return surveyOf(new Map(Object.entries(standings)));
}

Deno.test("the latest error comes from the present workload, with ties broken by ID", () => {
  const failed = (error: string, receivedAtMs: number) => reporting({ phase: "failed", error, receivedAtMs });
  const all = { d1: failed("first", 1_000), d3: failed("same time", 2_000), d2: failed("same time too", 2_000) };
  assertEquals(survey(all).tally.lastError, "d3: same time");
  assertEquals(survey({ ...all, d3: reporting({}) }).tally.lastError, "d2: same time too");
  assertEquals(survey({ d1: reporting({ phase: "failed", error: "old" }, EARLIER) }).tally.lastError, undefined);
});

Deno.test("of two held rollouts, the status shows the one that the failures are the fault of, or else the later one", () => {
  const hold = { id: "h", reason: "CanaryFailed", message: "failed" };
  const records = { values: openRecord({ hold }), version: openRecord({ hold, startedAt: instantAfter(1) }) };
  const staged = { resource: RESOURCE, workloadGeneration: 1, stable: [], records };
  const shows = (version: Partial<Target>) =>
    showsValues(staged, [{ ...reporting({}), values: target(FAILED), version: target(version) }]);
  assertEquals([shows({ ...FAILED, fault: "device" }), shows(FAILED)], [true, false]);
});

Deno.test("each target is ready, failed or pending, and a pending one is due if it is online and not on hold", () => {
  const { counts } = survey({
    ready: { ...reporting({}), version: target() },
    failed: { ...reporting({ phase: "failed" }), version: target() },
    starting: { ...reporting({ phase: "progressing" }), version: target() },
    waiting: { ...reporting({}, EARLIER), version: target() },
    offline: { ...reporting({}, EARLIER), version: target({ isOnline: false }) },
    held: { ...reporting({}, EARLIER), version: target({ isOnHold: true }) },
  });
  assertEquals(counts, { targets: 6, ready: 1, failed: 1, pending: 4, waiting: 3, due: 2 });
  assertEquals(survey({}).counts, { targets: 0, ready: 0, failed: 0, pending: 0, waiting: 0, due: 0 });
});

Deno.test("problems with secrets are counted by device, sorted by reason and secret, and cut off at the limit", () => {
  const notSet = (secret: string) => ({ reason: "NotSet", secret } as const);
  const overlap = { reason: "GroupsOverlap", secret: "z" } as const;
  const { secretProblems } = survey({
    d1: { ...reporting({}), secretProblems: [notSet("b"), overlap] },
    d2: { ...reporting({}), secretProblems: [notSet("a"), notSet("b")] },
  });
  assertEquals(secretProblems, [{ ...overlap, devices: 1 }, { ...notSet("a"), devices: 1 }, {
    ...notSet("b"),
    devices: 2,
  }]);

  const many = Array.from({ length: SECRET_PROBLEMS_MAX + 1 }, (_, index) => notSet(`s${index}`));
  assertEquals(survey({ d1: { ...reporting({}), secretProblems: many } }).secretProblems?.length, SECRET_PROBLEMS_MAX);
});
