import { assertEquals } from "@std/assert";
import type { FleetDeployment, FleetDeploymentSpec, FleetDeploymentStatus } from "../contracts/fleet_deployment.ts";
import { deployment } from "../testing/samples/operator_samples.ts";
import {
  decideRemoval,
  recordedPlacement,
  REMOVAL_DELAY_MS,
  type RemovalFacts,
  type RemovalVerdict,
  retains,
} from "./removal.ts";

const EARLIER = { allowedGroups: ["edge"], matchLabels: { site: "lab" }, generation: 4 };
const RUNNING = { groups: ["edge"], labels: { site: "lab" } };
const WAITING = { retained: { devices: 1, generation: 5, removeAt: new Date(REMOVAL_DELAY_MS).toISOString() } };

/** At generation 5, with a misspelt group. */
function edited(spec: Partial<FleetDeploymentSpec> = {}, status: Partial<FleetDeploymentStatus> = {}): FleetDeployment {
  const sample = deployment({ name: "web", allowedGroups: ["Edge"], ...spec });
  const counts = { targets: 1, ready: 1, failed: 0, pending: 0, observedGeneration: 4 };
  return { ...sample, metadata: { ...sample.metadata, generation: 5 }, status: { ...counts, ...status } };
}

function reasonOf(resource: FleetDeployment, facts: Partial<RemovalFacts> = {}) {
  return decideRemoval(resource, {
    earlier: EARLIER,
    nowMs: 0,
    hasSeenAllDevices: true,
    hasTarget: () => false,
    countRunning: (isCounted) => Number(isCounted(RUNNING)),
    ...facts,
  }).reason;
}

Deno.test("only an edit that leaves a running deployment without any target waits", () => {
  assertEquals(reasonOf(edited()), "noTargets");
  assertEquals(reasonOf(edited(), { earlier: undefined }), "noTargets");
  assertEquals(reasonOf(edited(), { hasTarget: () => true }), undefined);
  assertEquals(reasonOf(edited(), { countRunning: () => 0 }), undefined);
  assertEquals(
    reasonOf(edited({ allowedGroups: ["edge"], targetSelector: { matchLabels: { site: "lab" } } })),
    undefined,
  );
});

Deno.test("nothing is concluded from a fleet whose groups are not all known", () => {
  assertEquals(reasonOf(edited(), { hasSeenAllDevices: false, countRunning: () => 0 }), "undecided");
  assertEquals(reasonOf(edited(), { hasSeenAllDevices: false, hasTarget: () => true }), undefined);
});

Deno.test("the wait ends at its deadline, but starts over after a spec that could not be read", () => {
  const at = (offsetMs: number) => reasonOf(edited({}, WAITING), { nowMs: REMOVAL_DELAY_MS + offsetMs });
  assertEquals([-1, 0, 1].map(at), ["noTargets", undefined, undefined]);
  const refusal = {
    type: "Accepted",
    status: "False",
    reason: "InvalidSpec",
    message: "",
    lastTransitionTime: "",
  } as const;
  assertEquals(reasonOf(edited({}, { ...WAITING, conditions: [refusal] }), { nowMs: REMOVAL_DELAY_MS }), "noTargets");
});

Deno.test("a confirmation counts neither for a later edit, nor in advance, nor for a spec that is not accepted", () => {
  const ids = ["removal-4", "removal-5", "removal-6", "5"];
  const reasons = ids.map((acknowledgedHold) => reasonOf(edited({ acknowledgedHold })));
  assertEquals(reasons, ["noTargets", undefined, "noTargets", "noTargets"]);
  const refused = edited({ acknowledgedHold: "removal-5", targetSelector: { matchExpressions: [] } });
  assertEquals(reasonOf(refused), "notAccepted");
});

Deno.test("a device without groups retains nothing, even if the earlier placement is unknown", () => {
  const subjects = [RUNNING, { ...RUNNING, labels: {} }, { ...RUNNING, groups: ["other"] }, { ...RUNNING, groups: [] }];
  const who = (verdict: RemovalVerdict) => subjects.map((subject) => retains(verdict, subject));
  assertEquals(who({ placement: EARLIER, reason: "noTargets" }), [true, false, false, false]);
  assertEquals(who({ placement: EARLIER, reason: "notAccepted" }), [true, true, false, false]);
  assertEquals(who({ placement: undefined, reason: "noTargets" }), [true, true, true, false]);
});

Deno.test("a spec that an earlier operator has placed is in force, and one that it has not seen is not", () => {
  assertEquals(recordedPlacement(edited({}, { observedGeneration: 5 })), { allowedGroups: ["Edge"], generation: 5 });
  assertEquals(recordedPlacement(edited()), undefined);
});
