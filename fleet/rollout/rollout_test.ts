import { assert, assertEquals } from "@std/assert";
import { agentReleaseSpec } from "../../contracts/agent_release.ts";
import {
  DEVICE_ID_MAX_CHARS,
  IN_FLIGHT_MAX,
  ROLLOUT_CANARIES_MAX,
  ROLLOUT_IDENTITIES_MAX,
  ROLLOUT_MAX_BYTES,
  SOAK_MAX_S,
} from "../../contracts/limits.ts";
import { identityAnnotations } from "../../contracts/resource_identity.ts";
import { type RolloutRecord, rolloutRecord } from "../../contracts/rollout.ts";
import { assertRejected } from "../../testing/assert/strict_decoder.ts";
import { digest, release } from "../../testing/samples/operator_samples.ts";
import { releaseChange } from "../releases/rollout.ts";
import { brakeApplies } from "./brake.ts";
import type { Target } from "./target.ts";
import { resumedCohort } from "./waves.ts";
import { nextRollout, type RolloutFacts, rolloutSummary } from "./rollout.ts";
import { currentRollout } from "./recovery.ts";

const RELEASE = release({ name: "r", maxInFlight: IN_FLIGHT_MAX, soakSeconds: SOAK_MAX_S });

function longIds(count: number): string[] {
  return Array.from({ length: count }, (_, index) => String(index).padStart(DEVICE_ID_MAX_CHARS, "d"));
}

/** The rollout of a fleet in which every device is a canary, and soaks. */
function soaking(fleetSize: number, facts: Partial<RolloutFacts> = {}, record: Partial<RolloutRecord> = {}) {
  const target: Target = {
    stage: "done",
    slot: undefined,
    cohort: "x86_64 compiled",
    hasRunBefore: false,
    isOnline: true,
    isOnHold: false,
    hasCanaryLabel: true,
    process: { id: 2 ** 30, sinceMs: 0 },
    heartbeatAtMs: 0,
    deferral: undefined,
    reportRevision: 1,
  };
  return nextRollout({ ...currentRollout(releaseChange(RELEASE), undefined, 0), ...record }, {
    nowMs: 0,
    change: releaseChange(RELEASE),
    defaultSoakMs: 0,
    candidates: new Map(longIds(fleetSize).map((id) => [id, target])),
    target: () => target,
    retirement: () => undefined,
    results: () => new Map(),
    isReturn: false,
    cohorts: [],
    inLine: () => [],
    uncounted: new Set(),
    underWay: [],
    queued: [],
    ...facts,
  });
}

Deno.test("a step of a paused rollout does not go through the devices that wait", () => {
  const asked: string[] = [];
  const { cohorts } = soaking(0, {
    change: releaseChange(release({ name: "r", maxInFlight: 5, paused: true })),
    cohorts: ["x86_64 compiled"],
    inLine: (_cohort, line) => line === "taken" ? [] : ["waiting"],
    queued: ["queued"],
    target: (id) => void asked.push(id),
  });
  assertEquals([cohorts?.length, asked], [1, []]);
});

Deno.test("a step of the last wave does not go through the devices whose statuses still say that they wait", () => {
  const asked: string[] = [];
  const last = resumedCohort({ cohort: "x86_64 compiled", number: 4 });
  const facts = { inLine: () => ["upgraded"], target: (id: string) => void asked.push(id) };
  const { cohorts } = soaking(0, facts, { cohorts: [last] });
  assertEquals([cohorts, asked], [[last], []]);
});

Deno.test("the brake needs three failures, and a failure rate above 10%", () => {
  const applies = (failed: number, ended: number) => brakeApplies({ ended, failed });
  assertEquals([applies(2, 2), applies(3, 3), applies(3, 29), applies(3, 30), applies(4, 30)], [
    false,
    true,
    true,
    false,
    true,
  ]);
});

Deno.test("from 100 to 100,000 devices only a count changes in the status, and the record fits its bucket", () => {
  const large = soaking(100_000);
  assertEquals(rolloutSummary(large), { ...rolloutSummary(soaking(100)), canaries: ROLLOUT_CANARIES_MAX });
  const full = {
    ...large,
    inFlight: longIds(IN_FLIGHT_MAX),
    attempted: Array(ROLLOUT_IDENTITIES_MAX).fill(digest("a")),
  };
  assert(JSON.stringify(rolloutRecord(full, "")).length < 0.9 * ROLLOUT_MAX_BYTES);
});

Deno.test("an imported release keeps its rollout, and a recreated one starts over", () => {
  const record = soaking(2);
  const recreated = { ...RELEASE, metadata: { ...RELEASE.metadata, uid: crypto.randomUUID() } };
  const annotations = identityAnnotations("r", RELEASE.metadata, 1);
  const imported = { ...recreated, metadata: { ...recreated.metadata, annotations } };
  assertEquals(currentRollout(releaseChange(imported), record, 1), record);
  assertEquals(currentRollout(releaseChange(recreated), record, 1).rule, "Undecided");
});

Deno.test("soakSeconds and maxInFlight have limits", () => {
  for (const [field, min, max] of [["soakSeconds", 0, SOAK_MAX_S], ["maxInFlight", 1, IN_FLIGHT_MAX]] as const) {
    for (const value of [min, max]) {
      assertEquals(agentReleaseSpec({ ...RELEASE.spec, [field]: value }, "")[field], value);
    }
    for (const value of [min - 1, max + 1, "10%"]) {
      assertRejected(agentReleaseSpec, { ...RELEASE.spec, [field]: value }, field);
    }
  }
});
