/** Holds of a deployment where operators disagree, or a person overrules them. */
import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { containerTest, HEALTH_CHECK, image } from "./container_fleet.ts";

containerTest("an operator that lags behind neither lifts the hold of a wave nor brings it back", async (world) => {
  await world.addMany(20);
  await world.deploy(image("a"));
  await world.operator({ latencyMs: () => 5 });
  await world.operator({ latencyMs: () => 5, lagMs: (bucket) => bucket === BUCKETS.deploymentStatus ? 3_000 : 0 });
  await world.run(20);
  const holds = new Set<string>();
  world.broker.stream(BUCKETS.releaseRollout)?.listen({
    onEnd() {},
    onEntry({ value }) {
      const { hold } = JSON.parse(new TextDecoder().decode(value));
      if (hold !== undefined) holds.add(hold.id);
    },
  });
  await world.deploy(image("missing"));
  await world.run(15);
  assertEquals([holds.size, world.orders], [1, { "a missing": 10, "a": 10 }]);
});

containerTest("a rollout finishes after a person has accepted that its whole first wave restarted", async (world) => {
  await world.addMany(25);
  for (const [index, { id }] of world.devices.entries()) await world.edit(id, { model: `m${index % 5}` });
  await world.operator();
  await world.deploy({ ...image("a", HEALTH_CHECK), soakSeconds: 20 });
  await world.run(8);
  await world.restartWithAgents();
  await world.untilCondition("Held WaveFailed");
  await world.deploy({ acknowledgedHold: (await world.deployment()).status?.rollout?.hold?.id ?? "" });
  await world.untilCondition("Ready AllReady");
});
