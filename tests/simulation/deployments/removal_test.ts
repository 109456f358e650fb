/** An edit that would take a deployment off its devices by mistake, against whole operators. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { FleetDeploymentSpec } from "../../../contracts/deployments/fleet_deployment.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { REMOVAL_DELAY_MS } from "../../../fleet/deployments/removal.ts";
import type { StatusReport } from "../../../fleet/status/report.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { resourceKey } from "../../../fleet/stores/resource_document.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { type ContainerFleet, containerTest, image, WEB } from "./container_fleet.ts";

const TYPO = { allowedGroups: ["Edge"] };
const EXPRESSIONS = { targetSelector: { matchExpressions: [{ key: "site", operator: "Exists" }] } };
const REVERT = { allowedGroups: ["edge"], targetSelector: {} };
const [KEPT, REMOVED] = [{ a: 3 }, { "a -": 3 }];

function only(id: string) {
  return { targetSelector: { matchLabels: { "device-id": id } } };
}

/** Returns all that it printed and asked. */
async function fleetctl(world: ContainerFleet, line: string, input?: object, answer: boolean | null = null) {
  const { broker, clock } = world;
  const terminal = Object.assign(new MemoryTerminal(), { answer });
  await runLine(await MemoryFleet.open(), line, {
    terminal,
    openFleet(_, onMalformed) {
      const store = new EmbeddedStore(world.bucket(BUCKETS.resources), { onMalformed });
      return Promise.resolve(busFleet(broker.connect(), store, () => clock.nowMs()));
    },
    readInput: () => Promise.resolve(bytesOf(input)),
  });
  return terminal.stdout + terminal.stderr + terminal.questions.join();
}

async function apply(world: ContainerFleet, edit: Partial<FleetDeploymentSpec>, flags = "", answer?: boolean) {
  const { apiVersion, kind, spec: { acknowledgedHold: _, ...spec } } = await world.deployment();
  const manifest = { apiVersion, kind, metadata: { name: WEB }, spec: { ...spec, ...edit } };
  return await fleetctl(world, `apply -f web.json ${flags}`, manifest, answer);
}

/** Three devices run the image `a`. */
function removalTest(title: string, body: (world: ContainerFleet, stop: () => Promise<void>) => Promise<void>): void {
  containerTest(title, async (world) => {
    await world.addMany(3);
    await world.deploy({ ...image("a"), soakSeconds: 0 });
    const { stop } = await world.operator();
    await world.untilCondition("Ready AllReady");
    await body(world, stop);
  });
}

async function pastsSoon(world: ContainerFleet) {
  await world.run(10);
  return world.pasts;
}

function removalNotes(said: string): string[] {
  return said.match(/(?<=fleetctl: ).*this will remove.*/g) ?? [];
}

async function startWait(world: ContainerFleet, edit: Partial<FleetDeploymentSpec> = TYPO): Promise<void> {
  await world.deploy(edit);
  await world.untilCondition("Stalled RemovalPending");
}

removalTest("the removal waits one hour from the first edit, whichever operators run", async (world, stop) => {
  await startWait(world);
  const { removeAt = "" } = (await world.deployment()).status?.retained ?? {};
  const { findings }: StatusReport = JSON.parse(await fleetctl(world, "status -o json"));
  assertEquals(findings.map(({ code, command, urgent }) => [code, urgent, command]), [
    ["RemovalPending", true, "fleetctl deployment undo web"],
  ]);
  assertEquals(Math.round((Date.parse(removeAt) - world.clock.nowMs()) / 60_000), 60);
  await stop();
  await world.clock.advance(REMOVAL_DELAY_MS - 60_000);
  await world.operator();
  await world.operator();
  await startWait(world, { allowedGroups: ["egde"] });
  await world.run(Math.floor((Date.parse(removeAt) - world.clock.nowMs()) / 1_000) - 1);
  assertEquals(world.pasts, KEPT);
  assertEquals(await pastsSoon(world), REMOVED);
  assertEquals((await world.deployment()).status?.retained, undefined);
  assertStringIncludes(await fleetctl(world, "deployment status web"), "NoTargets");
});

removalTest("an edit that no operator saw waits too, and its revert restarts nothing", async (world, stop) => {
  await stop();
  await world.deploy({ targetSelector: { matchLabels: { site: "nowhere" } } });
  await world.operator();
  await world.untilCondition("Stalled RemovalPending");
  await world.deploy({ targetSelector: {} });
  await world.untilCondition("Ready AllReady");
  assertEquals([world.pasts, (await world.deployment()).status?.retained], [KEPT, undefined]);
});

removalTest("a script is told and its removal waits, until it repeats the apply with --yes", async (world) => {
  assertStringIncludes(await apply(world, TYPO, "--dry-run"), "its containers stay for an hour");
  const said = await apply(world, TYPO);
  assertEquals(removalNotes(said), ["after a delay, this will remove containers from 3 devices"]);
  assertStringIncludes(said, "stay for an hour");
  assertEquals(await pastsSoon(world), KEPT);
  assertStringIncludes(await fleetctl(world, "delete deployment web --dry-run"), "remove containers from 3 devices");
  for (const unrelated of ["deployment pause web", "label device d0 a=b"]) {
    assertStringIncludes(await fleetctl(world, `${unrelated} --dry-run`), "change no containers");
  }
  assertEquals(removalNotes(await apply(world, TYPO, "--yes")), ["this will remove containers from 3 devices"]);
  assertEquals(await pastsSoon(world), REMOVED);
});

removalTest("a script is told apart which removals wait and which do not", async (world) => {
  const { apiVersion, kind, spec } = await world.deployment();
  const items = [
    { apiVersion, kind, metadata: { name: WEB }, spec: { ...spec, ...TYPO } },
    { apiVersion, kind: "Device", metadata: { name: "d0" }, spec: { groups: ["other"] } },
  ];
  assertEquals(removalNotes(await fleetctl(world, "apply -f all.json", { apiVersion, kind: "List", items })), [
    "this will remove containers from 1 device",
    "after a delay, this will remove containers from 2 devices",
  ]);
  assertEquals(await pastsSoon(world), { "a": 2, "a -": 1 });
});

removalTest("a second typo is told the deadline of the first", async (world) => {
  await startWait(world);
  const { removeAt } = (await world.deployment()).status?.retained ?? {};
  assertStringIncludes(await apply(world, { allowedGroups: ["egde"] }), `its containers stay only until ${removeAt},`);
});

removalTest("the question says that a yes gives up the hour, if there is one", async (world) => {
  assertStringIncludes(await apply(world, TYPO, "", false), "from 3 devices now, without the hour in which");
  assertStringIncludes(await apply(world, only("d0"), "", false), "from 2 devices.");
});

removalTest("apply and status name a misspelled label, and undo names the targets that it restores", async (world) => {
  const labeled = (matchLabels: Record<string, string>) => ({ targetSelector: { matchLabels } });
  const hints = (text: string) => text.match(/no device has the label .*/g);
  for (const { id } of world.devices) await world.edit(id, { site: "harbour" });
  assertEquals(hints(await apply(world, labeled({ site: "harbour" }), "--dry-run")), null);
  await world.deploy(labeled({ site: "harbour" }));
  await world.run(5);
  assertEquals(hints(await apply(world, labeled({ site: "airport" }), "--dry-run")), null);
  for (const [key, value, flags] of [["stie", "harbour", "--dry-run"], ["site", "harbor", ""]] as const) {
    assertEquals(hints(await apply(world, labeled({ [key]: value }), flags)), [
      `no device has the label ${key}=${value}; did you mean site=harbour?`,
    ]);
  }
  await world.untilCondition("Stalled RemovalPending");
  assertStringIncludes(await fleetctl(world, "status"), "check the spelling of site=harbor\n");
  assertStringIncludes(await fleetctl(world, "deployment undo web"), "2 (groups: edge; labels: site=harbour)\n");
});

const CONFIRMATIONS: Readonly<Record<string, (world: ContainerFleet) => Promise<string>>> = {
  "the question": (world) => apply(world, TYPO, "", true),
  "--yes": (world) => apply(world, TYPO, "--yes"),
  "proceed": async (world) => {
    await startWait(world);
    return await fleetctl(world, "deployment proceed web");
  },
  "import --yes": async (world) => {
    const exported = JSON.parse(await fleetctl(world, "export"));
    Object.assign(exported.items.at(-1).spec, TYPO);
    return await fleetctl(world, "import -f fleet.json --yes", exported);
  },
};

for (const [how, confirm] of Object.entries(CONFIRMATIONS)) {
  removalTest(`${how} removes at once, and does not confirm the next such edit`, async (world) => {
    assertStringIncludes(await confirm(world), "remove containers from 3 devices");
    assertEquals(await pastsSoon(world), REMOVED);
    await world.deploy({ allowedGroups: ["edge"] });
    await world.untilCondition("Ready AllReady");
    await startWait(world);
    assertEquals(await pastsSoon(world), { "a - a": 3 });
  });
}

removalTest("undo brings the targets back, and the workload only if the same edit changed it", async (world) => {
  await world.deploy(image("b"));
  await world.untilCondition("Ready AllReady");
  const { spec } = await world.deployment();
  for (const [edit, waitS] of [[TYPO, 5], [TYPO, 0], [EXPRESSIONS, 5], [{ ...TYPO, ...image("c") }, 5]] as const) {
    await world.deploy(edit);
    await world.run(waitS);
    assertStringIncludes(await fleetctl(world, "deployment undo web"), "goes back to the targets of generation");
    await world.untilCondition("Ready AllReady");
    assertEquals([(await world.deployment()).spec, world.pasts], [spec, { "a b": 3 }]);
  }
});

containerTest("undo takes back a workload that came with the misspelt group, also if none is stable", async (world) => {
  await world.addMany(3);
  await world.deploy({ ...image("a"), soakSeconds: 600 });
  await world.operator();
  assertEquals(await pastsSoon(world), KEPT);
  const { spec } = await world.deployment();
  await startWait(world, { ...TYPO, ...image("b") });
  assertStringIncludes(await fleetctl(world, "deployment undo web"), "of generation 1 (registry.example/app:a)");
  assertEquals([await pastsSoon(world), (await world.deployment()).spec], [KEPT, spec]);

  await startWait(world, { ...TYPO, ...image("b") });
  await world.lose(BUCKETS.taskHistory);
  assertStringIncludes(await fleetctl(world, "deployment undo web --dry-run"), "no earlier workload is on record");
});

removalTest("a workload that came with the misspelt group still goes to the canaries first", async (world) => {
  await world.add("c0");
  await world.run(10);
  await startWait(world, { ...TYPO, ...image("missing") });
  await world.run(400);
  await world.deploy({ allowedGroups: ["edge"] });
  await world.untilCondition("Held CanaryFailed");
  assertEquals(world.orders, { ...KEPT, "a missing": 1 });
});

removalTest("narrowing, losing the last device, and deletion remove at once", async (world) => {
  await world.deploy(only("d0"));
  assertEquals(await pastsSoon(world), { "a": 1, "a -": 2 });
  await world.edit("d0", {}, ["other"]);
  assertEquals(await pastsSoon(world), REMOVED);
  await world.deploy({ targetSelector: {} });
  await world.untilCondition("Ready AllReady");
  await startWait(world);
  assertStringIncludes(await fleetctl(world, "delete deployment web"), "remove containers from 2 devices");
  assertEquals(await pastsSoon(world), { "a -": 1, "a - a -": 2 });
});

removalTest("devices that get the new label one by one keep their containers", async (world) => {
  await startWait(world, { targetSelector: { matchLabels: { site: "lab" } } });
  for (const { id } of world.devices) {
    await world.edit(id, { site: "lab" });
    assertEquals(await pastsSoon(world), KEPT);
  }
  assertStringIncludes(await fleetctl(world, "status"), "Nothing needs you now");
});

removalTest("devices keep the deployment if their desired state is lost during the wait", async (world, stop) => {
  await startWait(world);
  await stop();
  await world.lose(BUCKETS.desiredState);
  await world.operator();
  assertEquals(await pastsSoon(world), KEPT);
  assertEquals((await world.deployment()).status?.retained?.devices, 3);
});

removalTest("correcting a selector that was not accepted asks about no removal", async (world) => {
  const lab = only("d0");
  await world.deploy(lab);
  await world.run(5);
  await world.deploy(EXPRESSIONS);
  await world.untilCondition("Stalled NotAccepted");
  assertEquals(await apply(world, lab, "", false), "fleetdeployment/web configured\n");
});

async function breakSpec(world: ContainerFleet): Promise<void> {
  const [bucket, key] = [world.bucket(BUCKETS.resources), resourceKey("FleetDeployment", WEB)];
  const stored = JSON.parse(new TextDecoder().decode((await bucket.get(key))?.value));
  stored.metadata.generation++;
  stored.spec.soakSeconds = -1;
  await bucket.put(key, bytesOf(stored));
}

const REFUSALS: Readonly<Record<string, (world: ContainerFleet) => Promise<void>>> = {
  "an unsupported selector": async (world) => {
    assert(!(await apply(world, EXPRESSIONS, "--yes")).includes("remove containers"));
  },
  "an unreadable spec": breakSpec,
};

for (const [what, refuse] of Object.entries(REFUSALS)) {
  removalTest(
    `${what} adds no device, and removes only those that are retired or lose their group`,
    async (world, stop) => {
      await refuse(world);
      await world.run(5);
      await stop();
      await world.clock.advance(2 * REMOVAL_DELAY_MS);
      await world.operator();
      await world.add("new");
      assertEquals(await pastsSoon(world), { ...KEPT, "": 1 });
      for (const flags of ["--dry-run", ""]) {
        assertStringIncludes(await fleetctl(world, `device retire d0 ${flags}`), "remove containers from 1 device");
      }
      await world.edit("d1", {}, ["other"]);
      await world.edit("d2", { site: "hall" });
      await world.run(10);
      assertEquals(world.devices.map(({ id }) => world.pastOf(id)), ["a -", "a -", "a", ""]);
    },
  );
}

for (const [what, edit] of Object.entries({ "a misspelt group": TYPO, "an unsupported selector": EXPRESSIONS })) {
  removalTest(`a held rollout is still held after ${what} has been reverted`, async (world) => {
    await world.add("c0");
    await world.run(10);
    await world.deploy(image("missing"));
    await world.untilCondition("Held CanaryFailed");
    await world.deploy(edit);
    await world.run(200);
    await world.deploy(REVERT);
    await world.run(200);
    assertEquals(world.orders, { ...KEPT, "a missing": 1 });
    await world.untilCondition("Held CanaryFailed");
  });

  removalTest(`a canary's soak does not pass while ${what} hides the canary`, async (world) => {
    await world.add("c0");
    await world.run(10);
    await world.deploy({ ...image("crash"), soakSeconds: 60 });
    await world.run(8);
    await world.deploy(edit);
    await world.run(400);
    assertEquals((await world.deployment()).status?.lastGoodGeneration, 1);
    await world.deploy(REVERT);
    await world.run(400);
    assertEquals(world.orders, { ...KEPT, "a crash": 1 });
    // The canary has rolled back by itself.
    assertEquals(world.pasts, { ...KEPT, "a crash a": 1 });
  });
}

removalTest("a pause during the wait removes nothing, although one device has got the new label", async (world) => {
  await startWait(world, { targetSelector: { matchLabels: { site: "lab" } } });
  await world.edit("d0", { site: "lab" });
  for (const command of ["pause", "resume", "retry"]) {
    await fleetctl(world, `deployment ${command} web`);
    assertEquals(await pastsSoon(world), KEPT);
  }
  await world.deploy(only("d0"));
  assertEquals(await pastsSoon(world), { "a": 1, "a -": 2 });
});

removalTest("the preview of a correction counts the devices that would get a new workload with it", async (world) => {
  await startWait(world);
  assertStringIncludes(await apply(world, REVERT, "--dry-run"), "change no containers");
  assertStringIncludes(await apply(world, { ...REVERT, ...image("b") }, "--dry-run"), "change containers on 3 devices");
  await startWait(world, image("b"));
  assertStringIncludes(await apply(world, REVERT, "--dry-run"), "change containers on 3 devices");
  assertStringIncludes(await fleetctl(world, "deployment undo web --dry-run"), "change no containers");
});

removalTest("the preview knows which devices run a deployment that cannot be read", async (world) => {
  const { apiVersion, kind, spec } = await world.deployment();
  const preview = (document: object) => fleetctl(world, "apply -f web.json --dry-run", { apiVersion, ...document });
  const mended = (edit: object) => preview({ kind, metadata: { name: WEB }, spec: { ...spec, ...edit } });
  await breakSpec(world);
  await world.run(5);
  assertStringIncludes(await mended({}), "change no containers");
  assertStringIncludes(await mended(image("b")), "change containers on 3 devices");
  assertStringIncludes(await mended(only("d0")), "remove containers from 2 devices");
  assertStringIncludes(await mended(TYPO), "its containers stay for an hour");
  const regrouped = { kind: "Device", metadata: { name: "d0" }, spec: { groups: ["other"] } };
  assertStringIncludes(await preview(regrouped), "remove containers from 1 device");
});

removalTest("apply names a misspelled group once, whether or not it asks", async (world) => {
  const hints = (text: string) => text.match(/no device is in group .*/g);
  const hint = ["no device is in group Edge; did you mean edge?"];
  assertEquals(hints(await apply(world, TYPO, "", false)), hint);
  assertEquals(hints(await apply(world, TYPO, "--dry-run")), hint);
  assertEquals(hints(await apply(world, TYPO)), hint);
  assertEquals(hints(await apply(world, { ...REVERT, ...only("d0") })), null);
});

removalTest("undo says that it cannot bring the targets back once the containers are gone", async (world) => {
  const warning = "undo restores targets only until their containers are removed; apply the earlier manifest";
  await startWait(world);
  assert(!(await fleetctl(world, "deployment undo web --dry-run")).includes(warning));
  await fleetctl(world, "deployment proceed web");
  assertEquals(await pastsSoon(world), REMOVED);
  assertStringIncludes(await fleetctl(world, "deployment undo web"), warning);
});

const BOTH = { allowedGroups: ["pilot", "edge"] };
const ONE_TYPO = { allowedGroups: ["pilot", "Edge"] };
const ONLY_PILOT = { "a": 1, "a -": 2 };

/** `d0` is in the group `pilot`, and the other two devices are in `edge`. */
function pilotTest(title: string, body: Parameters<typeof removalTest>[1]): void {
  removalTest(`with a pilot that remains: ${title}`, async (world, stop) => {
    await world.deploy(BOTH);
    await world.run(5);
    await world.edit("d0", {}, ["pilot"]);
    await world.untilCondition("Ready AllReady");
    await body(world, stop);
  });
}

pilotTest("a misspelt group waits for the hour, and every report says so", async (world) => {
  const warning = "it loses targets, and no device is in Edge, so the removal is delayed";
  assertStringIncludes(await apply(world, ONE_TYPO, "--dry-run"), warning);
  assertStringIncludes(await apply(world, ONE_TYPO), warning);
  await world.untilCondition("Ready RemovalPending");
  const { findings: [finding] }: StatusReport = JSON.parse(await fleetctl(world, "status -o json"));
  assertEquals([finding?.code, finding?.urgent, finding?.why], ["RemovalPending", true, [
    "The edit named a group or label that matched no device; check the spelling of Edge",
  ]]);
  for (const command of ["status", "deployment status web", "describe deployment web"]) {
    assertStringIncludes(await fleetctl(world, command), "An edit changed its targets, so 2 devices will remove");
  }
  assertStringIncludes(await fleetctl(world, "wait deployment/web --for condition=Ready"), "a removal is pending");
  assertEquals(await pastsSoon(world), KEPT);
  await world.clock.advance(REMOVAL_DELAY_MS);
  await world.untilCondition("Ready AllReady");
  assertEquals(await pastsSoon(world), ONLY_PILOT);
});

pilotTest(
  "an edit that no operator saw waits, and correcting one of two typos does not end the wait",
  async (world, stop) => {
    await stop();
    await world.deploy({ allowedGroups: ["pilot", "Edge", "Depot"] });
    const successor = await world.operator();
    await world.untilCondition("Stalled RemovalPending");
    const removeAt = async () => (await world.deployment()).status?.retained?.removeAt;
    const deadline = await removeAt();
    await startWait(world, { allowedGroups: ["Pilot", "Edge"] });
    await successor.stop();
    await world.operator();
    await startWait(world, ONE_TYPO);
    assertEquals([await pastsSoon(world), await removeAt()], [KEPT, deadline]);
    await world.deploy(BOTH);
    await world.untilCondition("Ready AllReady");
    assertEquals([await pastsSoon(world), await removeAt()], [KEPT, undefined]);
  },
);

const PILOT_REMOVALS: Readonly<Record<string, (world: ContainerFleet) => Promise<string>>> = {
  "answering the question": (world) => apply(world, ONE_TYPO, "", true),
  "--yes": (world) => apply(world, ONE_TYPO, "--yes"),
  "proceed": async (world) => {
    await startWait(world, ONE_TYPO);
    return await fleetctl(world, "deployment proceed web");
  },
  "a script that only drops a group": (world) => apply(world, { allowedGroups: ["pilot"] }),
};

for (const [how, remove] of Object.entries(PILOT_REMOVALS)) {
  pilotTest(`${how} removes at once`, async (world) => {
    const said = await remove(world);
    assertStringIncludes(said, "remove containers from 2 devices");
    assert(!/delayed|target no device/.test(said), said);
    assertEquals(await pastsSoon(world), ONLY_PILOT);
  });
}

pilotTest("undo says that it brings no lost device back, until the targets or the workload change", async (world) => {
  const warning = "lost 2 devices through an edit of its targets, and undo restores targets only until";
  const undo = () => fleetctl(world, "deployment undo web --dry-run");
  await apply(world, ONE_TYPO, "--yes");
  assertEquals(await pastsSoon(world), ONLY_PILOT);
  assertStringIncludes(await undo(), warning);
  assert(!(await undo()).includes("fleetctl delete"));
  const edits: [Partial<FleetDeploymentSpec>, boolean][] = [
    [BOTH, false],
    [{ allowedGroups: ["pilot"], ...image("b") }, true],
    [{ soakSeconds: 1 }, true],
    [image("c"), false],
  ];
  for (const [edit, warns] of edits) {
    await world.deploy(edit);
    // The operator records an edit that no client has recorded.
    await world.run(120);
    assertEquals((await undo()).includes(warning), warns, JSON.stringify(edit));
  }
});

pilotTest("a group for later devices delays neither its own edit nor the next", async (world) => {
  assertEquals(
    await apply(world, { allowedGroups: ["pilot", "edge", "later"] }, "--yes"),
    "fleetdeployment/web configured\n" +
      "fleetctl: warning: fleetdeployment/web: this can add targets: its groups now include later\n",
  );
  await world.untilCondition("Ready AllReady");
  assertEquals((await world.deployment()).spec.acknowledgedHold, undefined);
  await world.deploy({ allowedGroups: ["pilot", "later"] });
  assertEquals(await pastsSoon(world), ONLY_PILOT);
});

pilotTest("devices that join the new group one by one keep their containers, until --yes", async (world) => {
  const renamed = { allowedGroups: ["pilot", "shops"] };
  await startWait(world, renamed);
  await world.edit("d1", {}, ["shops"]);
  assertEquals(await pastsSoon(world), KEPT);
  assertStringIncludes(await apply(world, renamed), "the edit of its targets is not confirmed yet");
  assertStringIncludes(await apply(world, renamed, "--yes"), "remove containers from 1 device");
  assertEquals(await pastsSoon(world), { "a": 2, "a -": 1 });
});

pilotTest("undo also takes back a workload that came with the typo and became stable on the pilot", async (world) => {
  const { spec } = await world.deployment();
  await startWait(world, { ...ONE_TYPO, ...image("b") });
  await world.run(200);
  assertEquals((await world.deployment()).status?.lastGoodGeneration, 3);
  assertStringIncludes(await fleetctl(world, "deployment undo web"), "goes back to the targets of generation 2");
  await world.untilCondition("Ready AllReady");
  assertEquals([(await world.deployment()).spec, world.pasts], [spec, { "a": 2, "a b a": 1 }]);
});

pilotTest("a held rollout is still held after the typo has been reverted", async (world) => {
  await world.add("c0");
  await world.run(10);
  await world.deploy(image("missing"));
  await world.untilCondition("Held CanaryFailed");
  await startWait(world, ONE_TYPO);
  await world.run(200);
  await world.deploy(BOTH);
  await world.run(200);
  assertEquals(world.orders, { ...KEPT, "a missing": 1 });
});

removalTest("regrouping a device is said to leave no target only if it was the last", async (world) => {
  const { apiVersion } = await world.deployment();
  const regroup = () =>
    fleetctl(world, "apply -f d0.json", {
      apiVersion,
      kind: "Device",
      metadata: { name: "d0" },
      spec: { groups: ["x"] },
    }, false);
  assertStringIncludes(await regroup(), "web would leave 1 device\n");
  await world.deploy(only("d0"));
  await world.untilCondition("Ready AllReady");
  assertStringIncludes(await regroup(), "web would leave 1 device, and target no device");
});
