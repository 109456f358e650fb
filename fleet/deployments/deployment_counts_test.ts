import { assertEquals } from "@std/assert";
import { DEPLOYMENT_PHASES } from "../../contracts/fleet_deployment.ts";
import { seededRandom } from "../../testing/seeded_random.ts";
import { type Contribution, DeploymentCounts, entryState, type ReportedState } from "./deployment_counts.ts";

function report(changes: Partial<ReportedState> = {}): ReportedState {
  return { generation: 1, phase: "ready", receivedAtMs: 1_000, ...changes };
}

/** Each generation has a workload of its own. */
function told(generation: number, said: ReportedState | null, isAvailable = true): Contribution {
  return { identity: `w${generation}`, generation, report: said, isAvailable };
}

Deno.test("a target is ready or failed only if it reports on the generation in its entry", () => {
  assertEquals(entryState(2, report({ generation: 2 })), "ready");
  assertEquals(entryState(2, report({ generation: 2, phase: "failed" })), "failed");
  assertEquals(entryState(2, report({ generation: 2, phase: "progressing" })), "pending");
  assertEquals(entryState(2, report({ generation: 1 })), "pending");
  assertEquals(entryState(2, report({ generation: 1, phase: "failed" })), "pending");
  assertEquals(entryState(2, null), "pending");
  // A device that cannot read its entry names no generation.
  const refused = { phase: "failed", receivedAtMs: 1 } as const;
  assertEquals([entryState(2, refused), entryState(2, { ...refused, phase: "pending" })], [
    "failed",
    "pending",
  ]);
});

Deno.test("the latest error comes from the present workload, with ties broken by ID", () => {
  const counts = new DeploymentCounts();
  const failed = (error: string, receivedAtMs: number, generation = 1): Contribution =>
    told(generation, report({ phase: "failed", generation, error, receivedAtMs }));
  counts.move("u", "d1", undefined, failed("first", 1_000));
  counts.move("u", "d3", undefined, failed("same time", 2_000));
  counts.move("u", "d2", undefined, failed("same time too", 2_000));
  assertEquals(counts.lastErrorOf("u", "w1"), "d3: same time");
  counts.move("u", "d3", failed("same time", 2_000), told(1, report()));
  assertEquals(counts.lastErrorOf("u", "w1"), "d2: same time too");
  assertEquals(counts.lastErrorOf("u", "w2"), undefined);
  assertEquals(counts.countsOf("u", "w2"), { targets: 3, ready: 0, failed: 0, pending: 3, waiting: 3, due: 3 });
  assertEquals(counts.countsOf("v", "w1"), { targets: 0, ready: 0, failed: 0, pending: 0, waiting: 0, due: 0 });
});

Deno.test("a repeated update changes no count", () => {
  const counts = new DeploymentCounts();
  const ready: Contribution = told(1, report());
  assertEquals(counts.move("u", "d1", undefined, ready), true);
  assertEquals(counts.move("u", "d1", ready, told(1, report({ receivedAtMs: 9_000 }))), false);
  assertEquals(counts.move("u", "d1", undefined, undefined), false);
});

Deno.test("incremental counts match a full recount for any assignments and reports", () => {
  const seed = Math.floor(Math.random() * 2 ** 31);
  const random = seededRandom(seed);
  const pick = (below: number) => Math.floor(random() * below);
  const counts = new DeploymentCounts();
  const present = new Map<string, Contribution>();
  for (let step = 0; step < 3_000; step++) {
    const key = `${["u", "v"][pick(2)]} d${pick(20)}`;
    const [uid = "", id = ""] = key.split(" ");
    const phase = DEPLOYMENT_PHASES[pick(DEPLOYMENT_PHASES.length)] ?? "pending";
    const error = phase === "failed" ? { error: `e${pick(3)}` } : {};
    const said = pick(4) === 0 ? null : report({ generation: 1 + pick(3), phase, receivedAtMs: pick(50), ...error });
    const after = pick(5) === 0 ? undefined : told(1 + pick(3), said, pick(2) === 0);
    counts.move(uid, id, present.get(key), after);
    if (after === undefined) present.delete(key);
    else present.set(key, after);
    if (step % 50 !== 0) continue;
    for (const wanted of [1, 2, 3]) {
      const mine = [...present].filter(([name]) => name.startsWith("u "));
      const states = mine.map(([, { generation, report }]) =>
        generation === wanted ? entryState(generation, report) : "pending"
      );
      const countOf = (state: string) => states.filter((one) => one === state).length;
      assertEquals(counts.countsOf("u", `w${wanted}`), {
        targets: mine.length,
        ready: countOf("ready"),
        failed: countOf("failed"),
        pending: countOf("pending"),
        waiting: mine.filter(([, { generation }]) => generation !== wanted).length,
        due: mine.filter(([, { isAvailable }], index) => isAvailable && states[index] === "pending").length,
      }, `seed ${seed}, step ${step}`);
    }
  }
});
