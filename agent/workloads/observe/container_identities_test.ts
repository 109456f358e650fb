import { assert, assertEquals, assertNotEquals } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { createLogger } from "../../../lib/log.ts";
import { app, deploy, desire, idOf, publish, reboot, until } from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { entryOf, ownerOf } from "../../../testing/samples/workload_samples.ts";
import { containerSpec, podmanName } from "../container_labels.ts";
import { keptWorkloads, NOTHING_KEPT } from "../kept_workloads.ts";

const service = (name: string, tag: string, more: Partial<WorkloadContainer> = {}) =>
  app(name, tag, undefined, { sharedNetwork: true, ...more });

function stack(db = "1", api = "1"): WorkloadContainer[] {
  return [
    service("db", db),
    service("queue", "1"),
    service("api", api, { dependsOn: [{ name: "db" }] }),
    service("proxy", "1", { dependsOn: [{ name: "api" }] }),
  ];
}

const addressOf = (world: WorkloadWorld, name: string) => world.engine.addresses.leaseOf(idOf(world, name));
const addresses = (world: WorkloadWorld) => stack().map(({ name }) => addressOf(world, name));
const hostnames = (world: WorkloadWorld) =>
  stack().map(({ name }) => idOf(world, name)).map((id) => world.engine.specOf(id).defaultHostname ?? id.slice(0, 12));

/** Runs a story on a device whose stack this agent or an older one has created. No story may change a host name. */
function test(creator: string, title: string, story: (world: WorkloadWorld) => Promise<void>): void {
  Deno.test(`containers of ${creator} agent ${title}`, () =>
    WorkloadWorld.use(async (world) => {
      const { engine } = world;
      publish(world);
      for (const container of creator === "an older" ? stack() : []) {
        const owner = ownerOf(entryOf(1, stack()), container);
        engine.images.add(container.image);
        await engine.start(await engine.create(containerSpec(container, owner, podmanName(owner))));
      }
      world.begin();
      await deploy(world, stack());
      await world.clock.advance(120_000);
      assertEquals(world.changes().length, 2 * stack().length, "each container is created and started once");
      const before = hostnames(world);
      await story(world);
      assertEquals(hostnames(world), before);
      assertEquals(keptWorkloads(world.kept, ""), world.kept);
    }));
}

async function restart(world: WorkloadWorld, recreate: boolean): Promise<void> {
  const answer = world.life.loop.restart({ deployment: "web-1", recreate }, 10_000, new AbortController().signal);
  await world.clock.advance(10_000);
  assertEquals((await answer).problem, undefined);
}

const EVENTS: Record<string, (world: WorkloadWorld) => Promise<unknown>> = {
  "a change": (world) => deploy(world, stack("2", "2")),
  "a restart": (world) => restart(world, false),
  "a recreation": (world) => restart(world, true),
  "a crash": async (world) => world.engine.restart(idOf(world, "api")),
  "a crash between two agent processes": async (world) => {
    await world.end();
    world.engine.restart(idOf(world, "api"));
    world.begin();
  },
  "a rollback": async (world) => {
    world.engine.broken.set("web-1.api_next", "no such file");
    desire(world, stack("2", "2"));
    await until(world, "failed");
  },
  "a change after the loss of workloads.json": async (world) => {
    await world.end();
    world.kept = NOTHING_KEPT;
    world.begin();
    await deploy(world, stack("2", "2"));
  },
  "the agent's death between a removal and the creation": async (world) => {
    world.engine.after = (_, what) => what === "remove web-1.db" ? new Promise(() => {}) : undefined;
    desire(world, stack("2", "2"));
    await world.until("the removal", () => idOf(world, "db") === "");
    world.forsake();
    world.begin();
  },
};

for (const creator of ["this", "an older"]) {
  for (const [event, happen] of Object.entries(EVENTS)) {
    // Podman gives a container with a dynamic address another one when it restarts the container after a crash.
    if (creator === "an older" && event.startsWith("a crash")) continue;
    test(creator, `keep their addresses and host names through ${event}`, async (world) => {
      const before = addresses(world);
      await happen(world);
      await world.clock.advance(70_000);
      assertEquals(addresses(world), before);
    });
  }

  test(creator, "get their host names back when their deployment returns", async (world) => {
    world.desire([]);
    await world.clock.advance(70_000);
    assertEquals(world.kept.identities?.filter(({ address }) => address) ?? [], []);
    await deploy(world, stack());
  });
}

test("an older", "may take a new one's address at boot, which then gets another for good", async (world) => {
  await deploy(world, stack("2"));
  const lines: string[] = [];
  world.log = createLogger({ sink: (line) => lines.push(line), format: "json" });
  for (const startedAtBoot of [["web-1.queue"], ["web-1.db", "web-1.queue"]]) {
    reboot(world);
    assertEquals(world.running(), startedAtBoot);
    world.begin();
    await world.clock.advance(1_000);
    assertEquals(addresses(world), ["10.89.0.254", "10.89.0.2", "10.89.0.4", "10.89.0.5"]);
  }
  assertEquals(lines.filter((line) => /address is taken.*"db".*"10.89.0.2"/.test(line)).length, 1);
});

test("this", "get their network back if a power cut has left them without it", async (world) => {
  const before = addresses(world);
  world.engine.addresses.joined.delete(idOf(world, "db"));
  reboot(world);
  world.begin();
  await world.clock.advance(1_000);
  assertEquals(addresses(world), before);
});

test("this", "move into the subnet of a network that was created again", async (world) => {
  world.forsake();
  world.engine.powerCut();
  world.engine.addresses.prefix = "10.89.7.";
  world.begin();
  await world.clock.advance(1_000);
  assertEquals(addresses(world), ["10.89.7.254", "10.89.7.253", "10.89.7.252", "10.89.7.251"]);
});

test("this", "start at another address if someone else's container has theirs", async (world) => {
  const { engine } = world;
  engine.exit(idOf(world, "db"), 0);
  await engine.start(await engine.create({ ...engine.specOf(idOf(world, "db")), name: "debug", labels: {} }));
  await world.clock.advance(70_000);
  assertEquals(addressOf(world, "db"), "10.89.0.250");
});

test("this", "reuse the addresses of containers that no version needs any more", async (world) => {
  for (const name of "abcdef") await deploy(world, [...stack(), service(name, "1")]);
  assert(["10.89.0.250", "10.89.0.249", "10.89.0.248"].includes(addressOf(world, "f") ?? ""));
});

test("this", "answer to their host names, which differ between devices", async (world) => {
  assertEquals(world.engine.specOf(idOf(world, "db")).network?.names, ["db", hostnames(world)[0] ?? ""]);
  await WorkloadWorld.use(async (other) => {
    other.deviceId = "other";
    publish(other);
    other.begin();
    await deploy(other, stack());
    assertNotEquals(hostnames(other)[0], hostnames(world)[0]);
  });
});
