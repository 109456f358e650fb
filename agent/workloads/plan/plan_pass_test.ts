import { assert, assertEquals } from "@std/assert";
import { DEVICE_ID, uuidOf } from "../../../testing/samples/agent_samples.ts";
import {
  containerOf,
  desiredStateOf,
  entryOf,
  madeFrom,
  recordsOf,
} from "../../../testing/samples/workload_samples.ts";
import type { DesiredState, DesiredStateEntry } from "../desired_state.ts";
import { beginSwitch } from "./deployment_record.ts";
import { NO_DAMAGE } from "./plan_containers.ts";
import { type Observed, type PassPlan, planPass } from "./plan_pass.ts";

const APP = containerOf("app");
const DB = containerOf("db");
const WEB = entryOf(1, [APP, DB]);
const NEXT_APP = containerOf("app", { image: "localhost/app:2" });
const NEXT_WEB = entryOf(1, [NEXT_APP, DB], 2);

/** The plan of a device on which `WEB` is in service. */
function planFor(desired: DesiredState, changes: Partial<Observed> = {}): PassPlan {
  const containers = [madeFrom(WEB, APP), madeFrom(WEB, DB)];
  const observed = { desired, containers, startupChecks: new Map(), records: recordsOf(WEB), damage: NO_DAMAGE };
  return planPass(DEVICE_ID, { ...observed, stopping: new Set(), isSaved: true, ...changes });
}

/** The same device once it has begun the startup check of another entry. */
function planDuringStartupCheck(checked: DesiredStateEntry, desired: DesiredState): PassPlan {
  const [change] = planFor(desiredStateOf([checked])).changes;
  const record = recordsOf(WEB).get(WEB.deploymentId);
  assert(change !== undefined && record !== undefined);
  return planFor(desired, {
    containers: [madeFrom(checked, NEXT_APP, { name: "web-1.app_next" }), madeFrom(WEB, DB)],
    startupChecks: new Map([[WEB.deploymentId, { change, failures: new Map() }]]),
    records: new Map([[WEB.deploymentId, beginSwitch(record, change.workload, [])]]),
  });
}

const namesOf = (slots: PassPlan["slots"]) => slots.map(({ owner }) => owner.container);

Deno.test("planPass() allows pruning when every desired workload is known and none is in its startup check", () => {
  const { isAllKnown, mayPrune } = planFor(desiredStateOf([WEB]));
  assertEquals({ isAllKnown, mayPrune }, { isAllKnown: true, mayPrune: true });
});

const UNUSABLE = { kind: "unusable", reason: "UnknownWorkload", error: "is from a later operator" } as const;
const PARTLY_KNOWN: [string, DesiredState][] = [
  ["the snapshot is incomplete", desiredStateOf([WEB], { whole: false })],
  ["an entry is unreadable", desiredStateOf([WEB], { unreadable: new Map([[uuidOf(2), "is not JSON"]]) })],
  ["a workload is unusable", desiredStateOf([WEB, { ...entryOf(2, [APP]), workload: UNUSABLE }])],
];
for (const [condition, desired] of PARTLY_KNOWN) {
  Deno.test(`planPass() allows no pruning while ${condition}`, () => {
    const { isAllKnown, mayPrune } = planFor(desired);
    assertEquals({ isAllKnown, mayPrune }, { isAllKnown: false, mayPrune: false });
  });
}

Deno.test("planPass() leaves a startup check its containers and images, and does not begin its change again", () => {
  const plan = planDuringStartupCheck(NEXT_WEB, desiredStateOf([NEXT_WEB]));
  assertEquals(namesOf(plan.upkeep), ["db"]);
  assertEquals([plan.changes.length, plan.pendingChanges, plan.cancelledStartupChecks], [1, [], []]);
  assertEquals(plan.wantedImages.get(NEXT_APP.image), 2);
  assertEquals(plan.mayPrune, false);
});

Deno.test("planPass() cancels the startup check of a removed deployment, and removes nothing before it has ended", () => {
  const plan = planDuringStartupCheck(NEXT_WEB, desiredStateOf([]));
  assertEquals([plan.cancelledStartupChecks, plan.upkeep], [[WEB.deploymentId], []]);
});

Deno.test("planPass() cancels a startup check for a newer change, unless that check must not be rolled back", () => {
  const newer = desiredStateOf([entryOf(1, [containerOf("app", { image: "localhost/app:3" }), DB], 3)]);
  assertEquals(planDuringStartupCheck(NEXT_WEB, newer).cancelledStartupChecks, [WEB.deploymentId]);
  assertEquals(planDuringStartupCheck({ ...NEXT_WEB, rollBack: false }, newer).cancelledStartupChecks, []);
});

Deno.test("planPass() lets a startup check go on while its entry is unknown", () => {
  assertEquals(planDuringStartupCheck(NEXT_WEB, desiredStateOf([], { whole: false })).cancelledStartupChecks, []);
});

Deno.test("planPass() repairs a damaged container only once its volumes are saved", () => {
  const damage = { ...NO_DAMAGE, inspectionOf: () => ({ volumes: [], damage: "image" as const }) };
  const stepsIf = (isSaved: boolean) =>
    planFor(desiredStateOf([WEB]), { damage, isSaved }).upkeep[0]?.steps.map(({ kind }) => kind);
  assertEquals(stepsIf(true), ["pull", "stop", "remove"]);
  assertEquals(stepsIf(false), []);
});

Deno.test("planPass() expects news only until a container's first health check has a result", () => {
  const checked = containerOf("app", { healthCheck: { command: ["true"] } });
  const entry = entryOf(1, [checked]);
  const isSettling = (health: "starting" | "healthy" | "unhealthy") =>
    planFor(desiredStateOf([entry]), { containers: [madeFrom(entry, checked, { health })], records: recordsOf(entry) })
      .isSettling;
  assertEquals([isSettling("starting"), isSettling("healthy"), isSettling("unhealthy")], [true, false, false]);
});
