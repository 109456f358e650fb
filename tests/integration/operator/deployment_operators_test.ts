import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";
import { startChild } from "../../../testing/child_process.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import { withConfig } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DeploymentChurn, PATIENT } from "./deployment_churn.ts";
import { DesiredHistory } from "./desired_history.ts";

const fleetOperator = await fromBundle("fleet-operator");

const IDS = Array.from({ length: 20 }, (_, index) => `d${index}`);

testOnNats("two operators assign every device its deployments, keep unchanged ones, and settle", async (world) => {
  const seed = freshSeed();
  const where = `seed ${seed}`;
  const churn = new DeploymentChurn(world, IDS, seed);
  const ending = new AbortController();
  const history = new DesiredHistory([DeploymentChurn.KEPT]);
  const watching = history.run(world.bus, ending.signal);
  await world.operator(PATIENT);
  await world.operator(PATIENT);
  await churn.begin();
  await churn.settled();
  for (let step = 0; step < 60; step++) await churn.step();
  await churn.settled();
  await world.rest();
  await churn.settled();
  assertEquals(history.misread, [], where);
  for (const { id, history: done } of churn.agents) assertEquals(done.includes("-kept"), false, `${where}, ${id}`);
  // Nothing is ever written twice, whoever saw it first.
  for (const id of IDS) assertEquals(history.writesOf(id, DeploymentChurn.KEPT), 1, `${where}, ${id}`);
  const revision = await world.revision(BUCKETS.desiredState);
  await world.rest();
  assertEquals(await world.revision(BUCKETS.desiredState), revision, where);
  ending.abort();
  await watching;
});

testOnNats("an operator that comes and goes leaves the same state as one that stays", async (world) => {
  const seed = freshSeed();
  const churn = new DeploymentChurn(world, IDS, seed);
  const ending = new AbortController();
  const history = new DesiredHistory([DeploymentChurn.KEPT]);
  const watching = history.run(world.bus, ending.signal);
  await churn.begin();
  for (let life = 0; life < 5; life++) {
    const stop = await world.operator(PATIENT);
    for (let step = 0; step < 10; step++) await churn.step();
    await stop();
    // What nobody sees happen must be noticed at the next start.
    for (let step = 0; step < 5; step++) await churn.step();
  }
  await world.operator(PATIENT);
  await churn.settled();
  assertEquals(history.misread, [], `seed ${seed}`);
  ending.abort();
  await watching;
});

testOnNats("an operator that is killed repeatedly leaves no misleading state", async (world, server) => {
  const seed = freshSeed();
  const random = seededRandom(seed);
  const churn = new DeploymentChurn(world, IDS, seed);
  const ending = new AbortController();
  const history = new DesiredHistory([DeploymentChurn.KEPT]);
  const watching = history.run(world.bus, ending.signal);
  await churn.begin();
  const bounds = {
    natsReconnectMinMs: 20,
    natsReconnectMaxMs: 100,
    statusWriteIntervalMs: 20,
    foreignWriteSettleMs: 50,
  };
  await withConfig({ nats: { servers: [server.url] }, fleetSize: 1_000, bounds }, async (path) => {
    for (let life = 0; life < 6; life++) {
      const operator = startChild({ command: fleetOperator(["--config", path]) });
      await waitUntil("the operator", () => operator.stderr.includes("caches are synced"));
      for (let step = 0; step < 8; step++) await churn.step();
      // Somewhere among the writes of what has just changed, each of which takes a part of a millisecond.
      const untilMs = performance.now() + random() * 20;
      await waitUntil("the moment", () => performance.now() >= untilMs);
      await operator.end("SIGKILL");
    }
    const operator = startChild({ command: fleetOperator(["--config", path]) });
    // The life before may have written everything; this one listens to no signal yet.
    await waitUntil("the operator", () => operator.stderr.includes("caches are synced"));
    await churn.settled();
    assertEquals(await operator.end("SIGTERM"), 0);
  });
  assertEquals(history.misread, [], `seed ${seed}`);
  for (const { id, history: done } of churn.agents) assertEquals(done.includes("-kept"), false, `seed ${seed}, ${id}`);
  ending.abort();
  await watching;
});
