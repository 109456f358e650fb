import { assert, assertEquals } from "@std/assert";
import { agentReleaseSpec } from "../../contracts/releases/agent_release.ts";
import {
  DEVICE_ID_MAX_CHARS,
  IN_FLIGHT_MAX,
  ROLLOUT_CANARIES_MAX,
  ROLLOUT_MAX_BYTES,
  SOAK_MAX_S,
} from "../../contracts/core/limits.ts";
import { identityAnnotations } from "../../contracts/resources/resource_identity.ts";
import { type RolloutRecord, rolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { assertRejected } from "../../testing/assert/strict_decoder.ts";
import { digest, release } from "../../testing/samples/operator_samples.ts";
import {
  CANARY,
  CRASHED,
  DONE,
  factsOf,
  type Group,
  HOUR_MS,
  instantAfter,
  MINUTE_MS,
  openRecord,
  silentAfter,
  START_MS,
  startingRecord,
  target,
} from "../../testing/samples/rollout_samples.ts";
import { releaseChange } from "../releases/staged_release.ts";
import { placesOf } from "./gate.ts";
import { newCohort } from "./places.ts";
import { nextRollout, rolloutSummary } from "./rollout.ts";
import { currentRollout } from "./recovery.ts";

const RELEASE = release({ name: "r", maxInFlight: IN_FLIGHT_MAX, soakSeconds: SOAK_MAX_S });

function longIds(count: number): string[] {
  return Array.from({ length: count }, (_, index) => String(index).padStart(DEVICE_ID_MAX_CHARS, "d"));
}

/** The rollout of a fleet in which half of the devices are canaries that soak, and the others want a slot to go back. */
function soaking(fleetSize: number): RolloutRecord {
  const process = { id: 2 ** 30, boot: 2 ** 30, sinceMs: START_MS, order: digest("a").slice(0, 20) };
  const [canary, returning] = [target({ ...CANARY, ...DONE, process }), target({ prior: "ranWell" })];
  const targets = new Map(longIds(fleetSize).map((id, index) => [id, index % 2 === 0 ? canary : returning]));
  const facts = factsOf([], { change: releaseChange(RELEASE), targets });
  return nextRollout(nextRollout(currentRollout(undefined, facts), facts), facts);
}

Deno.test("a paused rollout gives no place and no slot to the devices that wait", () => {
  const change = releaseChange(release({ name: "r", maxInFlight: 5, paused: true }));
  const cohorts = [newCohort("x86_64")];
  const next = nextRollout(openRecord({ cohorts }), factsOf([[20, { stage: "waiting", slot: undefined }]], { change }));
  assertEquals([next.cohorts?.flatMap(placesOf), next.inFlight], [[], []]);
});

const RESTARTED = { process: { id: 2, sinceMs: START_MS } };
const SOAKED = { heartbeatAtMs: START_MS + MINUTE_MS };
const SILENT = silentAfter(2 * HOUR_MS);

/** The record after ten devices have begun to soak, and then turn out as the groups say. */
function afterSoak(changes: Partial<RolloutRecord>, nowMs: number, groups: readonly Group[]): RolloutRecord {
  const begun = nextRollout(openRecord({ cohorts: [newCohort("x86_64")], ...changes }), factsOf([[10, DONE]]));
  return nextRollout(begun, factsOf(groups, { nowMs }));
}

Deno.test("three devices that restarted during the soak hold the rollout, even after they have gone offline", () => {
  const next = afterSoak({}, START_MS + MINUTE_MS, [[3, DONE, RESTARTED, SILENT], [7, DONE, SOAKED], [60]]);
  assertEquals(next.hold?.reason, "WaveFailed");
});

Deno.test("a wave waits for its silent devices if they are over a fifth", () => {
  const waveWith = (silent: number) => {
    const next = afterSoak({}, START_MS + MINUTE_MS, [[silent, DONE, SILENT], [10 - silent, DONE, SOAKED], [60]]);
    return [next.hold, next.cohorts?.[0]?.wave];
  };
  assertEquals([waveWith(2), waveWith(3)], [[undefined, 2], [undefined, 1]]);
});

Deno.test("no device gets a place while it is in doubt whether silence is an outage", () => {
  const cohorts = [{ ...newCohort("x86_64"), wave: 2, size: 100 }];
  const facts = factsOf([[3, DONE, silentAfter(MINUTE_MS)], [7, DONE], [60]], { nowMs: START_MS + 3 * MINUTE_MS });
  const next = nextRollout(openRecord({ cohorts }), facts);
  assert(next.doubtedAt);
  assertEquals([next.hold, next.cohorts?.[0]?.offered], [undefined, []]);
});

Deno.test("a device keeps its slot during a hold, because it may just have picked its attempt up", () => {
  const change = releaseChange(release({ name: "r", maxInFlight: 1 }));
  const record = openRecord({ cohorts: [{ ...newCohort("x86_64"), offered: ["d3"] }], inFlight: ["d3"] });
  const next = nextRollout(record, factsOf([[3, CRASHED], [5]], { change }));
  assertEquals([next.hold?.reason, next.inFlight], ["DevicesRestarting", ["d3"]]);
});

Deno.test("an offline device that was sent the change frees its place only once the change is withdrawn", () => {
  const offered = Array.from({ length: 10 }, (_, index) => `d${index}`);
  const step = (record: RolloutRecord, toldAtMs: number | undefined) =>
    nextRollout(record, factsOf([[1, silentAfter(0), { toldAtMs }], [9, { toldAtMs: START_MS }], [1]]));
  const leaving = step(openRecord({ cohorts: [{ ...newCohort("x86_64"), offered }] }), START_MS);
  assertEquals([leaving.cohorts?.[0]?.leaving, leaving.cohorts?.[0]?.offered], [["d0"], offered.slice(1)]);
  assertEquals(step(leaving, undefined).cohorts?.[0]?.offered, [...offered.slice(1), "d10"]);
});

Deno.test("after success, shipped devices give up their places, although they restarted before they left", () => {
  const groups: Group[] = [[6, DONE, RESTARTED, silentAfter(MINUTE_MS)], [4, DONE, SOAKED], [5]];
  const next = afterSoak({ phase: "Succeeded" }, START_MS + 25 * HOUR_MS, groups);
  assertEquals([next.hold, next.cohorts?.[0]?.offered.length], [undefined, 5]);
});

Deno.test("a device that crashes during its soak is no longer shown as soaking", () => {
  const soaks = nextRollout(openRecord({ cohorts: [newCohort("x86_64")] }), factsOf([[2, DONE]]));
  const crashed = nextRollout(soaks, factsOf([[2, CRASHED]]));
  assertEquals([soaks, crashed].map((record) => rolloutSummary(record).waves?.[0]?.soaking), [2, undefined]);
});

Deno.test("if more than ten devices soak in a first wave, the record keeps the soaks of the latest ten", () => {
  const started = Array.from({ length: 12 }, (_, index) => `d${index}`);
  const next = nextRollout(openRecord({ cohorts: [{ ...newCohort("x86_64"), started }] }), factsOf([[12, DONE]]));
  assertEquals(next.cohorts?.[0]?.soaks.map(({ id }) => id), started.slice(2));
});

Deno.test("a device that had the version before the rollout began does not soak", () => {
  const soaking = (tookAtMs: number) => {
    const record = openRecord({ content: { name: "new", since: instantAfter(0) } });
    return nextRollout(record, factsOf([[1, DONE, { tookAtMs }]])).soaking;
  };
  assertEquals([soaking(START_MS - 1), soaking(START_MS)], [undefined, 1]);
});

Deno.test("the last wave lists no devices", () => {
  const { size: _, ...last } = { ...newCohort("x86_64"), wave: 4 };
  assertEquals(nextRollout(openRecord({ cohorts: [last] }), factsOf([[20, DONE], [20]])).cohorts, [last]);
});

Deno.test("from 100 to 100,000 devices only counts change in the status, and the record fits its bucket", () => {
  const large = soaking(100_000);
  const withoutCounts = (record: RolloutRecord) =>
    JSON.stringify(rolloutSummary(record), (_, value) => typeof value === "number" ? 0 : value);
  assertEquals([withoutCounts(large), large.canaries], [withoutCounts(soaking(100)), ROLLOUT_CANARIES_MAX]);
  assert(large.inFlight.length > ROLLOUT_CANARIES_MAX);
  assert(JSON.stringify(rolloutRecord(large, "")).length < 0.9 * ROLLOUT_MAX_BYTES);
});

const WITH_CANARY = startingRecord({ phase: "Canaries", rule: "CanariesFirst", canaries: 1, members: [{ id: "d0" }] });

Deno.test("a canary that crashes in an outage holds the rollout only after an hour", () => {
  const groups: Group[] = [[1, CANARY, CRASHED], [6, { failingSinceMs: START_MS }], [4]];
  const reasonAfter = (ms: number) => nextRollout(WITH_CANARY, factsOf(groups, { nowMs: START_MS + ms })).hold?.reason;
  assertEquals([reasonAfter(HOUR_MS - 1), reasonAfter(HOUR_MS)], [undefined, "WaveStuck"]);
});

Deno.test("canaries that defer keep their places, so that they become late", () => {
  const ids = Array.from({ length: 14 }, (_, index) => `d${index}`);
  const cohorts = [{ ...newCohort("x86_64"), offered: ids.slice(0, 10) }];
  const record = { ...WITH_CANARY, canaries: 14, members: ids.map((id) => ({ id })), cohorts };
  const deferring = { toldAtMs: START_MS, deferral: { reason: "DiskFull", sinceMs: START_MS } };
  const after = (ms: number) =>
    nextRollout(record, factsOf([[10, CANARY, deferring], [4, CANARY]], { nowMs: START_MS + ms }));
  assertEquals([after(MINUTE_MS).cohorts?.[0]?.offered, after(HOUR_MS).hold?.reason], [ids.slice(0, 10), "WaveStuck"]);
});

Deno.test("a canary that is switched off as usual neither passes nor holds the rollout, until it is overdue", () => {
  const groups: Group[] = [[1, CANARY, DONE, silentAfter(MINUTE_MS), { backByMs: START_MS + 10 * HOUR_MS }], [20]];
  const after = (ms: number) => nextRollout(WITH_CANARY, factsOf(groups, { nowMs: START_MS + ms }));
  assertEquals([after(9 * HOUR_MS).phase, after(9 * HOUR_MS).hold], ["Canaries", undefined]);
  assertEquals(after(10 * HOUR_MS).hold?.reason, "CanarySilent");
});

Deno.test("devices that leave during their soak count as soaking until some device has passed", () => {
  const closed = { ...silentAfter(MINUTE_MS), backByMs: START_MS + 10 * HOUR_MS };
  for (const away of [closed, { isOnHold: true }]) {
    const soaking = (passed: number) =>
      afterSoak({}, START_MS + MINUTE_MS, [[10 - passed, DONE, away], [passed, DONE, SOAKED]]).soaking;
    assertEquals([soaking(0), soaking(1)], [10, undefined]);
  }
});

Deno.test("an imported release keeps its rollout, and a recreated one starts over", () => {
  const record = soaking(2);
  const recreated = { ...RELEASE, metadata: { ...RELEASE.metadata, uid: crypto.randomUUID() } };
  const annotations = identityAnnotations("r", RELEASE.metadata, 1);
  const imported = { ...recreated, metadata: { ...recreated.metadata, annotations } };
  assertEquals(currentRollout(record, factsOf([], { change: releaseChange(imported) })), record);
  assertEquals(currentRollout(record, factsOf([], { change: releaseChange(recreated) })).rule, "Undecided");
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
