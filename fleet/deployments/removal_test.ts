import { assertEquals } from "@std/assert";
import type {
  FleetDeployment,
  FleetDeploymentSpec,
  FleetDeploymentStatus,
} from "../../contracts/deployments/fleet_deployment.ts";
import { place } from "../../contracts/resources/placement.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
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

function verdictOf(resource: FleetDeployment, facts: Partial<RemovalFacts>): RemovalVerdict {
  return decideRemoval(resource, {
    earlier: EARLIER,
    nowMs: 0,
    hasSeenAllDevices: true,
    hasTarget: () => false,
    countRunning: (isCounted) => Number(isCounted(RUNNING)),
    ...facts,
  });
}

function reasonOf(resource: FleetDeployment, facts: Partial<RemovalFacts> = {}) {
  return verdictOf(resource, facts).reason;
}

Deno.test("an edit that leaves a running deployment without any target waits", () => {
  assertEquals(reasonOf(edited()), "unconfirmed");
  assertEquals(reasonOf(edited(), { earlier: undefined }), "unconfirmed");
  assertEquals(reasonOf(edited(), { hasTarget: () => true }), undefined);
  assertEquals(reasonOf(edited(), { countRunning: () => 0 }), undefined);
  assertEquals(
    reasonOf(edited({ allowedGroups: ["edge"], targetSelector: { matchLabels: { site: "lab" } } })),
    undefined,
  );
});

/** One device each in `pilot` and `shops` runs it, and the earlier placement also had the empty group `depot`. */
function pilotAndShops(): Partial<RemovalFacts> {
  const fleet = ["pilot", "shops"].map((group) => ({ groups: [group], labels: { site: group } }));
  return {
    earlier: { allowedGroups: ["pilot", "shops", "depot"], generation: 4 },
    hasTarget: (rule) => fleet.some((subject) => place(rule, subject).placed),
    countRunning: (isCounted) => fleet.filter(isCounted).length,
  };
}

Deno.test("an edit that keeps targets waits only if it drops devices and adds a group that has no device", () => {
  const waits = (allowedGroups: string[], matchLabels = {}) =>
    reasonOf(edited({ allowedGroups, targetSelector: { matchLabels } }), pilotAndShops()) === "unconfirmed";
  assertEquals(waits(["pilot", "Shops"]), true);
  assertEquals(waits(["pilot", "shops", "new"], { site: "pilot" }), true);
  assertEquals(waits(["pilot", "shops"], { site: "Pilot" }), true);
  assertEquals(waits(["pilot"]), false);
  assertEquals(waits(["pilot", "depot"]), false);
  assertEquals(waits(["pilot", "shops", "new"]), false);
  assertEquals(waits(["pilot", "shops"], { site: "pilot" }), false);
});

/** What earlier releases have stored for the groups `Pilot` and `Shops`. */
const TWO_TYPOS = { placementDigest: "e5621413cd503b2e4a3824da0e45852ec592d9ed030fb2144842694c0196b2c7" };

Deno.test("a stored wait goes on although devices have joined the new groups", () => {
  const status = { retained: { ...WAITING.retained, ...TWO_TYPOS } };
  assertEquals(
    reasonOf(edited({ allowedGroups: ["Pilot", "Shops"] }, status), { hasTarget: () => true }),
    "unconfirmed",
  );
});

Deno.test("correcting one of two typos keeps the deadline, also of a wait that has no digest on record", () => {
  for (const digest of [{}, TWO_TYPOS]) {
    const status = { retained: { ...WAITING.retained, devices: 2, ...digest } };
    const verdict = verdictOf(edited({ allowedGroups: ["pilot", "Shops"] }, status), { ...pilotAndShops(), nowMs: 1 });
    assertEquals([verdict.retained?.devices, verdict.retained?.removeAt], [1, WAITING.retained.removeAt]);
    assertEquals(reasonOf(edited({ allowedGroups: ["pilot", "shops"] }, status), pilotAndShops()), undefined);
  }
});

Deno.test("nothing is concluded from a fleet whose groups are not all known", () => {
  assertEquals(reasonOf(edited(), { hasSeenAllDevices: false, countRunning: () => 0 }), "undecided");
  assertEquals(reasonOf(edited(), { hasSeenAllDevices: false, hasTarget: () => true }), undefined);
});

Deno.test("the wait ends at its deadline, but starts over after a spec that could not be read", () => {
  const at = (offsetMs: number) => reasonOf(edited({}, WAITING), { nowMs: REMOVAL_DELAY_MS + offsetMs });
  assertEquals([-1, 0, 1].map(at), ["unconfirmed", undefined, undefined]);
  const refusal = {
    type: "Accepted",
    status: "False",
    reason: "InvalidSpec",
    message: "",
    lastTransitionTime: "",
  } as const;
  assertEquals(reasonOf(edited({}, { ...WAITING, conditions: [refusal] }), { nowMs: REMOVAL_DELAY_MS }), "unconfirmed");
});

Deno.test("a confirmation counts neither for a later edit, nor in advance, nor for a spec that is not accepted", () => {
  const ids = ["removal-4", "removal-5", "removal-6", "5"];
  const reasons = ids.map((acknowledgedHold) => reasonOf(edited({ acknowledgedHold })));
  assertEquals(reasons, ["unconfirmed", undefined, "unconfirmed", "unconfirmed"]);
  const refused = edited({ acknowledgedHold: "removal-5", targetSelector: { matchExpressions: [] } });
  assertEquals(reasonOf(refused), "notAccepted");
});

Deno.test("a device without groups retains nothing, even if the earlier placement is unknown", () => {
  const subjects = [RUNNING, { ...RUNNING, labels: {} }, { ...RUNNING, groups: ["other"] }, { ...RUNNING, groups: [] }];
  const who = (verdict: RemovalVerdict) => subjects.map((subject) => retains(verdict, subject));
  assertEquals(who({ placement: EARLIER, reason: "unconfirmed" }), [true, false, false, false]);
  assertEquals(who({ placement: EARLIER, reason: "notAccepted" }), [true, true, false, false]);
  assertEquals(who({ placement: undefined, reason: "unconfirmed" }), [true, true, true, false]);
});

Deno.test("a spec that an earlier operator has placed is in force, and one that it has not seen is not", () => {
  assertEquals(recordedPlacement(edited({}, { observedGeneration: 5 })), { allowedGroups: ["Edge"], generation: 5 });
  assertEquals(recordedPlacement(edited()), undefined);
});
