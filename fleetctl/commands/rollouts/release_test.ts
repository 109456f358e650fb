import { assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { type Device, type DeviceStatus, LIVENESS } from "../../../contracts/membership/device_resource.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { toKebabCase } from "../../../fleet/display/format.ts";
import { DESIRED_REASONS } from "../../../fleet/releases/attempt.ts";
import { devicesInPhase, RELEASE_PHASE_NAMES } from "../../../fleet/releases/device_list.ts";
import { ReleaseCounts, TARGET_STATES } from "../../../fleet/releases/release_counts.ts";
import { rolloutIdentity } from "../../../fleet/releases/staged_release.ts";
import { CONFLICT_RETRIES_MAX, type ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { heldRollout } from "../../../testing/fleetctl/troubled_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { release } from "../../../testing/samples/operator_samples.ts";
import { EXIT } from "../../errors.ts";
import { changeRollout } from "./rollout_commands.ts";

/** A store in which somebody else does something before each change, a number of times. */
function contended(store: ResourceStore, times: number, meanwhile: () => Promise<unknown>): ResourceStore {
  let left = times;
  return {
    ...Object.fromEntries(
      (["list", "get", "create", "replace", "replaceStatus", "delete", "watch"] as const).map((
        name,
      ) => [name, Reflect.get(store, name).bind(store)]),
    ) as unknown as ResourceStore,
    id: store.id,
    changeSpec: async (kind, name, members, version) => {
      if (left-- > 0) await meanwhile();
      return await store.changeSpec(kind, name, members, version);
    },
  };
}

async function writeStatus(store: ResourceStore, targets: number): Promise<void> {
  const release = await store.get("AgentRelease", "r");
  await store.replaceStatus(
    "AgentRelease",
    "r",
    sampleReleaseStatus({ targets }),
    release?.metadata.resourceVersion ?? "",
  );
}

Deno.test("changeRollout() retries while the operator writes status, up to a limit", async () => {
  const { store, release } = await withRelease();
  let targets = 0;
  const busy = (times: number) => contended(store, times, () => writeStatus(store, ++targets));
  assertEquals((await changeRollout(busy(CONFLICT_RETRIES_MAX), "AgentRelease", "r", "pause"))?.changed, true);
  assertEquals((await release())?.spec.paused, true);
  const error = await assertRejects(
    () => changeRollout(busy(CONFLICT_RETRIES_MAX + 1), "AgentRelease", "r", "resume"),
    FleetError,
  );
  assertEquals(error.code, "E_CONFLICT");
  assertEquals((await release())?.spec.paused, true);
});

Deno.test("changeRollout() keeps what somebody else changed in the spec meanwhile", async () => {
  const { store, release } = await withRelease();
  const other = contended(store, 1, () => changeRollout(store, "AgentRelease", "r", "pause"));
  await changeRollout(other, "AgentRelease", "r", "retry");
  const spec = (await release())?.spec;
  assertEquals([spec?.paused, spec?.revision], [true, 2]);
});

Deno.test("changeRollout() raises the revision only once for two concurrent retries", async () => {
  const { store, release } = await withRelease();
  const other = contended(store, 1, () => changeRollout(store, "AgentRelease", "r", "retry"));
  assertEquals((await changeRollout(other, "AgentRelease", "r", "retry"))?.changed, false);
  assertEquals((await release())?.spec.revision, 2);
});

Deno.test("changeRollout() reports a missing or concurrently deleted release", async () => {
  const { store } = await withRelease();
  assertEquals(await changeRollout(store, "AgentRelease", "nobody", "pause"), null);
  const gone = contended(store, 1, () => store.delete("AgentRelease", "r"));
  assertEquals(await changeRollout(gone, "AgentRelease", "r", "pause"), null);
});

Deno.test("changeRollout() retries once, whether or not an unanswered write happened", async () => {
  for (const lost of ["applied", "not-applied"] as const) {
    for (const change of ["retry", "pause"] as const) {
      const { store, release, bus } = await withRelease();
      bus.loseNextAnswer = lost;
      const changed = await changeRollout(store, "AgentRelease", "r", change);
      assertEquals(changed?.changed, true, `${lost}, ${change}`);
      const spec = (await release())?.spec;
      assertEquals([spec?.revision, spec?.paused], change === "retry" ? [2, false] : [1, true], lost);
    }
  }
});

async function withRelease() {
  const fleet = await MemoryFleet.open();
  await fleet.release("r");
  return { store: fleet.store, bus: fleet.bus, release: () => fleet.store.get("AgentRelease", "r") };
}

function device(name: string, status: DeviceStatus | undefined): Device {
  const metadata = {
    name,
    labels: { "device-id": name },
    uid: "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11",
    resourceVersion: "1",
    generation: 1,
    creationTimestamp: ago(1_000),
  };
  return {
    apiVersion: API_VERSION,
    kind: "Device",
    metadata,
    spec: { groups: [] },
    ...(status === undefined ? {} : { status }),
  };
}

/** A small generator, so that a failure can be run again from its seed. */
function random(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

Deno.test("the list behind a count matches the operator's count for any devices", () => {
  const seed = Math.floor(Math.random() * 2 ** 31);
  const next = random(seed);
  const counts = new ReleaseCounts();
  const devices = Array.from({ length: 500 }, (_, index) => {
    const reasons = [...DESIRED_REASONS, "AReasonOfTomorrow", undefined];
    const desiredReason = reasons[next(reasons.length)];
    const release = ["a", "b", undefined][next(3)];
    const status = next(20) === 0 ? undefined : sampleDeviceStatus({
      liveness: LIVENESS[next(LIVENESS.length)] ?? "Online",
      quarantined: next(10) === 0,
      ...(desiredReason === undefined ? {} : { desiredReason }),
      ...(release === undefined ? {} : { desiredRelease: release }),
    });
    counts.set(`d${index}`, device(`d${index}`, status));
    return device(`d${index}`, status);
  });
  for (const release of ["a", "b", "c"]) {
    const expected = counts.countsOf(release);
    for (const phase of RELEASE_PHASE_NAMES) {
      const state = TARGET_STATES.find((candidate) => toKebabCase(candidate) === phase);
      const other = phase === "targets" ? expected.targets : counts.updatersOf(release).updaterTooOld ?? 0;
      const count = state === undefined ? other : expected[state];
      assertEquals(devicesInPhase(devices, release, phase, {}).length, count, `seed ${seed}, ${release}, ${phase}`);
    }
  }
});

Deno.test("every count has a list, and every list a count", () => {
  assertEquals(
    [...RELEASE_PHASE_NAMES].sort(),
    ["targets", "updater-too-old", ...TARGET_STATES.map(toKebabCase)].sort(),
  );
});

Deno.test("release devices shows a device's error only under the release that caused it", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("r");
  for (const releaseName of ["r", "other"]) {
    const times = { startedAt: ago(0), updatedAt: ago(0) };
    const upgrade = { ...times, phase: "failed", releaseName, error: `error-of-${releaseName}` } as const;
    await fleet.device(releaseName, [], sampleDeviceStatus({ desiredRelease: "r", upgrade }));
  }
  assertEquals((await runLine(fleet, "release devices r")).out.match(/error-of-\w+/g)?.join(), "error-of-r");
});

const NAME = "agent-1-1";
const HOLD = {
  id: "CanaryRestarted-1",
  reason: "CanaryRestarted",
  device: "device-1",
  message: "canary device-1 restarted its agent after the upgrade",
};

async function heldFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const identity = rolloutIdentity(release({ name: NAME }).spec);
  const rollout = {
    identity,
    rule: "CanariesFirst",
    startedAt: ago(0),
    canaries: 2,
    canariesPassed: 0,
    hold: HOLD,
  } as const;
  await fleet.release(
    NAME,
    { soakSeconds: 900 },
    sampleReleaseStatus({ targets: 500, current: 2, observedGeneration: 1, rollout }),
  );
  return fleet;
}

Deno.test("release status and wait report a hold with the advice of describe", async () => {
  const fleet = await heldFleet();
  const status = await runLine(fleet, `release status ${NAME}`);
  const wait = await runLine(fleet, `wait release/${NAME} --for condition=Ready`);
  assertEquals([status.code, wait.code], [EXIT.blocked, EXIT.blocked]);
  await assertGolden("fleetctl/release_status.txt", status.out);
  assertStringIncludes(wait.out, HOLD.message);
  assertStringIncludes(status.out, wait.out);
  assertStringIncludes((await runLine(fleet, `describe release ${NAME}`)).out, wait.out);
  assertEquals(JSON.parse((await runLine(fleet, `release status ${NAME} -o json`)).out).state, "Held");
});

Deno.test("release status exits with 0 only if every target runs this spec", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("done", {}, sampleReleaseStatus({ targets: 1, current: 1 }));
  await fleet.release("outdated", {}, sampleReleaseStatus({ targets: 1, current: 1, observedGeneration: 0 }));
  await fleet.release("busy", {}, sampleReleaseStatus({ targets: 1 }));
  await fleet.release("paused", { paused: true }, sampleReleaseStatus({ targets: 1 }));
  await fleet.release("stuck", {}, sampleReleaseStatus({ targets: 1, failed: 1 }));
  const { ok, unfinished, blocked, notFound } = EXIT;
  const codes = { done: ok, outdated: unfinished, busy: unfinished, paused: blocked, stuck: blocked, gone: notFound };
  for (const [name, code] of Object.entries(codes)) {
    assertEquals((await runLine(fleet, `release status ${name}`)).code, code, name);
  }
});

Deno.test("describe shows a release's phase, and the state New until the operator has seen its spec", async () => {
  const fleet = await MemoryFleet.open();
  const { hold: _hold, ...open } = heldRollout("BrakeApplied");
  const status = sampleReleaseStatus({ targets: 1, current: 1, rollout: { ...open, phase: "Observing" } });
  await fleet.release("done", {}, status);
  await fleet.release("outdated", {}, { ...status, observedGeneration: 0 });
  for (const command of ["describe release", "release status"]) {
    assertMatch((await runLine(fleet, `${command} done`)).out, /State: +Complete\n[^]*Phase: +Observing\n/);
    assertMatch((await runLine(fleet, `${command} outdated`)).out, /State: +New\n/);
  }
});

Deno.test("release proceed acknowledges the hold, which resume and a dry run do not", async () => {
  const fleet = await heldFleet();
  const acknowledged = async () => (await fleet.store.get("AgentRelease", NAME))?.spec.acknowledgedHold;
  assertStringIncludes((await runLine(fleet, `release resume ${NAME}`)).err, "held, which resume does not change");
  assertStringIncludes((await runLine(fleet, `release proceed ${NAME} --dry-run`)).out, "498 waiting devices");
  assertEquals(await acknowledged(), undefined);
  assertEquals([(await runLine(fleet, `release proceed ${NAME}`)).code, await acknowledged()], [EXIT.ok, HOLD.id]);
  assertEquals((await runLine(fleet, `release status ${NAME}`)).code, EXIT.unfinished);
  await fleet.release("other");
  assertEquals((await runLine(fleet, "release proceed other")).out, "agentrelease/other unchanged (not held)\n");
});

Deno.test("release retry says that it ends a hold, even if no device has failed", async () => {
  assertStringIncludes((await runLine(await heldFleet(), `release retry ${NAME}`)).err, "canaries are chosen again");
});
