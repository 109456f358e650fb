import { assert, assertEquals } from "@std/assert";
import { defined } from "../../../contracts/core/defined.ts";
import { DEPLOYMENT_CONTAINERS_MAX, DEVICE_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import { DEVICE_ID, uuidOf } from "../../../testing/samples/agent_samples.ts";
import {
  containerOf,
  desiredStateOf,
  entryOf,
  madeFrom,
  ownerOf,
  recordsOf,
} from "../../../testing/samples/workload_samples.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { labelsOf } from "../container_labels.ts";
import type { DesiredState, DesiredStateEntry } from "../desired_state.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import { workloadOf } from "./deployment_record.ts";
import { type ContainerPlan, NO_DAMAGE, planContainers } from "./plan_containers.ts";
import type { Inspection, Step } from "./plan_slots.ts";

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
      return `rename ${step.id} ${step.name}`;
    default:
      return `${step.kind} ${step.kind === "stop" ? step.container.id : step.id ?? "new"}`;
  }
}

/** The upkeep, and then each change as `change +INCOMING -OUTGOING`. */
function lines({ deployments, slots }: ContainerPlan): string[] {
  const changes = [...deployments.values()].flatMap(({ change }) => change?.isBlocked === false ? [change] : []);
  return [
    ...slots.flatMap(({ steps }) => steps.map(shown)),
    ...changes.map(({ hasStartupCheck, incoming, outgoing }) =>
      [
        hasStartupCheck ? "change" : "change unchecked",
        ...incoming.map(({ started, wanted }) => `+${wanted.name}${started ? " started" : ""}`),
        ...outgoing.map(({ container, removal }) => `-${container.name} ${removal}`),
      ].join(" ")
    ),
  ];
}

/** The plan of an agent without records. */
function steps(desiredState: DesiredState, ...containers: EngineContainer[]): string[] {
  return lines(planContainers(DEVICE_ID, desiredState, containers));
}

/** The plan of an agent that has recorded an entry as in service. */
function stepsAfter(
  entry: DesiredStateEntry,
  more: Partial<DeploymentRecord>,
  desiredState: DesiredState,
  ...containers: EngineContainer[]
) {
  const record = defined({ deploymentId: entry.deploymentId, name: entry.name, current: workloadOf(entry), ...more });
  return lines(planContainers(DEVICE_ID, desiredState, containers, new Map([[entry.deploymentId, record]])));
}

/** The same, if a power failure has damaged the entry's only container or its image. */
function stepsIfDamaged(
  entry: DesiredStateEntry,
  desiredState: DesiredState,
  container: EngineContainer,
  damage: Inspection["damage"],
) {
  const facts = { ...NO_DAMAGE, inspectionOf: () => ({ volumes: [], damage }) };
  return lines(planContainers(DEVICE_ID, desiredState, [container], recordsOf(entry), facts));
}

const APP_2 = containerOf("app", { image: "localhost/app:2" });
const WEB_2 = entryOf(1, [APP_2], 2);
const NEXT = madeFrom(WEB_2, APP_2, { id: "next", name: "web-1.app_next" });

Deno.test("planContainers() pulls, creates and starts a missing container", () => {
  assertEquals(steps(desiredStateOf([WEB])), ["pull missing", "create web-1.app", "start new"]);
  const always = entryOf(1, [containerOf("app", { pullPolicy: "always" })]);
  assertEquals(steps(desiredStateOf([always]))[0], "pull always");
});

Deno.test("planContainers() leaves an up-to-date container alone, whatever the generation", () => {
  assertEquals(steps(desiredStateOf([WEB]), RUNNING), []);
  assertEquals(steps(desiredStateOf([entryOf(1, [APP], 2)]), RUNNING), []);
  assertEquals(steps(desiredStateOf([entryOf(1, [{ ...APP, pullPolicy: "always" }], 2)]), RUNNING), []);
  // Defaults that are written out are the same container.
  const defaults = { env: {}, ports: [], volumes: [], stopTimeoutSeconds: 10 };
  const spelt = containerOf("app", { ...defaults, restartPolicy: "always" });
  assertEquals(steps(desiredStateOf([entryOf(1, [spelt], 2)]), RUNNING), []);
});

Deno.test("planContainers() removes an old container early only if a boot would start it and it can be recreated", () => {
  assertEquals(stepsAfter(WEB, {}, desiredStateOf([WEB_2]), RUNNING), ["change +app -web-1.app early"]);
  assertEquals(steps(desiredStateOf([WEB_2]), RUNNING), ["change +app -web-1.app spared"]);
  const manual = containerOf("app", { restartPolicy: "unless-stopped" });
  const entry = entryOf(1, [manual]);
  assertEquals(stepsAfter(entry, {}, desiredStateOf([WEB_2]), madeFrom(entry, manual)), [
    "change +app -web-1.app last",
  ]);
});

Deno.test("planContainers() keeps a damaged old container through the startup check, as nothing could recreate it", () => {
  const changeIf = (damage: Inspection["damage"]) =>
    stepsIfDamaged(WEB, desiredStateOf([WEB_2]), RUNNING, damage).at(-1);
  assertEquals(changeIf("image"), "change +app -web-1.app spared");
  assertEquals(changeIf("container"), "change +app -web-1.app spared");
  assertEquals(changeIf(null), "change +app -web-1.app early");
});

Deno.test("planContainers() asks the registry before a repair, unless the pull policy forbids that", () => {
  const removal = [`stop ${RUNNING.id}`, `remove ${RUNNING.id}`];
  assertEquals(stepsIfDamaged(WEB, desiredStateOf([WEB]), RUNNING, "image"), ["pull probe", ...removal]);
  const local = entryOf(1, [containerOf("app", { pullPolicy: "never" })]);
  assertEquals(stepsIfDamaged(local, desiredStateOf([local]), RUNNING, "image"), ["pull never", ...removal]);
});

Deno.test("planContainers() keeps the old workload in service until its change", () => {
  assertEquals(steps(desiredStateOf([WEB_2]), { ...RUNNING, phase: "exited" })[0], `start ${RUNNING.id}`);
  const side = containerOf("side");
  const two = entryOf(1, [APP, side]);
  assertEquals(
    stepsAfter(two, {}, desiredStateOf([WEB_2]), RUNNING, madeFrom(two, side, { id: "side", phase: "exited" })),
    [
      "start side",
      "change +app -web-1.app early -web-1.side early",
    ],
  );
});

Deno.test("planContainers() plans no startup check when the old container is a completed job or has never run", () => {
  const job = containerOf("app", { restartPolicy: "on-failure" });
  const changed = desiredStateOf([entryOf(1, [{ ...job, image: "localhost/app:2" }], 2)]);
  const ended = madeFrom(WEB, job, { phase: "exited", exitedAtS: 200 });
  const never = madeFrom(WEB, job, { phase: "created", startedAtS: 0 });
  for (const old of [ended, never]) assertEquals(steps(changed, old), ["change unchecked +app -web-1.app spared"]);
});

Deno.test("planContainers() resumes an interrupted switch, unless its workload is no longer desired", () => {
  const switching = defined({ next: workloadOf(WEB_2), stopped: [] as string[] });
  for (const desiredState of [desiredStateOf([WEB_2]), desiredStateOf([], { whole: false })]) {
    assertEquals(stepsAfter(WEB, { switching }, desiredState), ["change +app"]);
    assertEquals(stepsAfter(WEB, { switching }, desiredState, NEXT), ["change +app started"]);
    assertEquals(stepsAfter(WEB, { switching }, desiredState, { ...NEXT, phase: "exited" }), [
      "change +app -web-1.app_next first",
    ]);
  }
  assertEquals(stepsAfter(WEB, { switching }, desiredStateOf([WEB]), NEXT), ["stop next", "remove next"]);
  assertEquals(stepsAfter(WEB, { switching }, desiredStateOf([WEB])), [
    "pull missing",
    "create web-1.app",
    "start new",
  ]);
});

Deno.test("planContainers() clears up a replacement that an older agent has left", () => {
  const desiredState = desiredStateOf([WEB_2]);
  assertEquals(steps(desiredState, { ...RUNNING, phase: "exited" }, NEXT), ["stop next", "remove next"]);
  assertEquals(steps(desiredState, { ...NEXT, phase: "created" }), ["start next", "rename next web-1.app"]);
  assertEquals(steps(desiredState, NEXT), ["rename next web-1.app"]);
  assertEquals(steps(desiredStateOf([entryOf(1, [{ ...APP, image: "localhost/app:3" }], 3)]), NEXT), [
    "rename next web-1.app",
  ]);
});

Deno.test("planContainers() believes the containers when an older agent has changed them since the record", () => {
  const side = containerOf("side");
  const two = entryOf(1, [APP, side], 2);
  assertEquals(stepsAfter(WEB, {}, desiredStateOf([WEB_2]), madeFrom(WEB_2, APP_2)), []);
  assertEquals(stepsAfter(WEB, {}, desiredStateOf([two]), RUNNING, madeFrom(two, side)), []);
  assertEquals(stepsAfter(two, {}, desiredStateOf([WEB]), RUNNING), []);
  // It took over while a switch was being undone.
  const renamed = entryOf(1, [side], 2);
  assertEquals(stepsAfter(WEB, { switching: { stopped: [] } }, desiredStateOf([renamed]), madeFrom(renamed, side)), []);
  // It finished a switch, which only has to be recorded.
  const switching = defined({ next: workloadOf(renamed), stopped: [] as string[] });
  assertEquals(stepsAfter(WEB, { switching }, desiredStateOf([renamed]), madeFrom(renamed, side)), ["change"]);
});

Deno.test("planContainers() first removes the containers that no deployment names", () => {
  const two = entryOf(1, [APP, containerOf("side")]);
  const side = madeFrom(two, containerOf("side"));
  const gone = madeFrom(entryOf(2, [APP]), APP, { id: "gone" });
  assertEquals(steps(desiredStateOf([WEB, entryOf(3, [APP])]), RUNNING, side, gone), [
    "stop gone",
    "remove gone",
    "pull missing",
    "create web-3.app",
    "start new",
    "change -web-1.side spared",
  ]);
});

Deno.test("planContainers() removes no deployment on an inconclusive snapshot", () => {
  const gone = madeFrom(entryOf(2, [APP]), APP);
  assertEquals(steps(desiredStateOf([WEB], { whole: false }), RUNNING, gone), []);
  assertEquals(steps(desiredStateOf([], { whole: false }), RUNNING, gone), []);
  // What a deployment says of itself is known anyway.
  const two = entryOf(1, [APP, containerOf("side")]);
  const side = madeFrom(two, containerOf("side"));
  assertEquals(steps(desiredStateOf([WEB], { whole: false }), RUNNING, side), ["change -web-1.side spared"]);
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
  assertEquals(steps(desiredStateOf([]), ...foreign), []);
  assertEquals(steps(desiredStateOf([WEB]), ...foreign), ["pull missing", "create web-1.app", "start new"]);
});

Deno.test("planContainers() leaves an unusable deployment and its containers alone", () => {
  const unknown = { ...WEB, workload: { kind: "unusable", reason: "UnknownWorkload", error: "x" } } as const;
  for (
    const desiredState of [
      desiredStateOf([unknown]),
      desiredStateOf([], { unreadable: new Map([[uuidOf(1), "broken"]]) }),
      desiredStateOf([WEB], {
        unreadable: new Map([[uuidOf(1), "broken"]]),
      }),
    ]
  ) {
    const other = madeFrom(WEB, containerOf("side"));
    const plan = planContainers(DEVICE_ID, desiredState, [RUNNING, other]);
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
    return steps(desiredStateOf([entry]), madeFrom(entry, app, change)).length > 0;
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
  for (const state of ["paused", "removing"]) {
    assertEquals(starts("always", { phase: "other", state }), false);
  }
});

Deno.test("planContainers() sees the stop of a stopping container through, and starts nothing yet", () => {
  const desired = desiredStateOf([entryOf(1, [containerOf("app")])]);
  const planned = steps(desired, { ...RUNNING, phase: "other", state: "stopping" });
  assertEquals(planned.map((step) => step.split(": ").at(-1)), [`stop ${RUNNING.id}`]);
});

Deno.test("planContainers() waits for a container that is busy or paused", () => {
  const changed = desiredStateOf([entryOf(1, [containerOf("app", { image: "localhost/app:2" })], 2)]);
  assertEquals(steps(changed, { ...RUNNING, phase: "other", state: "paused" }), []);
  assertEquals(steps(desiredStateOf([]), { ...RUNNING, phase: "other", state: "removing" }), []);
});

Deno.test("planContainers() handles digests of other versions", () => {
  const owner = ownerOf(WEB, APP);
  const with_ = (specs: Record<string, string>, generation = 1) =>
    madeFrom(WEB, APP, { labels: labelsOf({ ...owner, specs, generation }) });
  // A newer agent wrote another version beside ours: after a rollback ours decides.
  assertEquals(steps(desiredStateOf([WEB]), with_({ ...owner.specs, v2: "x" })), []);
  assertEquals(steps(desiredStateOf([WEB]), with_({ v1: "0".repeat(64), v2: "x" })).length, 1);
  // One that wrote none of ours: the generation is all that is known.
  assertEquals(steps(desiredStateOf([WEB]), with_({ v9: "x" })), []);
  assertEquals(steps(desiredStateOf([entryOf(1, [APP], 2)]), with_({ v9: "x" })).length, 1);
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
    const { leftAlone, slots } = planContainers(DEVICE_ID, desiredStateOf(entries), []);
    assertEquals(slots.length, DEVICE_CONTAINERS_MAX + Math.min(extra, 0));
    assertEquals(
      [...leftAlone].map(([id, { reason }]) => `${id} ${reason}`),
      extra > 0 ? [`${uuidOf(15)} TooManyContainers`] : [],
    );
  });
}
