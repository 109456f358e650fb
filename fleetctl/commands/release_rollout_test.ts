import { assertEquals, assertStringIncludes } from "@std/assert";
import { rolloutIdentity } from "../../fleet/releases/rollout.ts";
import { assertGolden } from "../../testing/assert/golden.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { EXIT } from "../errors.ts";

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

Deno.test("release status exits with 0 only if this spec is everywhere", async () => {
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

Deno.test("a dry run says which devices would go first", async () => {
  const fleet = await heldFleet();
  const preview = async (version: string) => {
    const manifest = { ...release({ name: NAME, version }), metadata: { name: NAME } };
    return (await runLine(fleet, "apply -f - --dry-run", { readInput: () => Promise.resolve(bytesOf(manifest)) })).out;
  };
  await fleet.device("d1", ["edge"], sampleDeviceStatus());
  assertStringIncludes(await preview("1.1.0"), `HELD: ${HOLD.message}`);
  assertStringIncludes(await preview("1.2.0"), "NO CANARIES: no target is labeled");
  await fleet.device("c1", ["edge"], sampleDeviceStatus({ liveness: "Stale" }), { canary: "true" });
  assertStringIncludes(await preview("1.2.0"), "NO CANARY IS ONLINE");
  await fleet.device("c2", ["edge"], sampleDeviceStatus(), { canary: "true" });
  assertStringIncludes(await preview("1.2.0"), "canaries: 1 of 2 would go first");
});
