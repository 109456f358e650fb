import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { STABLE_VERSIONS_PREFIX, type StableVersions } from "../../../contracts/history/stable_versions.ts";
import { MemoryBucket } from "../../../testing/fakes/memory_bucket.ts";
import { ARTIFACT, digest } from "../../../testing/samples/operator_samples.ts";
import { fleetTest as test, NAME, type SimulatedFleet } from "./simulated_fleet.ts";

async function stableBinaries({ broker }: SimulatedFleet): Promise<(string | undefined)[]> {
  const bucket = new MemoryBucket(broker.connect(), BUCKETS.releaseRollout);
  const entry = await bucket.get(STABLE_VERSIONS_PREFIX.AgentRelease + NAME);
  const { versions }: StableVersions = JSON.parse(new TextDecoder().decode(entry?.value));
  return versions.map(({ release }) => release?.artifacts[0]?.sha256);
}

test("a checksum that is changed after the rollout does not become stable, because no device has tried it", async (world) => {
  await world.addMany(3);
  await world.operator();
  await world.apply({ soakSeconds: 0 });
  await world.run(30);
  assertEquals(await stableBinaries(world), [ARTIFACT.sha256]);
  await world.apply({ artifacts: [{ ...ARTIFACT, sha256: digest("b") }] });
  await world.run(30);
  assertEquals(await stableBinaries(world), [ARTIFACT.sha256]);
  assertEquals((await world.release()).status?.conditions?.find(({ type }) => type === "Ready")?.status, "True");
});
