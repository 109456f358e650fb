/**
 * From any state and for any target, the planned steps reach the desired state, touch nothing that is foreign or
 * already right, and does so from wherever it was interrupted.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import type { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { DEVICE_ID, uuidOf } from "../../../testing/samples/agent_samples.ts";
import { containerOf, desiredStateOf, entryOf, madeFrom } from "../../../testing/samples/workload_samples.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import { engineError } from "../../podman/engine_error.ts";
import type { EngineContainer } from "../../podman/port.ts";
import {
  matchesSpec,
  type Ownership,
  ownershipOf,
  podmanName,
  specDigests,
  successorName,
} from "../container_labels.ts";
import type { DesiredState, DesiredStateEntry } from "../desired_state.ts";
import { planContainers } from "./plan_containers.ts";
import { hasSucceeded } from "./plan_slots.ts";

type Random = (bound: number) => number;
const NAMES = ["app", "side", "next"];
const POLICIES = ["no", "on-failure", "always", "unless-stopped"] as const;

function randomEntry(random: Random, digit: number): DesiredStateEntry {
  const count = 1 + random(NAMES.length);
  const containers = NAMES.slice(0, count).map((name) => {
    const restartPolicy = POLICIES[random(POLICIES.length)] ?? "always";
    return containerOf(name, { env: { VERSION: String(random(3)) }, restartPolicy });
  });
  return entryOf(digit, containers, 1 + random(3));
}

function randomDesiredState(random: Random): DesiredState {
  const entries = Array.from({ length: random(4) }, (_, index) => randomEntry(random, index + 1));
  return desiredStateOf(entries.filter(() => random(4) > 0), { whole: random(4) > 0 });
}

/** Containers as any history may have left them: right, stale, half replaced, foreign, ended, never started. */
function randomContainers(random: Random, engine: FakeEngine): void {
  for (let count = random(10); count > 0; count--) {
    const entry = randomEntry(random, 1 + random(4));
    const container = entry.workload.kind === "containers" ? entry.workload.containers[0] : undefined;
    if (container === undefined) continue;
    const created = madeFrom(entry, container);
    const name = random(4) === 0 ? `${created.name}_next` : created.name;
    if (engine.named(name) !== undefined) continue;
    const phase = (["running", "exited", "created"] as const)[random(3)] ?? "running";
    const labels = random(5) === 0 ? {} : created.labels;
    const exited = { exitCode: random(2), exitedAtS: random(2) * 200 };
    engine.add({
      name,
      labels,
      phase,
      state: phase,
      startedAtS: phase === "created" ? 0 : 100,
      ...(phase === "exited" ? exited : {}),
    });
  }
  engine.add({ name: "foreign", labels: {} });
}

function foreign(engine: FakeEngine): EngineContainer[] {
  return engine.all.filter(({ labels }) => Object.keys(labels).length === 0);
}

/** Whether a foreign container has a name that a slot needs, which only a person can resolve. */
function isTaken(engine: FakeEngine, owner: Pick<Ownership, "container" | "deployment">): boolean {
  return foreign(engine).some(({ name }) => name === podmanName(owner) || name === successorName(owner));
}

/** The settled containers of deployments that need no change. */
function rightAtFirst(desiredState: DesiredState, engine: FakeEngine): EngineContainer[] {
  const { deployments, slots } = planContainers(DEVICE_ID, desiredState, engine.all);
  return slots.flatMap(({ owner, state, steps }) =>
    state.kind === "present" && steps.length === 0 && !deployments.get(owner.deploymentId)?.change
      ? [state.container]
      : []
  );
}

function assertConverged(desiredState: DesiredState, engine: FakeEngine, what: string): void {
  for (const entry of desiredState.entries.values()) {
    if (entry.workload.kind !== "containers") continue;
    if (entry.workload.containers.some(({ name }) => isTaken(engine, { deployment: entry.name, container: name }))) {
      continue;
    }
    for (const wanted of entry.workload.containers) {
      const found = engine.named(`${entry.name}.${wanted.name}`);
      assert(found !== undefined, `${what}: ${entry.name}.${wanted.name} is missing`);
      const owner = ownershipOf(DEVICE_ID, found);
      assert(
        owner !== null && matchesSpec(owner, specDigests(wanted), entry.generation),
        `${what}: ${found.name} is stale`,
      );
      const policy = wanted.restartPolicy ?? "always";
      const rests = policy === "no" || (policy === "on-failure" && hasSucceeded(found));
      assert(
        found.phase === "running" || (rests && found.phase === "exited"),
        `${what}: ${found.name} is ${found.phase}`,
      );
    }
  }
  if (!desiredState.whole) return;
  const ids = new Set(desiredState.entries.keys());
  const orphans = engine.all.filter(({ labels }) => {
    const id = labels["fleet.nationtech.io/deployment-id"];
    return id !== undefined && !ids.has(id);
  });
  assertEquals(orphans.map(({ name }) => name), [], what);
}

Deno.test("planned steps converge from any state, interrupted anywhere, and touch nothing else", async () => {
  const seed = Number(Deno.env.get("SEED") ?? freshSeed());
  const next = seededRandom(seed);
  const random: Random = (bound) => Math.floor(next() * bound);
  for (let round = 0; round < 60; round++) {
    const what = `SEED=${seed} round ${round}`;
    await WorkloadWorld.use(async (world) => {
      const { clock, engine } = world;
      randomContainers(random, engine);
      const before = foreign(engine);
      // Two targets in a row: the second starts from whatever the first left.
      for (const desiredState of [randomDesiredState(random), randomDesiredState(random)]) {
        const right = rightAtFirst(desiredState, engine);
        world.desiredState = desiredState;
        // Each agent but the last loses Podman at some call.
        for (const calls of [random(20), random(20), Infinity]) {
          const cut = engine.calls.length + calls;
          engine.before = (call) => {
            if (call >= cut) throw engineError("E_ENGINE_UNREACHABLE", "Cannot do it: cut");
          };
          world.begin();
          await clock.advance(calls === Infinity ? 20_000 : 1_000);
          await clock.advanceUntil(world.end(), 10_000);
        }
        assertConverged(desiredState, engine, what);
        for (const container of right) assertEquals(engine.all.find(({ id }) => id === container.id), container, what);
      }
      assertEquals(foreign(engine), before, what);
    });
  }
});

Deno.test("the format of a slot key is fixed", () => {
  const { slots } = planContainers(DEVICE_ID, desiredStateOf([entryOf(1, [containerOf("app")])]), []);
  assertEquals(slots.map(({ key }) => key), [`${uuidOf(1)}/app`]);
});
