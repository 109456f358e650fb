import { assert, assertEquals } from "@std/assert";
import { DEPLOYMENT_CONTAINERS_MAX, DEVICE_CONTAINERS_MAX } from "../../contracts/limits.ts";
import { DEVICE_ID, uuidOf } from "../../testing/samples/agent_samples.ts";
import { containerOf, entryOf, heldOf, madeFrom, ownerOf } from "../../testing/samples/workload_samples.ts";
import type { EngineContainer } from "../podman/port.ts";
import { labelsOf } from "./container_labels.ts";
import type { HeldState } from "./desired_state.ts";
import { planContainers, type Step } from "./plan_containers.ts";

const APP = containerOf("app");
const WEB = entryOf(1, [APP]);
const RUNNING = madeFrom(WEB, APP);

function shown(step: Step): string {
  switch (step.kind) {
    case "pull":
      return `pull ${step.policy}`;
    case "create":
      return `create ${step.name}`;
    case "rename":
      return `rename ${step.id ?? "new"} ${step.name}`;
    case "replace":
      return `replace ${step.old.id} ${step.next ?? "new"}`;
    default:
      return `${step.kind} ${step.id ?? "new"}`;
  }
}

function steps(held: HeldState, ...containers: EngineContainer[]): string[] {
  return planContainers(DEVICE_ID, held, containers).slots.flatMap(({ steps }) => steps.map(shown));
}

Deno.test("planContainers() pulls, creates and starts a missing container", () => {
  assertEquals(steps(heldOf([WEB])), ["pull missing", "create web-1.app", "start new"]);
  const always = entryOf(1, [containerOf("app", { pullPolicy: "always" })]);
  assertEquals(steps(heldOf([always]))[0], "pull always");
});

Deno.test("planContainers() leaves an up-to-date container alone, whatever the generation", () => {
  assertEquals(steps(heldOf([WEB]), RUNNING), []);
  assertEquals(steps(heldOf([entryOf(1, [APP], 2)]), RUNNING), []);
  assertEquals(steps(heldOf([entryOf(1, [{ ...APP, pullPolicy: "always" }], 2)]), RUNNING), []);
  // Defaults that are written out are the same container.
  const defaults = { env: {}, ports: [], volumes: [], stopTimeoutSeconds: 10 };
  const spelt = containerOf("app", { ...defaults, restartPolicy: "always" });
  assertEquals(steps(heldOf([entryOf(1, [spelt], 2)]), RUNNING), []);
});

Deno.test("planContainers() replaces a running container in one step", () => {
  const changed = entryOf(1, [containerOf("app", { image: "localhost/app:2" })], 2);
  assertEquals(steps(heldOf([changed]), RUNNING), ["pull missing", `replace ${RUNNING.id} new`]);
  // It is down and should not be: it serves while the image is on its way, and is what may have to come back.
  const stopped = { ...RUNNING, phase: "exited" } as const;
  const [slot] = planContainers(DEVICE_ID, heldOf([changed]), [stopped]).slots;
  assertEquals(slot?.steps, [
    { kind: "pull", image: "localhost/app:2", policy: "missing", meanwhile: RUNNING.id },
    { kind: "replace", old: stopped, next: null },
  ]);
});

Deno.test("planContainers() removes a completed or never-run container before its successor starts", () => {
  const job = containerOf("app", { restartPolicy: "on-failure" });
  const changed = heldOf([entryOf(1, [{ ...job, image: "localhost/app:2" }], 2)]);
  const ended = madeFrom(WEB, job, { phase: "exited", exitedAtS: 200 });
  const never = madeFrom(WEB, job, { phase: "created", startedAtS: 0 });
  for (const old of [ended, never]) {
    assertEquals(steps(changed, old), [
      "pull missing",
      "create web-1.app_next",
      `remove ${old.id}`,
      "rename new web-1.app",
      "start new",
    ]);
  }
});

Deno.test("planContainers() resumes an interrupted replacement where it stopped", () => {
  const image = containerOf("app", { image: "localhost/app:2" });
  const changed = entryOf(1, [image], 2);
  const held = heldOf([changed]);
  const next = madeFrom(changed, image, { id: "next", name: "web-1.app_next", phase: "created", startedAtS: 0 });
  const stopped = { ...RUNNING, phase: "exited" } as const;
  for (const old of [RUNNING, stopped]) {
    for (const phase of ["created", "running", "exited"] as const) {
      assertEquals(steps(held, old, { ...next, phase }), [`replace ${RUNNING.id} next`]);
    }
  }
  assertEquals(steps(held, next), ["start next", "rename next web-1.app"]);
  assertEquals(steps(held, { ...next, name: "web-1.app" }), ["start next"]);
  assertEquals(steps(held, { ...next, phase: "running" }), ["rename next web-1.app"]);
  // The target changed again meanwhile: the half-made successor goes, and the old one serves until the next one is there.
  const newest = heldOf([entryOf(1, [containerOf("app", { image: "localhost/app:3" })], 3)]);
  assertEquals(steps(newest, RUNNING, next), ["remove next", "pull missing", `replace ${RUNNING.id} new`]);
  assertEquals(steps(newest, { ...next, phase: "running" }), [
    "rename next web-1.app",
    "pull missing",
    "replace next new",
  ]);
  // Or it is again what the old one was made from.
  assertEquals(steps(heldOf([WEB]), stopped, { ...next, phase: "running" }), [
    "stop next",
    "remove next",
    `start ${RUNNING.id}`,
  ]);
});

Deno.test("planContainers() does not retry a rolled-back container while its predecessor runs", () => {
  const image = containerOf("app", { image: "localhost/app:2" });
  const changed = entryOf(1, [image], 2);
  const next = madeFrom(changed, image, { id: "next", name: "web-1.app_next", phase: "exited" });
  const rolledBack = (...containers: EngineContainer[]) =>
    planContainers(DEVICE_ID, heldOf([changed]), containers, ({ container }) => container === "app")
      .slots.flatMap(({ steps }) => steps.map(shown));
  assertEquals(rolledBack(RUNNING), []);
  assertEquals(rolledBack(RUNNING, next), ["remove next"]);
  assertEquals(rolledBack({ ...RUNNING, phase: "exited" }), [`start ${RUNNING.id}`]);
  // Where nothing else is there, it is made anyway.
  assertEquals(rolledBack(), ["pull missing", "create web-1.app", "start new"]);
});

Deno.test("planContainers() first removes the containers that no deployment names", () => {
  const two = entryOf(1, [APP, containerOf("side")]);
  const side = madeFrom(two, containerOf("side"));
  const gone = madeFrom(entryOf(2, [APP]), APP, { id: "gone" });
  assertEquals(steps(heldOf([WEB, entryOf(3, [APP])]), RUNNING, side, gone), [
    `stop ${side.id}`,
    `remove ${side.id}`,
    "stop gone",
    "remove gone",
    "pull missing",
    "create web-3.app",
    "start new",
  ]);
});

Deno.test("planContainers() removes no deployment on an inconclusive snapshot", () => {
  const gone = madeFrom(entryOf(2, [APP]), APP);
  assertEquals(steps(heldOf([WEB], { whole: false }), RUNNING, gone), []);
  assertEquals(steps(heldOf([], { whole: false }), RUNNING, gone), []);
  // What a deployment says of itself is known anyway.
  const two = entryOf(1, [APP, containerOf("side")]);
  const side = madeFrom(two, containerOf("side"));
  assertEquals(steps(heldOf([WEB], { whole: false }), RUNNING, side), [`stop ${side.id}`, `remove ${side.id}`]);
});

Deno.test("planContainers() ignores foreign containers", () => {
  const { labels } = RUNNING;
  const foreign: EngineContainer[] = [
    { ...RUNNING, id: "f1", labels: {} },
    // Another device's, on the same Podman.
    { ...RUNNING, id: "f2", labels: { ...labels, "fleet.nationtech.io/device-id": "device-2" } },
    // Started by hand from an image that someone made of the container: the labels came with it, the name did not.
    { ...RUNNING, id: "f3", name: "debug" },
    { ...RUNNING, id: "f4", name: "web-1.app_old" },
    { ...RUNNING, id: "f5", labels: { ...labels, "fleet.nationtech.io/deployment-id": "x" } },
    { ...RUNNING, id: "f6", labels: { ...labels, "fleet.nationtech.io/container": "../app" } },
  ];
  assertEquals(steps(heldOf([]), ...foreign), []);
  assertEquals(steps(heldOf([WEB]), ...foreign), ["pull missing", "create web-1.app", "start new"]);
});

Deno.test("planContainers() leaves an unusable deployment and its containers alone", () => {
  const unknown = { ...WEB, workload: { kind: "unusable", reason: "UnknownWorkload", error: "x" } } as const;
  for (
    const held of [
      heldOf([unknown]),
      heldOf([], { unreadable: new Map([[uuidOf(1), "broken"]]) }),
      heldOf([WEB], {
        unreadable: new Map([[uuidOf(1), "broken"]]),
      }),
    ]
  ) {
    const other = madeFrom(WEB, containerOf("side"));
    const plan = planContainers(DEVICE_ID, held, [RUNNING, other]);
    assertEquals(plan.slots, []);
    assertEquals([...plan.leftAlone.keys()], [uuidOf(1)]);
  }
});

Deno.test("planContainers() starts a stopped container according to its restart policy and exit", () => {
  const ended = (exitCode: number, exitedAtS: number) =>
    ({ phase: "exited", exitCode, exitedAtS, startedAtS: 100 }) as const;
  const starts = (
    restartPolicy: "no" | "on-failure" | "always" | "unless-stopped" | undefined,
    change: Partial<EngineContainer>,
  ) => {
    const app = containerOf("app", restartPolicy === undefined ? {} : { restartPolicy });
    const entry = entryOf(1, [app]);
    return steps(heldOf([entry]), madeFrom(entry, app, change)).length > 0;
  };
  for (const policy of [undefined, "always", "unless-stopped"] as const) {
    for (const change of [ended(0, 200), ended(1, 200), ended(0, 0)]) assert(starts(policy, change), policy);
  }
  assertEquals(starts("on-failure", ended(0, 200)), false);
  assertEquals(starts("on-failure", ended(1, 200)), true);
  // A power cut wrote no end down: it did not end well.
  assertEquals(starts("on-failure", ended(0, 0)), true);
  for (const change of [ended(0, 200), ended(1, 200), ended(0, 0)]) assertEquals(starts("no", change), false);
  // One that was made and never started is started once, whatever its policy.
  assertEquals(starts("no", { phase: "created", startedAtS: 0 }), true);
  for (const state of ["paused", "stopping", "removing"]) {
    assertEquals(starts("always", { phase: "other", state }), false);
  }
});

Deno.test("planContainers() waits for a container that is busy or paused", () => {
  const changed = heldOf([entryOf(1, [containerOf("app", { image: "localhost/app:2" })], 2)]);
  assertEquals(steps(changed, { ...RUNNING, phase: "other", state: "paused" }), []);
  assertEquals(steps(heldOf([]), { ...RUNNING, phase: "other", state: "removing" }), []);
});

Deno.test("planContainers() handles digests of other versions", () => {
  const owner = ownerOf(WEB, APP);
  const with_ = (specs: Record<string, string>, generation = 1) =>
    madeFrom(WEB, APP, { labels: labelsOf({ ...owner, specs, generation }) });
  // A newer agent wrote another version beside ours: after a rollback ours decides.
  assertEquals(steps(heldOf([WEB]), with_({ ...owner.specs, v2: "x" })), []);
  assertEquals(steps(heldOf([WEB]), with_({ v1: "0".repeat(64), v2: "x" })).length, 2);
  // One that wrote none of ours: the generation is all that is known.
  assertEquals(steps(heldOf([WEB]), with_({ v9: "x" })), []);
  assertEquals(steps(heldOf([entryOf(1, [APP], 2)]), with_({ v9: "x" })).length, 2);
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`planContainers() applies the device's limit to ${DEVICE_CONTAINERS_MAX + extra} containers`, () => {
    const whole = DEVICE_CONTAINERS_MAX / DEPLOYMENT_CONTAINERS_MAX;
    const full = Array.from({ length: DEPLOYMENT_CONTAINERS_MAX }, (_, index) => containerOf(`c${index}`));
    const entries = Array.from(
      { length: whole },
      (_, index) => entryOf(index, index === 0 ? full.slice(0, DEPLOYMENT_CONTAINERS_MAX + Math.min(extra, 0)) : full),
    );
    if (extra > 0) entries.push(entryOf(15, [APP]));
    const { leftAlone, slots } = planContainers(DEVICE_ID, heldOf(entries), []);
    assertEquals(slots.length, DEVICE_CONTAINERS_MAX + Math.min(extra, 0));
    assertEquals(
      [...leftAlone].map(([id, { reason }]) => `${id} ${reason}`),
      extra > 0 ? [`${uuidOf(15)} TooManyContainers`] : [],
    );
  });
}
