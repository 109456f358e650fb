import { assertEquals, assertRejects } from "@std/assert";
import { type Device, type DeviceStatus, LIVENESS } from "../../contracts/device_resource.ts";
import { FleetError } from "../../contracts/errors.ts";
import { API_VERSION } from "../../contracts/resource.ts";
import { kebab } from "../../fleet/display/format.ts";
import { DESIRED_REASONS } from "../../fleet/releases/attempt.ts";
import { devicesInPhase, RELEASE_PHASE_NAMES } from "../../fleet/releases/device_list.ts";
import { ReleaseCounts, TARGET_STATES } from "../../fleet/releases/release_counts.ts";
import { CONFLICT_RETRIES_MAX, type ResourceStore } from "../../fleet/resource_store.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { changeRelease } from "./release.ts";

/** A store in which somebody else does something before each change, a number of times. */
function contended(store: ResourceStore, times: number, meanwhile: () => Promise<unknown>): ResourceStore {
  let left = times;
  return {
    ...Object.fromEntries(
      (["list", "get", "create", "replace", "replaceStatus", "delete", "watch"] as const).map((
        name,
      ) => [name, Reflect.get(store, name).bind(store)]),
    ) as unknown as ResourceStore,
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

Deno.test("changeRelease() gets through while the operator writes status, up to its bound", async () => {
  const { store, release } = await withRelease();
  let targets = 0;
  const busy = (times: number) => contended(store, times, () => writeStatus(store, ++targets));
  assertEquals((await changeRelease(busy(CONFLICT_RETRIES_MAX), "r", "pause")).kind, "changed");
  assertEquals((await release())?.spec.paused, true);
  const error = await assertRejects(() => changeRelease(busy(CONFLICT_RETRIES_MAX + 1), "r", "resume"), FleetError);
  assertEquals(error.code, "E_CONFLICT");
  assertEquals((await release())?.spec.paused, true);
});

Deno.test("changeRelease() keeps what somebody else changed in the spec meanwhile", async () => {
  const { store, release } = await withRelease();
  const other = contended(store, 1, () => changeRelease(store, "r", "pause"));
  await changeRelease(other, "r", "retry");
  const spec = (await release())?.spec;
  assertEquals([spec?.paused, spec?.revision], [true, 2]);
});

Deno.test("changeRelease() raises the revision once for two retries at once", async () => {
  const { store, release } = await withRelease();
  const other = contended(store, 1, () => changeRelease(store, "r", "retry"));
  assertEquals((await changeRelease(other, "r", "retry")).kind, "unchanged");
  assertEquals((await release())?.spec.revision, 2);
});

Deno.test("changeRelease() reports a missing or concurrently deleted release", async () => {
  const { store } = await withRelease();
  assertEquals(await changeRelease(store, "nobody", "pause"), { kind: "missing" });
  const gone = contended(store, 1, () => store.delete("AgentRelease", "r"));
  assertEquals(await changeRelease(gone, "r", "pause"), { kind: "missing" });
});

Deno.test("changeRelease() retries once, whether a write without an answer happened or not", async () => {
  for (const lost of ["applied", "not-applied"] as const) {
    for (const change of ["retry", "pause"] as const) {
      const { store, release, bus } = await withRelease();
      bus.loseNextAnswer = lost;
      const changed = await changeRelease(store, "r", change);
      assertEquals(changed.kind, "changed", `${lost}, ${change}`);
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

Deno.test("the list behind a count has as many devices as the operator counts, whatever they are like", () => {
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
      const state = TARGET_STATES.find((candidate) => kebab(candidate) === phase);
      const other = phase === "targets" ? expected.targets : counts.updatersOf(release).updaterTooOld ?? 0;
      const count = state === undefined ? other : expected[state];
      assertEquals(devicesInPhase(devices, release, phase, {}).length, count, `seed ${seed}, ${release}, ${phase}`);
    }
  }
});

Deno.test("every count has a list, and every list a count", () => {
  assertEquals([...RELEASE_PHASE_NAMES].sort(), ["targets", "updater-too-old", ...TARGET_STATES.map(kebab)].sort());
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
