/** Secrets and labels from fleetctl through whole operators. A past such as `a+one` is an image and its values. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { setImmediate } from "node:timers/promises";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { OPERATOR_INFO_KEY } from "../../../contracts/resources/operator_info.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { recordResume } from "../../../fleet/access/resume_record.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { DesiredStateReconciler } from "../../../operator/deployments/desired_state_reconciler.ts";
import { MemoryBucket } from "../../../testing/fakes/memory_bucket.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { type ContainerFleet, containerTest, image } from "./container_fleet.ts";
import { TODAYS_SUPPORT } from "./container_host.ts";
import { bytesOf } from "../../../testing/bytes.ts";

function workload(tag: string) {
  const deviceEnv = { SITE: { from: "label", label: "site", default: "" } } as const;
  return {
    podmanV0: {
      containers: [{ name: "app", image: `registry.example/app:${tag}`, secrets: [{ name: "key" }], deviceEnv }],
    },
  };
}

/** Returns all that it printed. @param input Its standard input */
async function fleetctl({ broker, clock, store }: ContainerFleet, line: string, input = ""): Promise<string> {
  const { err, out } = await runLine(await MemoryFleet.open(), line, {
    openFleet: () => Promise.resolve(busFleet(broker.connect(), store, () => clock.nowMs())),
    readInput: () => Promise.resolve(new TextEncoder().encode(input)),
    environment: (name) => name === "USER" ? "admin" : undefined,
  });
  return out + err;
}

const set = (world: ContainerFleet, value: string, scope = "--group edge") =>
  fleetctl(world, `secret set key ${scope}`, value);

/** All devices run `a+one`. */
async function running(world: ContainerFleet, devices: number, canaries: string[] = []) {
  for (const id of canaries) await world.add(id);
  await world.addMany(devices);
  await set(world, "one");
  await world.deploy(workload("a"));
  const operator = await world.operator();
  await settled(world);
  return operator;
}

async function settled(world: ContainerFleet): Promise<void> {
  await world.run(3);
  await world.untilCondition("Ready AllReady");
  await world.run(2);
}

async function delivered(world: ContainerFleet): Promise<string[]> {
  return [...(await snapshotMap(world.bucket(BUCKETS.deviceSecrets), ">")).keys()].map((key) =>
    key.split(".")[0] ?? ""
  );
}

containerTest("a secret that is changed after the clock was set back still stops at the canary", async (world) => {
  await running(world, 3, ["c0"]);
  await world.deploy(workload("b"));
  await settled(world);
  world.clock.setNowMs(world.clock.nowMs() - 3_600_000);
  await world.run(5);
  await set(world, "typo1");
  await world.untilCondition("Held CanaryFailed");
  assertEquals(world.pasts, { "a+one b+one b+typo1 b+one": 1, "a+one b+one": 3 });
});

containerTest(
  "a mistyped secret stops at the canary, others get the last stable value, and undo takes it back",
  async (world) => {
    await running(world, 3, ["c0"]);
    await world.operator();
    const [late] = await world.addMany(1);
    await settled(world);
    assert(late !== undefined);
    late.isOnline = false;
    await world.run(10);
    assertStringIncludes(await set(world, "two", "--group edge --dry-run"), "deployment/web restarts app on 5 devices");
    await set(world, "two");
    await world.run(14);
    assertMatch(await fleetctl(world, "secret list"), /key +secret +group edge +5 +1 .* admin/);
    for (const typo of ["typo1", "typo2", "typo3", "typo4"]) await set(world, typo);
    await world.untilCondition("Held CanaryFailed");
    late.isOnline = true;
    await world.add("joined");
    await world.run(5);
    assertEquals([world.pastOf(late.id), world.pastOf("d1"), world.pastOf("joined")], [
      "a+one a+two",
      "a+one a+two",
      "a+two",
    ]);
    const status = await fleetctl(world, "status");
    assertStringIncludes(status, "The new secret key of group edge is held at 0 of 6");
    assertMatch(status, /fleetctl\s+secret\s+undo\s+key\s+--group\s+edge/);
    await fleetctl(world, "secret undo key --group edge");
    await settled(world);
    assertEquals(world.pasts, { "a+one a+two a+typo4 a+two": 1, "a+one a+two": 4, "a+two": 1 });
    assertEquals((await delivered(world)).length, 6);
    assertMatch(
      await fleetctl(world, "deployment history web"),
      /by admin: fleetctl secret undo\n +an earlier value of the secret key of group edge/,
    );
    for (const { name } of BUCKET_SPECS.filter(({ confidential }) => !confidential)) {
      for (const { value } of (await snapshotMap(world.bucket(name), ">")).values()) {
        assert(!new RegExp(`typo|${btoa("typo4")}|"${btoa("two")}"`).test(new TextDecoder().decode(value)), name);
      }
    }
  },
);

/** The commands for secrets that the advice and the findings name, without `secret list`. */
async function advised(world: ContainerFleet): Promise<string[]> {
  const texts = [];
  for (const line of ["status", "deployment status web", "describe deployment web"]) {
    const text = (await fleetctl(world, line)).replaceAll(/\s+/g, " ");
    const commands = text.match(/secret (?:set|undo) \S+ --\w+ \w+/g) ?? [];
    assert(commands.length > 0, text);
    texts.push(...commands);
  }
  return [...new Set(texts)];
}

containerTest("after an undo has removed a secret, the advice is to set it again, and that works", async (world) => {
  await running(world, 3, ["c0"]);
  assertStringIncludes(await fleetctl(world, "secret undo key --group edge"), "so this undo removes it");
  await world.untilCondition("Held CanaryFailed");
  assertStringIncludes(await fleetctl(world, "status"), "The removal of the secret key of group edge is held");
  assertMatch(
    await fleetctl(world, "deployment history web"),
    /by admin: fleetctl secret undo\n +the removal of the secret key of group edge/,
  );
  assertEquals(await advised(world), ["secret set key --group edge"]);
  await set(world, "two");
  await settled(world);
});

containerTest("a device that falls back on its group's secret causes no advice to undo that", async (world) => {
  await running(world, 1);
  await set(world, "own", "--device d0");
  await settled(world);
  await world.deploy({ soakSeconds: 60 });
  await fleetctl(world, "secret delete key --device d0 --yes");
  await world.run(3);
  assertEquals(world.pastOf("d0"), "a+one a+own a+one");
  world.crashContainers();
  await world.untilCondition("Degraded DevicesFailed");
  await world.run(3);
  assertEquals(await advised(world), ["secret set key --device d0"]);
});

containerTest("an undo that fails too causes no advice to undo again, which would remove the secret", async (world) => {
  await running(world, 3, ["c0"]);
  await set(world, "two");
  await settled(world);
  await fleetctl(world, "secret undo key --group edge");
  await world.run(3);
  world.crashContainers();
  await world.untilCondition("Degraded DevicesFailed");
  await world.run(3);
  assertEquals(await advised(world), ["secret set key --group edge"]);
});

containerTest("a workload that is held for a missing secret names the command that sets it", async (world) => {
  await running(world, 3, ["c0"]);
  await world.deploy({
    podmanV0: { containers: [{ name: "app", image: "registry.example/app:b", secrets: [{ name: "token" }] }] },
  });
  await world.untilCondition("Held CanaryFailed");
  assertEquals(await advised(world), ["secret set token --group edge"]);
  const advice = await fleetctl(world, "deployment status web");
  assertEquals([advice.match(/deployment undo/g)?.length, advice.match(/registry was down/)], [1, null]);
  await fleetctl(world, "secret set token --group edge", "one");
  await settled(world);
});

containerTest(
  "the history dates a secret by when it was set, and not by when a workload first named it",
  async (world) => {
    await running(world, 2);
    const setAt = new Date(world.clock.nowMs()).toISOString();
    await fleetctl(world, "secret set token --group edge", "one");
    await world.run(30);
    await world.deploy({
      podmanV0: { containers: [{ name: "app", image: "registry.example/app:b", secrets: [{ name: "token" }] }] },
    });
    await settled(world);
    const [edit, secret] = JSON.parse(await fleetctl(world, "deployment history web -o json")).changes;
    assertEquals([edit.generation, edit.valueChange, secret.at, secret.valueChange.name], [
      2,
      undefined,
      setAt,
      "token",
    ]);
  },
);

containerTest("one device's secret or label restarts only that device, without waiting for canaries", async (world) => {
  await running(world, 3, ["c0"]);
  const untouched = () => world.broker.stream(BUCKETS.desiredState)?.newest("c0._generation")?.revision;
  const before = untouched();
  await set(world, "own", "--device d1");
  await settled(world);
  assertMatch(await fleetctl(world, "label device d2 site=north --dry-run"), /containers on 1 device/);
  await world.edit("d2", { site: "north" });
  await settled(world);
  await world.edit("d3", { other: "x" });
  await fleetctl(world, "secret delete key --device d1 --yes");
  await settled(world);
  assertEquals(world.pasts, { "a+one": 2, "a+one a+own a+one": 1, "a+one a+one+north": 1 });
  assertEquals(untouched(), before);
  assertStringIncludes(await fleetctl(world, "deployment history web"), "a new value of the label site of device d2");
});

containerTest(
  "labels that are edited one by one reach one wave if they are wrong, and the fix goes there first",
  async (world) => {
    await running(world, 13);
    for (const { id } of world.devices.toReversed()) {
      await world.edit(id, { site: "typo" });
      await world.run(1);
    }
    await world.run(5);
    const reached = () => world.devices.filter(({ id }) => world.pastOf(id).includes("typo")).length;
    assert(reached() > 0 && reached() <= 10, `${reached()} devices`);
    for (const value of ["other", "two"]) {
      await set(world, value);
      await world.run(5);
    }
    assertEquals(reached(), 10);
    for (const { id } of world.devices) await world.edit(id, { site: "north" });
    await settled(world);
    assertEquals(reached(), 10);
    assert(world.devices.every(({ id }) => world.pastOf(id).endsWith("a+two+north")));
  },
);

containerTest("no secret or label lets a held workload reach more devices", async (world) => {
  await running(world, 13);
  await world.deploy(workload("missing"));
  await world.untilCondition("Held WaveFailed");
  const reached = () => world.devices.filter(({ id }) => world.ordersOf(id).includes("missing")).map(({ id }) => id);
  const first = reached();
  await world.edit(first[0] ?? "", { site: "north" });
  await world.run(5);
  await set(world, "two");
  await world.run(10);
  assertEquals(reached(), first);
  await world.untilCondition("Held WaveFailed");
});

containerTest("a device gets a value only while a deployment needs it, and from its first group", async (world) => {
  await running(world, 2);
  await set(world, "alpha", "--group alpha");
  await fleetctl(world, "secret set unused --group edge", "x");
  await fleetctl(world, "secret set --registry other.example --username u --group edge", "x");
  await world.edit("d0", {}, ["edge", "alpha"]);
  await settled(world);
  assertEquals(world.pasts, { "a+one a+alpha": 1, "a+one": 1 });
  assertStringIncludes(await fleetctl(world, "status"), "key on 1 device: it is set for several");
  await world.edit("d1", {}, []);
  await world.run(3);
  assertEquals(await delivered(world), ["d0"]);
});

containerTest(
  "a registry login reaches every device at once, restarts nothing, and goes when it is deleted",
  async (world) => {
    await running(world, 2, ["c0"]);
    await world.deploy({ paused: true });
    const { rollout } = (await world.deployment()).status ?? {};
    for (const password of ["first", "second"]) {
      await fleetctl(world, "secret set --registry registry.example --username robot --group edge", password);
      await world.run(2);
      assertEquals((await delivered(world)).length, 6);
    }
    assertMatch(await fleetctl(world, "secret list"), /registry.example +login +group edge +3 +0/);
    const remove = "secret delete --registry registry.example --group edge";
    assertMatch(await fleetctl(world, remove), /no longer log in to pull on 3 devices\n.*it is in use/);
    await fleetctl(world, `${remove} --yes`);
    await world.run(2);
    assertEquals([(await delivered(world)).length, world.pasts], [3, { "a+one": 3 }]);
    assertEquals((await world.deployment()).status?.rollout, rollout);
  },
);

containerTest("no lost bucket and no deletion of a secret changes a container", async (world) => {
  await running(world, 2);
  await set(world, "own", "--device d1");
  await settled(world);
  const pasts = { "a+one": 1, "a+one a+own": 1 };
  for (const bucket of [BUCKETS.deviceSecrets, BUCKETS.desiredState, BUCKETS.releaseRollout, BUCKETS.secrets]) {
    await world.lose(bucket);
    await settled(world);
    assertEquals([world.pasts, (await delivered(world)).length], [pasts, 2], bucket);
  }
  assertStringIncludes(await fleetctl(world, "status"), "key on 2 devices: it was deleted or lost");
  await set(world, "two");
  await settled(world);
  assertStringIncludes(await fleetctl(world, "secret delete key --group edge"), "keeps running with the deleted value");
  await fleetctl(world, "secret delete key --group edge --yes");
  await settled(world);
  assertEquals(world.pasts, { "a+one a+two": 1, "a+one a+own a+two": 1 });
});

containerTest("values that differ after a restore go to the canary first", async (world) => {
  const operator = await running(world, 2, ["c0"]);
  await operator.stop();
  await world.lose(BUCKETS.desiredState);
  for (const { id } of world.devices) await world.edit(id, { site: "typo", canary: String(id === "c0") });
  await world.operator();
  await world.untilCondition("Held CanaryFailed");
  assertEquals(world.pasts, { "a+one a+one+typo a+one": 1, "a+one": 2 });
});

containerTest("a corrected secret reaches the devices whose crashes hold a new workload", async (world) => {
  await running(world, 13);
  await world.deploy({ ...workload("b"), soakSeconds: 600 });
  await world.run(3);
  await set(world, "typo");
  await world.run(10);
  await set(world, "one");
  await world.run(10);
  const { failed, ready, rollout } = (await world.deployment()).status ?? {};
  assertEquals([failed, ready, rollout?.hold], [0, 10, undefined]);
});

containerTest("an older agent and a device on hold keep what they run until they can take a secret", async (world) => {
  const old = await world.add("old", { workloads: { enabled: true, schema: 3 } });
  await world.addMany(2);
  for (const { id } of world.devices) world.host(id).podman.secrets.add("key");
  await world.deploy(image("a", { secrets: [{ name: "key" }] }));
  await world.operator();
  await settled(world);
  await set(world, "typo");
  await world.run(5);
  assertStringIncludes(await fleetctl(world, "status"), "key on 1 device: the agent is too old");
  await fleetctl(world, "secret undo key --group edge");
  await settled(world);
  assertEquals([world.pasts, await delivered(world)], [{ "a": 1, "a a+typo a": 2 }, []]);
  assertStringIncludes(await fleetctl(world, "device hold d1 --reason disk --until 1h"), "device/d1");
  await set(world, "one");
  await world.run(5);
  assertEquals(await delivered(world), ["d2"]);
  old.workloads = TODAYS_SUPPORT;
  old.restart();
  await world.run(5);
  assertEquals(world.pastOf("old"), "a a+one");
});

containerTest(
  "a device that leaves a group loses that group's secret, although its deployment stays",
  async (world) => {
    await world.addMany(2);
    world.host("d0").podman.secrets.add("key");
    for (const id of ["d0", "d1"]) await world.edit(id, {}, ["edge", "alpha"]);
    await set(world, "alpha", "--group alpha");
    await world.deploy(workload("a"));
    await world.operator();
    await settled(world);
    await world.deploy({ paused: true });
    await world.edit("d0", {}, ["edge"]);
    await world.run(3);
    assertEquals([await delivered(world), world.pasts], [["d1"], { "a+alpha": 2 }]);
    await world.deploy({ paused: false });
    await settled(world);
    assertEquals([await delivered(world), world.pasts], [["d1"], { "a+alpha a": 1, "a+alpha": 1 }]);
  },
);

/** Runs a `secret` command with `--wait` while time passes, and returns all that it printed. */
async function changeAndWait(world: ContainerFleet, line: string, value?: string): Promise<string> {
  let text: string | undefined;
  const command = fleetctl(world, `secret ${line} --wait --timeout 1m`, value).then((printed) => text = printed);
  while (text === undefined) await world.run(1);
  return await command;
}

containerTest("secret set --wait does not wait for an offline device if the spec says so", async (world) => {
  await running(world, 3);
  await world.edit("d1", {}, ["east", "edge"]);
  await world.deploy({ waitForOffline: false });
  for (const device of world.devices) device.isOnline = device.id !== "d1";
  await world.run(12);
  // The last two values are for the offline device alone.
  for (const [scope, value] of [["--group edge", "two"], ["--group east", "three"], ["--device d1", "four"]]) {
    assertStringIncludes(await changeAndWait(world, `set key ${scope}`, value), "web has 1 device still to come");
    assertEquals(world.pasts, { "a+one a+two": 2, "a+one": 1 });
  }
});

containerTest(
  "secret set --wait and deployment status name a hold that delays a value",
  async (world) => {
    await running(world, 1);
    await fleetctl(world, "device hold d0 --reason demo");
    await world.run(5);
    const printed = await fleetctl(world, "secret set key --group edge --wait --timeout 1s", "two");
    assertStringIncludes(printed, "timed out waiting for fleetdeployment/web: it waits for 1 device on hold (d0)");
    await world.run(5);
    assertMatch(await fleetctl(world, "deployment status web"), /Waiting for 1 device on hold\n.*device unhold/);
  },
);

containerTest("secret set --wait fails on a typo, also the second time, and passes on the fix", async (world) => {
  await running(world, 2, ["c0"]);
  const waited = (line: string, value?: string) => changeAndWait(world, line, value);
  for (const _ of [1, 2]) assertStringIncludes(await waited("set key --group edge", "typo"), "web needs attention");
  assertStringIncludes(await fleetctl(world, "deployment devices web --phase pending"), "d1");
  assertStringIncludes(await waited("undo key --group edge"), "web condition met");
  assertStringIncludes(await waited("set key --device d1", "own"), "web condition met");
  assertEquals(world.pasts, { "a+one a+typo a+one": 1, "a+one": 1, "a+one a+own": 1 });
  assertStringIncludes(await waited("set unused --group edge", "x"), "nothing to wait for");
});

const WAIT = "wait deployment/web --for condition=Ready --timeout";

for (const groupSource of ["device-spec", "bucket"]) {
  containerTest(`wait accepts no Ready from before a secret or label (groups from ${groupSource})`, async (world) => {
    await running(world, 3);
    const info = { version: "0.5.0", form: "script", groupSource };
    await world.bucket(BUCKETS.resources).put(OPERATOR_INFO_KEY, bytesOf(JSON.stringify(info)));
    for (const line of ["secret set key --group edge", "secret set key --device d1", "label device d0 site=north"]) {
      const before = await world.deployment();
      await fleetctl(world, line, line);
      assertEquals(await world.deployment(), before);
      assertMatch(await fleetctl(world, `${WAIT} 0`), /timed out .*: d\d has yet to follow/);
      await settled(world);
      assertStringIncludes(await fleetctl(world, `${WAIT} 0`), "web condition met");
    }
  });
}

containerTest("wait accepts no Ready from before a device has joined the deployment's group", async (world) => {
  await running(world, 3);
  const info = { version: "0.5.0", form: "script", groupSource: "device-spec" };
  await world.bucket(BUCKETS.resources).put(OPERATOR_INFO_KEY, bytesOf(JSON.stringify(info)));
  await world.edit("d1", {}, ["spare"]);
  await settled(world);
  assertStringIncludes(await fleetctl(world, `${WAIT} 0`), "web condition met");
  await world.edit("d1", {}, ["edge"]);
  assertStringIncludes(await fleetctl(world, `${WAIT} 0`), "d1 has yet to follow");
});

containerTest("a wait fails if its secret is undone before the devices are ready with it", async (world) => {
  await running(world, 3);
  const [away] = world.devices;
  assert(away !== undefined);
  away.isOnline = false;
  const texts: string[] = [];
  const start = (line: string) => fleetctl(world, line, "two").then((text) => texts.push(text));
  const waits = [start("secret set key --group edge --wait --timeout 1m")];
  await world.run(3);
  waits.push(start(`${WAIT} 1m`));
  await world.run(3);
  await fleetctl(world, "secret undo key --group edge");
  away.isOnline = true;
  while (texts.length < waits.length) await world.run(1);
  for (const text of texts) assertMatch(text, /stopped waiting .*: the secret key of group edge was undone/);
});

/** Runs a separate wait while time passes, and returns all that it printed. */
async function separateWait(world: ContainerFleet): Promise<string> {
  let text: string | undefined;
  const command = fleetctl(world, `${WAIT} 1m`).then((printed) => text = printed);
  while (text === undefined) await world.run(1);
  return await command;
}

containerTest("a wait right after a corrected secret outlasts the typo's hold", async (world) => {
  await running(world, 2, ["c0"]);
  for (const fix of ["secret undo key --group edge", "secret set key --group edge"]) {
    await set(world, "typo");
    assertStringIncludes(await separateWait(world), "web needs attention");
    await fleetctl(world, fix, "two");
    assertMatch(await fleetctl(world, `${WAIT} 0`), /timed out .*: its status is from before an edit of a secret/);
    assertStringIncludes(await separateWait(world), "web condition met");
  }
});

containerTest("a secret that reaches no failed device hides a hold from a wait for a minute", async (world) => {
  await running(world, 2, ["c0"]);
  await set(world, "typo");
  await world.untilCondition("Held CanaryFailed");
  await set(world, "two", "--group elsewhere");
  await world.run(60);
  assertStringIncludes(await fleetctl(world, `${WAIT} 0`), "web needs attention");
});

containerTest("a wait agrees with a settled status about devices that are offline or on hold", async (world) => {
  await running(world, 3);
  const info = { version: "0.5.0", form: "script", groupSource: "device-spec" };
  await world.bucket(BUCKETS.resources).put(OPERATOR_INFO_KEY, bytesOf(JSON.stringify(info)));
  const edits = ["secret set key --group edge", "secret set key --device d1", "secret delete key --device d1 --yes"];
  for (const isHeld of [false, true]) {
    for (const line of ["get devices", ...edits, `label device d1 site=${isHeld} --overwrite`]) {
      if (isHeld) await fleetctl(world, "device hold d1 --reason disk --until 1h");
      else for (const device of world.devices) device.isOnline = device.id !== "d1";
      await world.run(12);
      await fleetctl(world, line, `${line} ${isHeld}`);
      await world.run(30);
      const isReady = conditionOf(await world.deployment(), "Ready")?.status === "True";
      assertEquals((await fleetctl(world, `${WAIT} 0`)).includes("condition met"), isReady, `${line} ${isHeld}`);
      if (isHeld) await fleetctl(world, "device unhold d1");
      for (const device of world.devices) device.isOnline = true;
      await settled(world);
    }
  }
});

containerTest("secret set --wait outlasts the hold that its value is about to end", async (world) => {
  await running(world, 2, ["c0"]);
  await world.deploy({
    podmanV0: { containers: [{ name: "app", image: "registry.example/app:b", secrets: [{ name: "token" }] }] },
  });
  await world.untilCondition("Held CanaryFailed");
  const canary = world.devices.find(({ id }) => id === "c0");
  assert(canary !== undefined);
  // The operator writes a status before the canary has tried the value.
  canary.isOnline = false;
  let text: string | undefined;
  const command = fleetctl(world, "secret set token --group edge --wait --timeout 1m", "one")
    .then((printed) => text = printed);
  while (text === undefined && (await world.deployment()).status?.failed) await world.run(1);
  await world.run(1);
  canary.isOnline = true;
  while (text === undefined) await world.run(1);
  assertStringIncludes(await command, "web condition met");
});

containerTest("one device's label has no other device planned again", async (world) => {
  await running(world, 3);
  await world.edit("d0", { site: "north" });
  await settled(world);
  const planned = new Set<string>();
  const { reconcile } = DesiredStateReconciler.prototype;
  using _ = { [Symbol.dispose]: () => void Object.assign(DesiredStateReconciler.prototype, { reconcile }) };
  DesiredStateReconciler.prototype.reconcile = function (id) {
    planned.add(id);
    return reconcile.call(this, id);
  };
  await world.edit("d0", { site: "south" });
  await settled(world);
  assertEquals([world.pastOf("d0"), [...planned]], ["a+one a+one+north a+one+south", ["d0"]]);
});

containerTest("an operator that learns of an entry while it checks keeps the value that it names", async (world) => {
  await running(world, 1);
  const [desired, values] = [world.bucket(BUCKETS.desiredState), world.bucket(BUCKETS.deviceSecrets)];
  const [value] = (await snapshotMap(values, ">")).values();
  const [entry] = (await snapshotMap(desired, ">")).values();
  assert(value !== undefined && entry !== undefined);
  await set(world, "two");
  await settled(world);

  // Another operator goes back to the first value: it writes that, and the entry while this one is reading.
  const { snapshot } = MemoryBucket.prototype;
  using _ = { [Symbol.dispose]: () => void Object.assign(MemoryBucket.prototype, { snapshot }) };
  MemoryBucket.prototype.snapshot = async function (filter, ...rest) {
    if (filter === "d0.>") {
      Object.assign(MemoryBucket.prototype, { snapshot });
      await desired.put(entry.key, entry.value);
      await setImmediate();
    }
    return await snapshot.call(this, filter, ...rest);
  };
  await values.put(value.key, value.value);
  const deletions: boolean[] = [];
  const remove = MemoryBucket.prototype.delete;
  using _delete = { [Symbol.dispose]: () => void Object.assign(MemoryBucket.prototype, { delete: remove }) };
  MemoryBucket.prototype.delete = async function (key, ...rest) {
    if (key === value.key) deletions.push((await desired.get(entry.key))?.value.join() === entry.value.join());
    return await remove.call(this, key, ...rest);
  };
  await world.run(10);
  assert(((await desired.get(entry.key))?.revision ?? 0) > entry.revision);
  assertEquals(deletions.filter((wasNamed) => wasNamed), []);
});

containerTest("a value that no device has tried reaches one wave of those that move to its group", async (world) => {
  await running(world, 12);
  await set(world, "typo", "--group alpha");
  await set(world, "two");
  await settled(world);
  for (const { id } of world.devices) await world.edit(id, {}, ["edge", "alpha"]);
  await world.run(5);
  assertEquals(world.pasts, { "a+one a+two a+typo a+two": 10, "a+one a+two": 2 });
});

containerTest(
  "devices that fall silent on a new workload keep their places and hold it when a secret changes",
  async (world) => {
    await running(world, 12);
    await world.deploy({ ...workload("b"), soakSeconds: 600 });
    await world.run(3);
    const reached = () => world.devices.filter(({ id }) => world.pastOf(id).includes("b+"));
    for (const device of reached().slice(0, 6)) device.isOnline = false;
    for (const value of ["two", "three"]) {
      await set(world, value);
      await world.run(12);
      assertEquals(reached().length, 10);
    }
    await world.untilCondition("Held DevicesSilent");
  },
);

containerTest("the secret of a group that is offline gets its own waves when the group returns", async (world) => {
  await world.addMany(27);
  const west = world.devices.slice(12);
  for (const { id } of west) await world.edit(id, {}, ["west"]);
  for (const group of ["edge", "west"]) await set(world, "one", `--group ${group}`);
  await world.deploy({ ...workload("a"), allowedGroups: ["edge", "west"] });
  await world.operator();
  await settled(world);
  for (const device of west) device.isOnline = false;
  await world.run(12);
  await set(world, "typo", "--group west");
  await set(world, "two");
  await world.run(20);
  for (const device of west) device.isOnline = true;
  await world.untilCondition("Held BrakeApplied");
  assertEquals(world.pasts, { "a+one a+two": 12, "a+one a+typo a+one": 10, "a+one": 5 });
  assertEquals((await world.deployment()).status?.valueChange?.group, "west");
});

containerTest("a secret that an earlier operator held together with a workload waits for that hold", async (world) => {
  const operator = await running(world, 15);
  await world.deploy(workload("flaky"));
  await world.untilCondition("Held BrakeApplied");
  await operator.stop();
  await set(world, "two");

  // Such an operator had one record without a phase, and kept the round with the good workloads.
  const bucket = world.bucket(BUCKETS.releaseRollout);
  const stored = await snapshotMap(bucket, ">");
  const read = (key: string) => JSON.parse(new TextDecoder().decode(stored.get(key)?.value));
  const { round: { change, id, versions } } = read("_values.web");
  const { phase: _, ...record } = read("_deployment.web");
  const secrets = [...(await snapshotMap(world.bucket(BUCKETS.secrets), ">")).values()];
  const latest = secrets.map(({ value }) => JSON.parse(new TextDecoder().decode(value)).versions[0].version);
  const round = {
    deploymentId: record.releaseUid,
    id,
    since: id,
    change,
    versions: latest,
    earlier: versions,
    isGood: false,
  };
  await bucket.put("_deployment.web", bytesOf(record));
  await bucket.put("_good.web", bytesOf({ schema: 1, entries: [], round }));
  await bucket.delete("_values.web", stored.get("_values.web")?.revision ?? 0);

  await world.operator();
  await world.run(20);
  assertEquals(world.pasts, { "a+one flaky+one a+one": 10, "a+one": 5 });
  await fleetctl(world, "deployment undo web");
  await settled(world);
  assert(world.devices.every(({ id }) => world.pastOf(id).endsWith("a+two")));
});

containerTest(
  "a typo for a small group stops in the first wave, although a large group's secret is right",
  async (world) => {
    await world.addMany(54);
    for (const { id } of world.devices.slice(42)) await world.edit(id, {}, ["west"]);
    for (const group of ["edge", "west"]) await set(world, "one", `--group ${group}`);
    await world.deploy({ ...workload("a"), allowedGroups: ["edge", "west"] });
    await world.operator();
    await settled(world);
    await world.deploy({ paused: true });
    await set(world, "two");
    await set(world, "typo", "--group west");
    await world.run(3);
    await world.deploy({ paused: false });
    await world.untilCondition("Held BrakeApplied");
    assertEquals(world.pasts, { "a+one a+two": 5, "a+one a+typo a+one": 5, "a+one": 44 });
  },
);

containerTest(
  "a secret that is set while the status shows a workload's rollout still gives it a new start",
  async (world) => {
    await running(world, 3);
    await world.deploy({ ...workload("b"), soakSeconds: 600 });
    await world.run(5);
    const before = (await world.deployment()).status?.rollout?.startedAt ?? "";
    await set(world, "two");
    await world.run(5);
    const { rollout, valueChange } = (await world.deployment()).status ?? {};
    assertEquals([valueChange, (rollout?.startedAt ?? "") > before], [undefined, true]);
  },
);

containerTest("a value that was replaced while no workload named it does not come back with one", async (world) => {
  await running(world, 3);
  await world.deploy({ podmanV0: { containers: [{ name: "app", image: "registry.example/app:b" }] } });
  await settled(world);
  await set(world, "two");
  await world.deploy(workload("a"));
  await settled(world);
  assertEquals(world.pasts, { "a+one b a+two": 3 });
});

containerTest(
  "a new device gets no old value once every device has the new one, even during its soak",
  async (world) => {
    await running(world, 3);
    await world.deploy({ ...workload("a"), soakSeconds: 3_600 });
    await set(world, "two");
    await world.run(10);
    assertMatch(await fleetctl(world, "secret list"), /group edge +3 +0 /);
    await world.add("late");
    await world.run(10);
    assertEquals(world.pasts, { "a+one a+two": 3, "a+two": 1 });
  },
);

/** Returns a function that restores the buckets as they are now, and resumes. Devices keep their groups. */
async function backUp(world: ContainerFleet): Promise<() => Promise<void>> {
  const kept = [BUCKETS.resources, BUCKETS.releaseRollout, BUCKETS.deploymentStatus, BUCKETS.secrets];
  const backup = await Promise.all(kept.map((name) => snapshotMap(world.bucket(name), ">")));
  return async () => {
    await world.lose(BUCKETS.desiredState, BUCKETS.deviceHeartbeat, BUCKETS.deploymentStatus);
    for (const [index, name] of kept.entries()) {
      for (const [key, { value }] of backup[index] ?? []) await world.bucket(name).put(key, value);
    }
    await recordResume(world.bucket(BUCKETS.taskHistory));
  };
}

for (const [what, tag, value] of [["a version", "b", "one"], ["a secret", "a", "two"], ["both", "b", "two"]] as const) {
  containerTest(`repeating ${what} after a restore changes no device, even if it returns late`, async (world) => {
    const { stop } = await running(world, 2, ["c0"]);
    const restore = await backUp(world);
    await world.deploy(workload(tag));
    await settled(world);
    await set(world, value);
    await settled(world);
    await world.add("newer");
    await settled(world);
    const [before, late] = [world.pasts, world.devices.slice(-2)];
    for (const device of late) device.isOnline = false;
    await stop();

    await restore();
    await world.deploy({ ...workload(tag), soakSeconds: 20 });
    await set(world, value);
    await world.run(2);
    await world.operator();
    await world.run(10);
    for (const device of late) device.isOnline = true;
    await settled(world);
    assertEquals(world.pasts, before);
  });
}

containerTest(
  "a device without reports gets no older version and removes nothing, for a day after a restore",
  async (world) => {
    const { stop } = await running(world, 1, ["c0"]);
    const { spec } = deployment({ name: "other", soakSeconds: 600 });
    await stop();
    await recordResume(world.bucket(BUCKETS.taskHistory));
    await world.store.create("FleetDeployment", { name: "other", labels: {}, spec: { ...spec, paused: true } });
    await world.operator();
    await world.add("newer");
    await world.run(8);
    // It reports on `web` now. A generation would make it remove the containers of `other`.
    const keys = await snapshotMap(world.bucket(BUCKETS.desiredState), "newer.>");
    assertEquals([world.pastOf("newer"), keys.size], ["a+one", 1]);

    world.clock.setNowMs(world.clock.nowMs() + 25 * 3_600_000);
    await world.run(65);
    await world.deploy({ ...workload("b"), soakSeconds: 600 });
    await world.run(4);
    await world.add("new");
    await world.run(4);
    assertEquals(world.pastOf("new"), "a+one");
  },
);
