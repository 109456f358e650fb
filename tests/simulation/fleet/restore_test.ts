import { assertEquals, assertNotEquals, assertStringIncludes } from "@std/assert";
import { BUILDS, RESOURCES, specOf } from "./changes.ts";
import { HarmReferee } from "./harm_referee.ts";
import { judgeLiveness } from "./liveness_referee.ts";
import { QUIET_MS } from "./pace.ts";
import { Truth } from "./truth.ts";
import { World } from "./world.ts";

Deno.test("a bad workload whose first wave a restore has forgotten reaches nobody else, not even a new canary", async () => {
  await using world = new World(100);
  const truth = new Truth(world);
  const referee = new HarmReferee(world, truth);
  const run = async (seconds: number) => {
    await truth.readSpecs();
    await world.run(seconds);
    referee.judge();
  };
  const traits = { build: BUILDS[0], installS: 5 };
  for (let index = 0; index < 12; index++) await world.add(`d${index}`, traits);
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await world.command("apply -f -", await world.edited("deployment", { ...specOf("deployment", 1), soakSeconds: 0 }));
  await run(45);
  const backup = world.backUp();
  world.flaws.set(2, { symptom: "neverStarts", afterS: 0 });
  const bad = await world.edited("deployment", { ...specOf("deployment", 2), soakSeconds: 60 });
  await world.command("apply -f -", bad);
  await run(20);
  const takers = () => new Set(truth.starts.filter(({ content }) => content === 2).map(({ machine }) => machine.id));
  const firstWave = takers();
  const [canary] = new Set(world.machines.keys()).difference(firstWave);

  await world.restore(backup);
  referee.excuseRestore();
  await world.command("apply -f -", bad);
  await world.command(`label device ${canary} canary=true`);
  await world.run(35);
  await world.startOperator();
  await run(30);
  assertEquals([firstWave.size, [...takers().difference(firstWave)]], [10, []]);
});

Deno.test("a dead device that was quiet in the backup is found out one long interval after the restore", async () => {
  await using world = new World(100);
  const machine = await world.add("d1", { build: BUILDS[0], installS: 5 });
  await world.startOperator();
  await world.command("device meter d1");
  machine.pace.settle();
  await world.run(45);
  const backup = world.backUp();
  await world.command("device unmeter d1");
  await world.run(10);
  machine.hasNetwork = false;
  await world.run(5);
  await world.restore(backup);
  await world.startOperator();
  const sinceMs = world.nowMs();
  for (const [ms, liveness] of [[300_000, "Online"], [QUIET_MS, "Unknown"]] as const) {
    await world.clock.advance(ms);
    await judgeLiveness(world, sinceMs);
    assertEquals((await world.store.get("Device", "d1"))?.status?.liveness, liveness);
  }
});

/** A fleet of 24 devices that runs workload 1 with the secret `first`, and a backup of it. */
async function backedUpFleet(world: World) {
  const traits = { build: BUILDS[0], installS: 5 };
  for (let index = 0; index < 24; index++) await world.add(`d${index}`, traits);
  const deploy = async (content: number, soakSeconds = 0) =>
    world.command("apply -f -", await world.edited("deployment", { ...specOf("deployment", content), soakSeconds }));
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await deploy(1);
  await world.run(45);
  const backup = world.backUp();
  const restore = async (content: number, secret: string) => {
    await world.restore(backup);
    await deploy(content);
    await world.setSecret("--group edge", secret);
    await world.run(35);
  };
  const having = (secret: string | undefined) =>
    [...world.machines.values()].filter((one) => one.secret === secret).length;
  return { deploy, having, restore };
}

for (const [what, content] of [["a workload that is half rolled out", 2], ["the backup's workload", 1]] as const) {
  Deno.test(`a secret that is mistyped after a restore reaches ten devices at most, together with ${what}`, async () => {
    await using world = new World(100);
    const { deploy, having, restore } = await backedUpFleet(world);
    await world.setSecret("--group edge", "second");
    await world.run(45);
    await deploy(2, content === 2 ? 60 : 0);
    await world.run(45);

    await restore(content, "typo");
    await world.startOperator();
    await world.run(90);
    // The backup's secret may have been revoked, so the other devices must not get that either.
    assertEquals([having("typo"), having("second")], [10, 14]);

    await world.setSecret("--group edge", "second");
    await world.run(90);
    const { ready } = (await world.store.get("FleetDeployment", "web"))?.status ?? {};
    assertEquals([having("second"), ready], [24, 24]);
  });
}

Deno.test("a retry after a restore gives no device the old secret that its report in the backup names", async () => {
  await using world = new World(100);
  const machine = await world.add("d1", { build: BUILDS[0], installS: 5 });
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await world.command("apply -f -", await world.edited("deployment", { ...specOf("deployment", 1), soakSeconds: 0 }));
  await world.run(45);
  const backup = world.backUp();
  await world.setSecret("--group edge", "second");
  await world.run(45);

  // An agent that has restarted sends heartbeats, but reports on no deployment until it has an entry.
  machine.onBrokerRestored = () => {};
  await world.restore(backup);
  await world.command("apply -f -", await world.edited("deployment", { revision: 2 }));
  await world.setSecret("--group edge", "second");
  await world.run(35);
  await world.startOperator();
  const secrets = new Set<string | undefined>();
  for (let tick = 0; tick < 12; tick++) {
    await world.tick();
    secrets.add(machine.secret);
  }
  const { ready } = (await world.store.get("FleetDeployment", "web"))?.status ?? {};
  assertEquals([[...secrets], ready], [["second"], 1]);
});

for (const [what, before, after] of [["a new workload", 1, 2], ["the backup's workload", 2, 1]] as const) {
  Deno.test(`a mistyped secret that a restore has forgotten spreads no further with ${what}`, async () => {
    await using world = new World(100);
    const { deploy, having, restore } = await backedUpFleet(world);
    await deploy(before);
    await world.run(45);
    await world.setSecret("--group edge", "typo");
    await world.run(45);
    assertEquals(having("typo"), 10);

    await restore(after, "typo");
    await world.startOperator();
    await world.run(120);
    assertEquals([having("typo"), having("first")], [10, 14]);

    await world.setSecret("--group edge", "second");
    await world.run(300);
    const { ready } = (await world.store.get("FleetDeployment", "web"))?.status ?? {};
    assertEquals([having("second"), ready], [24, 24]);
  });
}

Deno.test("devices that a forgotten workload has broken get their fix without the backup's secret", async () => {
  await using world = new World(100);
  const { deploy, having, restore } = await backedUpFleet(world);
  await world.setSecret("--group edge", "second");
  await world.run(45);
  world.flaws.set(2, { symptom: "neverStarts", afterS: 0 });
  await deploy(2);
  await world.run(45);

  await restore(3, "second");
  await world.startOperator();
  for (let tick = 0; tick < 24; tick++) {
    await world.tick();
    assertEquals(having("second"), 24);
  }
  assertEquals((await world.store.get("FleetDeployment", "web"))?.status?.ready, 24);
});

Deno.test("a bad fix for a forgotten workload reaches ten devices, although a forgotten secret is untried too", async () => {
  await using world = new World(100);
  const { deploy, restore } = await backedUpFleet(world);
  await world.setSecret("--group edge", "second");
  await world.run(45);
  world.flaws.set(2, { symptom: "neverStarts", afterS: 0 });
  await deploy(2);
  await world.run(45);
  // After one pass, failures that are blamed on the secret would free their places in the workload's wave.
  const broken = [...world.machines.values()].filter((one) => one.isFailing("deployment")).map(({ id }) => id);
  world.flaws.set(3, { symptom: "neverStarts", afterS: 0, spares: broken.slice(0, 1) });

  await restore(3, "second");
  const reached = new Set<string>();
  world.onStart = ({ machine }) => void reached.add(machine.id);
  await world.startOperator();
  await world.run(240);
  assertEquals(reached.size, 10);
});

Deno.test("secret list counts the devices that wait for their wave with an earlier value after a restore", async () => {
  await using world = new World(100);
  const { having, restore } = await backedUpFleet(world);
  const counts = async () => {
    const [{ devices, earlier }] = JSON.parse((await world.fleetctl("secret list -o json")).out).items;
    return { devices, earlier: earlier.length };
  };
  await restore(1, "typo");
  assertEquals(await counts(), { devices: 24, earlier: 24 });
  await world.startOperator();
  await world.run(120);
  assertEquals([having("first"), await counts()], [14, { devices: 24, earlier: 24 }]);

  await world.setSecret("--group edge", "second");
  await world.run(300);
  assertEquals(await counts(), { devices: 24, earlier: 0 });
});

Deno.test("the previews of a secret's change count the devices that have no desired state after a restore", async () => {
  await using world = new World(100);
  const { restore } = await backedUpFleet(world);
  await restore(1, "second");
  const preview = async (verb: string) => (await world.fleetctl(`secret ${verb} key --group edge --dry-run`)).out;
  // The devices still have the value that an undo brings back.
  assertStringIncludes(await preview("undo"), "no device would change");
  const { out } = await world.fleetctl("secret set key --group edge --dry-run", "third");
  assertStringIncludes(out, "restarts app on 24 devices");
});

for (const verb of ["delete", "undo"]) {
  Deno.test(`secret ${verb} warns that devices without desired state cannot keep a secret's only value`, async () => {
    await using world = new World(100);
    const { having } = await backedUpFleet(world);
    await world.restore(world.backUp());
    await world.run(35);
    const command = `secret ${verb} key --group edge`;
    assertStringIncludes((await world.fleetctl(`${command} --dry-run`)).out, "loses the value on 24 devices");

    await world.command(`${command} --yes`);
    await world.startOperator();
    await world.run(120);
    assertEquals([having(undefined), having("first")], [10, 14]);
  });
}

Deno.test("secret delete needs --yes while only devices without desired state use the secret", async () => {
  await using world = new World(100);
  const { restore } = await backedUpFleet(world);
  await restore(1, "second");
  assertStringIncludes((await world.fleetctl("secret delete key --group edge")).err, "it is in use");
});

Deno.test("secret undo --wait waits for devices without desired state that lose the secret", async () => {
  await using world = new World(100);
  await backedUpFleet(world);
  await world.restore(world.backUp());
  await world.run(35);
  const { code, err, out } = await world.fleetctl("secret undo key --group edge --yes --wait --timeout 1s");
  assertStringIncludes(out + err, "the operator has not processed this change yet");
  assertNotEquals(code, 0);
});

Deno.test("a device that lacks a paused deployment removes no other, and its description says so", async () => {
  await using world = new World(100);
  const machine = await world.add("d1", { build: BUILDS[0], installS: 5 });
  const [{ name: web }, { name: neighbour }] = [RESOURCES.deployment, RESOURCES.neighbour];
  const advice = async () => {
    const { out } = await world.fleetctl("describe device d1");
    return /RemovalsWait (.*? received \S+)/.exec(out.replaceAll(/:?\s+/g, " "))?.[1];
  };
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await world.command("apply -f -", await world.edited("deployment", { ...specOf("deployment", 1), paused: true }));
  await world.command("apply -f -", await world.edited("neighbour", specOf("neighbour", 2)));
  await world.run(45);
  assertEquals(await advice(), `The device removes no deployment until it has received ${web}`);

  await world.command(`delete deployment ${neighbour} --yes`);
  await world.run(45);
  assertEquals(machine.runs.neighbour?.content, 2);
  assertEquals(
    await advice(),
    `The device keeps ${neighbour}, and removes no deployment, until it has received ${web}`,
  );
  assertStringIncludes((await world.fleetctl("describe device d1")).out, "kept for now");

  await world.command(`deployment resume ${web}`);
  await world.run(45);
  assertEquals([machine.runs.deployment?.content, machine.runs.neighbour, await advice()], [1, undefined, undefined]);
});
