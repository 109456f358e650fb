import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { alarmKey } from "../../fleet/ports/alarms.ts";
import { releaseTarget } from "../../fleet/releases/desired_release.ts";
import { releaseChange } from "../../fleet/releases/staged_release.ts";
import { rolloutSummary } from "../../fleet/rollout/rollout.ts";
import { currentRollout } from "../../fleet/rollout/recovery.ts";
import { bytesOf } from "../../testing/bytes.ts";
import {
  FLEET_NOW_MS,
  MemoryFleet,
  sampleDeviceStatus,
  sampleReleaseStatus,
} from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { heldRollout } from "../../testing/fleetctl/troubled_fleet.ts";
import { deployment, deviceWith, release } from "../../testing/samples/operator_samples.ts";

/** Twelve devices, d10 to d21. */
async function openFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  for (let index = 10; index < 22; index++) await fleet.device(`d${index}`, ["edge"], sampleDeviceStatus());
  return fleet;
}

function apply(fleet: MemoryFleet, flags: string, ...resources: { metadata: { name: string; labels?: object } }[]) {
  const items = resources.map(({ metadata: { labels, name }, ...rest }) => ({ ...rest, metadata: { name, labels } }));
  return runLine(fleet, `apply -f - ${flags}`, {
    readInput: () => Promise.resolve(bytesOf({ apiVersion: "v1", kind: "List", items })),
  });
}

/** The release r, held by a canary that has been retired during its soak. */
async function heldFleet(): Promise<MemoryFleet> {
  const fleet = await openFleet();
  const hold = { id: "h", reason: "CanaryWithdrawn", device: "c1", message: "canary c1 was retired" };
  const record: RolloutRecord = {
    ...currentRollout(undefined, {
      change: releaseChange(release({ name: "r" })),
      targets: new Map(),
      nowMs: FLEET_NOW_MS,
    }),
    phase: "Canaries",
    rule: "CanariesFirst",
    canaries: 1,
    members: [{ id: "c1", soak: { process: 1, since: new Date(FLEET_NOW_MS).toISOString() } }],
    hold,
  };
  await fleet.release(
    "r",
    {},
    sampleReleaseStatus({ targets: 12, observedGeneration: 1, rollout: rolloutSummary(record) }),
  );
  const releaseUid = (await fleet.store.get("AgentRelease", "r"))?.metadata.uid;
  await fleet.reportAt(BUCKETS.releaseRollout, "r", { ...record, releaseUid }, 0);
  return fleet;
}

const FIRST_TEN = "10 devices\n  in later waves: 2 devices\n";

for (const sample of [release({ name: "r" }), deployment({ name: "r" })]) {
  const noun = sample.kind === "AgentRelease" ? "release" : "deployment";

  Deno.test(`the dry run of a ${noun} names its canaries, or else its first wave`, async () => {
    const fleet = await openFleet();
    const preview = async () => (await apply(fleet, "--dry-run", sample)).out;
    assertStringIncludes(await preview(), `no canaries, so the first wave soaks: ${FIRST_TEN}`);
    await fleet.device("c1", ["edge"], sampleDeviceStatus({ liveness: "Stale" }), { canary: "true" });
    assertStringIncludes(await preview(), "NOTHING WOULD START: it is held, because every canary is offline");
    await fleet.device("c2", ["edge"], sampleDeviceStatus(), { canary: "true" });
    assertStringIncludes(
      await preview(),
      "canaries first: 1 device (c2)\n  once the canaries have passed: 13 devices\n",
    );
  });

  Deno.test(`labeling every target of a ${noun} as a canary still starts only ten`, async () => {
    const fleet = await openFleet();
    await apply(fleet, "", sample);
    const { out } = await runLine(fleet, "label devices --all canary=true --dry-run");
    assertStringIncludes(out, "/r: canaries first: 10 devices");
  });

  Deno.test(`apply keeps the pause of a ${noun} and says that nothing will start, and resume says who would`, async () => {
    const fleet = await openFleet();
    assertEquals((await apply(fleet, "", sample)).err, "");
    await runLine(fleet, `${noun} pause r`);
    const { paused: _paused, ...spec } = sample.spec;
    const { err } = await apply(fleet, "", { ...sample, spec } as typeof sample);
    assertStringIncludes(err, `nothing will start: it is paused until you run: fleetctl ${noun} resume r\n`);
    const { out } = await runLine(fleet, `${noun} resume r --dry-run`);
    assertStringIncludes(out, "on 12 devices");
    assertStringIncludes(out, FIRST_TEN);
  });
}

Deno.test("retry and proceed preview the first wave once the only canary is gone", async () => {
  const fleet = await heldFleet();
  const retry = (await runLine(fleet, "release retry r --dry-run")).out;
  assertStringIncludes(retry, "would start an upgrade on 12 devices");
  assertStringIncludes(retry, FIRST_TEN);
  assertStringIncludes((await runLine(fleet, "release proceed r --dry-run")).out, `first wave: ${FIRST_TEN}`);
});

Deno.test("retry says what its preview says, and that a hold or a pause stays", async () => {
  const fleet = await heldFleet();
  const preview = (await runLine(fleet, "release retry r --dry-run")).out.trimEnd().split("\n  ").slice(1);
  const said = async () =>
    (await runLine(fleet, "release retry r")).err.replaceAll("fleetctl: ", "").trimEnd().split("\n");
  assertEquals(preview.length, 2);
  assertEquals(await said(), ["the hold ends, the canaries are chosen again, and the waves start over", ...preview]);
  await fleet.device("c2", ["edge"], sampleDeviceStatus({ liveness: "Stale" }), { canary: "true" });
  assertStringIncludes((await said()).join(), "nothing will start: it is held, because every canary is offline");
  await runLine(fleet, "release pause r");
  assertEquals(await said(), ["nothing will start: it is paused until you run: fleetctl release resume r"]);
});

Deno.test("retry says that it clears the crashes of devices that have recovered", async () => {
  const said = async (crashes: { dying?: number }) => {
    const fleet = await MemoryFleet.open();
    await fleet.device("d1", ["edge"], sampleDeviceStatus());
    const { hold: _hold, ...rollout } = heldRollout("DevicesRestarting");
    const counts = { targets: 1, ready: 1, failed: 0, pending: 0, observedGeneration: 1 };
    await fleet.deployment("web", {}, { ...counts, rollout: { ...rollout, ...crashes } });
    return (await runLine(fleet, "deployment retry web")).err.split("\n")[0];
  };
  assertEquals(await said({ dying: 1 }), "fleetctl: the waves start over, and earlier crashes no longer count");
  assertEquals(await said({}), "fleetctl: it has not failed on any device, so there is nothing to retry");
});

Deno.test("apply says why nothing will start", async () => {
  const said = async (changes: object) => (await apply(await heldFleet(), "", release({ name: "r", ...changes }))).err;
  assertStringIncludes(await said({ priority: 3 }), "nothing will start: it is held, because canary c1");
  assertStringIncludes(await said({ allowedGroups: ["egde"] }), "nothing will start: it targets no device");
  assertStringIncludes(await said({ name: "twin" }), "another release of the same priority");
  const artifacts = release({ name: "r" }).spec.artifacts.map((one) => ({ ...one, arch: "aarch64" }));
  assertStringIncludes(await said({ version: "2.0.0", artifacts }), "no target can upgrade (12 NoArtifact)");
  assertEquals(await said({ version: "2.0.0" }), "");
});

Deno.test("apply draws no conclusion from a backup's statuses during a restore's hold", async () => {
  const fleet = await heldFleet();
  await fleet.reportAt(BUCKETS.deviceHeartbeat, alarmKey("hold"), { hold: "restored" }, 0);
  const artifacts = release({ name: "r" }).spec.artifacts.map((one) => ({ ...one, arch: "aarch64" as const }));
  assertEquals(
    (await apply(fleet, "", release({ name: "r", version: "2.0.0", artifacts }))).err,
    "fleetctl: agentrelease/r: NATS was restored, so nothing starts before 'fleetctl nats resume'\n",
  );
});

Deno.test("a version that devices have failed on before names the retry that makes them try again", async () => {
  const [fleet, again] = [await MemoryFleet.open(), release({ name: "r" })];
  const { arch = "", form = "" } = sampleDeviceStatus();
  const failedIdentities = [releaseTarget(again, arch, form)?.identity ?? ""];
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ failedIdentities }));
  const hint = "it has failed before on 1 device; to try again there, run: fleetctl release retry r\n";
  assertStringIncludes((await apply(fleet, "", again)).err, `no target can upgrade (1 Failed); ${hint}`);
  assertStringIncludes((await runLine(fleet, "release retry r --dry-run")).out, "an upgrade on 1 device");
  await fleet.device("d2", ["edge"], sampleDeviceStatus());
  assertStringIncludes((await apply(fleet, "--dry-run", again)).out, hint);
});

Deno.test("apply writes canaries, other devices, and then releases by priority, whatever their order", async () => {
  const { status: _status, ...plain } = deviceWith("plain", sampleDeviceStatus());
  const canary = { ...plain, metadata: { name: "first", labels: { canary: "true" } } };
  const inputs = [
    deployment({ name: "web" }),
    release({ name: "low" }),
    release({ name: "high", priority: 1 }),
    plain,
    canary,
  ];
  const fleet = await MemoryFleet.open();
  assertEquals((await apply(fleet, "", ...inputs)).out.match(/(?<=\/)\w+/g), ["web", "low", "high", "plain", "first"]);
  const stored = (await Promise.all(RESOURCE_KINDS.map((kind) => fleet.store.list(kind)))).flat()
    .map(({ metadata }) => metadata).sort((a, b) => Number(a.resourceVersion) - Number(b.resourceVersion));
  assertEquals(stored.map(({ name }) => name), ["first", "plain", "high", "low", "web"]);
});
