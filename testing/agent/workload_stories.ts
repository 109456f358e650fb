/**
 * Stories of a deployment that changes on one device.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { LABELS } from "../../agent/workloads/container_labels.ts";
import { type DesiredStateEntry, NO_DESIRED_STATE } from "../../agent/workloads/desired_state.ts";
import { keptWorkloads } from "../../agent/workloads/kept_workloads.ts";
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { containerOf, entryOf } from "../samples/workload_samples.ts";
import { WorkloadWorld } from "./workload_world.ts";

export const imageOf = (tag: string) => `registry.example/app:${tag}`;

export function app(
  name: string,
  tag: string,
  hostPort?: number,
  more: Partial<WorkloadContainer> = {},
): WorkloadContainer {
  return containerOf(name, { image: imageOf(tag), ports: hostPort ? [{ containerPort: 80, hostPort }] : [], ...more });
}

/** The change swaps two ports, renames a container that has a third, and leaves one alone. */
export const OLD = [app("api", "1", 81), app("ui", "2", 82), app("cache", "3", 83), app("db", "4")];
export const NEW = [app("api", "5", 82), app("ui", "6", 81), app("store", "7", 83), app("db", "4")];
export const OLD_RUNS = ["api 1", "cache 3", "db 4", "ui 2"];
export const NEW_RUNS = ["api 5", "db 4", "store 7", "ui 6"];

export const view = (world: WorkloadWorld) => world.life.view("web-1");
const tagOf = (imageId: string) => imageId.split(":").at(-1);
export const runs = ({ engine }: WorkloadWorld) =>
  engine.all.filter(({ phase }) => phase === "running")
    .map(({ imageId, labels }) => `${labels[LABELS.container]} ${tagOf(imageId)}`).sort();

export function desire(
  world: WorkloadWorld,
  containers: WorkloadContainer[],
  more: Partial<DesiredStateEntry> = {},
): void {
  const generation = ([...world.desiredState.entries.values()][0]?.generation ?? 0) + 1;
  world.desire([{ ...entryOf(1, containers, generation), ...more }]);
}

export async function until(world: WorkloadWorld, state: string, limitMs = 60_000): Promise<void> {
  await world.clock.advance(250);
  await world.until(state, () => [view(world)?.phase, view(world)?.reason].includes(state as never), limitMs);
}

export async function deploy(...parts: Parameters<typeof desire>): Promise<void> {
  desire(...parts);
  await until(parts[0], "ready");
}

export function publish({ engine }: WorkloadWorld): void {
  for (const image of [..."12345678"].map(imageOf)) {
    engine.registry.set(image, "image");
    engine.declared.set(image, ["/anonymous"]);
  }
}

/** Runs a story on a device that has `OLD`. No story may lose a volume, or save what the next agent cannot read. */
export function withOld(story: (world: WorkloadWorld) => Promise<void>, old = OLD): Promise<void> {
  return WorkloadWorld.use(async (world) => {
    publish(world);
    world.engine.secrets.add("key");
    world.begin();
    await deploy(world, old);
    const volumesOf = (name: string) => world.engine.volumesOf(world.engine.named(`web-1.${name}`)?.id ?? "");
    const before = old.map(({ name }) => [name, volumesOf(name)] as const);
    await story(world);
    for (const [name, volumes] of before) {
      assert(volumes.every((volume) => world.engine.volumes.has(volume.name)), `the volume of ${name} is gone`);
      if (world.engine.named(`web-1.${name}`)) assertEquals(volumesOf(name), volumes);
    }
    assertEquals(keptWorkloads(world.kept, ""), world.kept);
  });
}

export function storyTest(name: string, story: (world: WorkloadWorld) => Promise<void>, old = OLD): void {
  Deno.test(name, () => withOld(story, old));
}

/** Restarts the running containers of an image every 20 s. */
export async function crash(world: WorkloadWorld, tag: string, times = 4): Promise<void> {
  for (let round = 0; round < times; round++) {
    for (const { id, imageId, phase } of world.engine.all) {
      if (phase === "running" && tagOf(imageId) === tag) world.engine.restart(id);
    }
    await world.clock.advance(20_000);
  }
}

/** Cuts the power and boots. The next agent has no network. */
export function reboot(world: WorkloadWorld): void {
  world.forsake();
  world.engine.powerCut();
  world.engine.boot();
  world.bootId += "+";
  world.desiredState = NO_DESIRED_STATE;
}

export const volume = (readOnly: boolean) => ({
  volumes: [{ type: "named" as const, source: "data", target: "/data", readOnly }],
});

export const idOf = ({ engine }: WorkloadWorld, name: string) => engine.named(`web-1.${name}`)?.id ?? "";
