import { assert, assertEquals, assertGreater, assertLess, assertStringIncludes } from "@std/assert";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { settle } from "../../../testing/fakes/fake_clock.ts";
import { containerOf, entryOf, IMAGE, madeFrom } from "../../../testing/samples/workload_samples.ts";
import { WORKLOAD_RESYNC_MS, WORKLOAD_RETRY_MAX_MS } from "../../config.ts";

const APP = containerOf("app");

function worldTest(name: string, test: (world: WorkloadWorld) => Promise<void>): void {
  Deno.test(`workloads: ${name}`, () => WorkloadWorld.use(test));
}

worldTest("desired containers run, and their deployment reports it", async (world) => {
  world.desire([entryOf(1, [APP, containerOf("side")])]);
  const life = world.begin();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  assertEquals(world.running(), ["web-1.app", "web-1.side"]);
  assertEquals(life.shown, ["web-1 pending Waiting", "web-1 ready"]);
  assertEquals(life.states("web-1"), [{ name: "app", state: "running" }, { name: "side", state: "running" }]);
});

worldTest("a correct container is not touched, even after an agent restart", async (world) => {
  world.desire([entryOf(1, [APP])]);
  world.begin();
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
  const [container] = world.engine.all;
  const changes = world.changes();
  await world.clock.advance(10 * WORKLOAD_RESYNC_MS);
  await world.end();
  world.desire([entryOf(1, [APP], 2)]);
  world.begin();
  await world.clock.advance(10 * WORKLOAD_RESYNC_MS);
  assertEquals(world.changes(), changes);
  assertEquals(world.engine.all, [container]);
  assertEquals(world.life.view("web-1")?.generation, 2);
});

worldTest(
  "a new version, revision or generation of the same workload is reported, and restarts nothing",
  async (world) => {
    world.desire([{ ...entryOf(1, [APP]), revision: 2 }]);
    const life = world.begin();
    await world.until("ready", () => life.view("web-1")?.phase === "ready");
    const changes = world.changes();
    const reported = () => {
      const { generation, phase, revision, version } = life.view("web-1") ?? {};
      return { generation, phase, revision, version };
    };
    assertEquals(reported(), { generation: 1, phase: "ready", revision: undefined, version: undefined });
    for (
      const [generation, version, revision] of [[1, "a", 2], [1, "b", 2], [1, "b", 3], [7, "b", 3], [
        4,
        "b",
        3,
      ]] as const
    ) {
      world.desire([{ ...entryOf(1, [APP], generation), version, revision }]);
      await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
      assertEquals(reported(), { generation, phase: "ready", revision, version });
    }
    assertEquals(world.changes(), changes);
  },
);

worldTest("nothing is changed before the gate opens", async (world) => {
  world.desire([entryOf(1, [APP])]);
  const life = world.begin(false);
  await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
  assertEquals(world.changes(), []);
  assertEquals(life.shown, ["web-1 pending Waiting"]);
  life.gate.open();
  life.loop.wake();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
});

worldTest("fifty containers are created in one pass", async (world) => {
  const entries = [1, 2, 3, 4, 5].map((digit) =>
    entryOf(digit, Array.from({ length: 10 }, (_, index) => containerOf(`c${index}`)))
  );
  world.desire(entries);
  const life = world.begin();
  await world.until("ready", () => life.views.length === 5 && life.views.every(({ phase }) => phase === "ready"));
  assertEquals(world.running().length, 50);
  const first = world.engine.calls.indexOf("list");
  const looks = world.engine.calls.filter((call, index) =>
    call === "list" && index > first && world.changes().length > 0
  );
  // One listing before and one after, none between the changes.
  const between = world.engine.calls.slice(
    first + 1,
    world.engine.calls.findLastIndex((call) => call.startsWith("start ")),
  );
  assertEquals(between.filter((call) => call === "list"), []);
  assertGreater(looks.length, 0);
});

worldTest("a broken workload affects no other, is retried with backoff, and recovers", async (world) => {
  world.engine.broken.set("web-1.app", "bind: address already in use");
  world.desire([entryOf(1, [APP]), entryOf(2, [APP])]);
  const life = world.begin();
  await world.until("the other", () => life.view("web-2")?.phase === "ready");
  await world.until("failed", () => life.view("web-1")?.phase === "failed");
  const { error, reason } = life.view("web-1") ?? {};
  assertEquals([reason, error], ["StartFailed", "app: Cannot start web-1.app: bind: address already in use"]);
  assertEquals(life.states("web-1"), [{ name: "app", state: "failed", reason: "StartFailed" }]);
  const starts = () => world.changes().filter((call) => call === "start web-1.app").length;
  await world.clock.advance(3_600_000);
  // An hour of tries, of which none comes sooner than the one before, up to the longest pause.
  assertLess(starts(), 10 + 3_600_000 / (WORKLOAD_RETRY_MAX_MS * 0.9));
  assertGreater(starts(), 8);
  world.engine.broken.clear();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  assertEquals(world.changes().filter((call) => call.includes("web-2")), ["create web-2.app", "start web-2.app"]);
});

worldTest("a new revision is tried at once, and is not reported with the failure of the last one", async (world) => {
  world.engine.broken.set("web-1.app", "bind: address already in use");
  world.desire([entryOf(1, [APP])]);
  const life = world.begin();
  await world.clock.advance(3_600_000);
  assertEquals(life.view("web-1")?.phase, "failed");
  world.engine.broken.clear();
  const shown = life.shown.length;
  world.desire([{ ...entryOf(1, [APP], 2), version: "a", revision: 2 }]);
  await world.clock.advance(1_000);
  assertEquals([life.view("web-1")?.revision, life.view("web-1")?.phase], [2, "ready"]);
  assertEquals(life.shown.slice(shown).filter((line) => line.includes("failed")), []);
});

worldTest("a new target is tried immediately, whatever the backoff of the last one", async (world) => {
  world.engine.broken.set("web-1.app", "no such program");
  world.desire([entryOf(1, [APP])]);
  const life = world.begin();
  await world.until("failed", () => life.view("web-1")?.phase === "failed");
  await world.clock.advance(3_600_000);
  world.engine.broken.clear();
  world.desire([entryOf(1, [containerOf("app", { env: { FIXED: "1" } })], 2)]);
  await world.until("ready", () => life.view("web-1")?.phase === "ready", 1_000);
});

worldTest("a successor that cannot be created leaves the old container running", async (world) => {
  world.desire([entryOf(1, [APP])]);
  const life = world.begin();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  const [before] = world.engine.all;
  world.desire([entryOf(1, [containerOf("app", { image: "registry.example/app:2" })], 2)]);
  await world.until("failed", () => life.view("web-1")?.reason === "ImageUnavailable");
  assertStringIncludes(life.view("web-1")?.error ?? "", "manifest unknown");
  assertEquals(world.engine.all, [before]);
  world.engine.registry.set("registry.example/app:2", "image");
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  assertEquals(world.running(), ["web-1.app"]);
  assert(world.engine.all[0]?.id !== before?.id);
});

worldTest("a deployment is ready when its health checks succeed, and only while they do", async (world) => {
  const checked = containerOf("app", { healthCheck: { command: ["/check"] } });
  // A health check built into the image is not part of the deployment.
  world.desire([entryOf(1, [checked]), entryOf(2, [APP])]);
  const life = world.begin();
  await world.until("the start", () => world.running().length === 2);
  const says = (health: "starting" | "healthy" | "unhealthy") => {
    for (const { id } of world.engine.all) world.engine.alter(id, { health });
  };
  says("starting");
  await world.until("the other", () => life.view("web-2")?.phase === "ready");
  await world.clock.advance(60_000);
  assertEquals([life.view("web-1")?.phase, life.view("web-1")?.reason], ["progressing", "ContainerStarting"]);
  says("healthy");
  await world.until("ready", () => life.view("web-1")?.phase === "ready", 10_000);
  says("unhealthy");
  await world.until("failed", () => life.view("web-1")?.reason === "ContainerUnhealthy");
  assertEquals(life.view("web-2")?.phase, "ready");
  says("healthy");
  await world.until("ready again", () => life.view("web-1")?.phase === "ready");
  assertEquals(world.changes().length, 4);
});

worldTest("a missing secret is reported by name and awaited", async (world) => {
  world.desire([entryOf(1, [APP])]);
  const life = world.begin();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  world.desire([entryOf(1, [containerOf("app", { secrets: [{ name: "shop-key" }] })], 2)]);
  await world.until("failed", () => life.view("web-1")?.reason === "SecretMissing");
  assertStringIncludes(life.view("web-1")?.error ?? "", "shop-key: no such secret");
  assertEquals(world.running(), ["web-1.app"]);
  world.engine.secrets.add("shop-key");
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
});

worldTest("a bind that exposes the device's login is refused", async (world) => {
  world.exposedBinds = (source) => Promise.resolve(source === "/data/link" ? "/etc/harmony-fleet" : undefined);
  const volume = (source: string) => ({ type: "bind", source, target: "/t" }) as const;
  world.desire([
    entryOf(1, [containerOf("app", { volumes: [volume("/data/link")] })]),
    entryOf(2, [containerOf("app", { volumes: [volume("/data")] })]),
  ]);
  const life = world.begin();
  await world.until("ready", () => life.view("web-2")?.phase === "ready");
  assertEquals(life.view("web-1")?.reason, "InvalidWorkload");
  assertStringIncludes(life.view("web-1")?.error ?? "", "/data/link shows /etc/harmony-fleet, which no container");
  assertEquals(world.running(), ["web-2.app"]);
});

worldTest("a slow pull does not block other workloads", async (world) => {
  const arrival = Promise.withResolvers<void>();
  world.engine.registry.set("registry.example/big:1", arrival.promise);
  const big = containerOf("app", { image: "registry.example/big:1" });
  world.desire([entryOf(1, [big, { ...big, name: "side" }]), entryOf(2, [APP])]);
  const life = world.begin();
  await world.until("the other", () => life.view("web-2")?.phase === "ready");
  assertEquals(life.view("web-1")?.reason, "Pulling");
  world.desire([entryOf(1, [big, { ...big, name: "side" }]), entryOf(2, [containerOf("app", { env: { A: "1" } })], 2)]);
  await world.until(
    "the other's change",
    () => life.view("web-2")?.generation === 2 && life.view("web-2")?.phase === "ready",
  );
  arrival.resolve();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  // Two containers of one image need one pull.
  assertEquals(world.engine.calls.filter((call) => call.startsWith("pull")), ["pull registry.example/big:1"]);
});

worldTest("pullPolicy always pulls once per new container, and pullPolicy never does not pull", async (world) => {
  world.engine.registry.set(IMAGE, "image");
  world.desire([
    entryOf(1, [containerOf("app", { pullPolicy: "always" })]),
    entryOf(2, [containerOf("app", { image: "localhost/none:1", pullPolicy: "never" })]),
  ]);
  const life = world.begin();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  await world.until("failed", () => life.view("web-2")?.phase === "failed");
  assertEquals(life.view("web-2")?.reason, "ImageUnavailable");
  await world.clock.advance(WORKLOAD_RESYNC_MS * 10);
  assertEquals(world.engine.calls.filter((call) => call.startsWith("pull")), [`pull ${IMAGE}`]);
  world.desire([entryOf(1, [containerOf("app", { pullPolicy: "always", env: { A: "1" } })], 2)]);
  await world.until("ready again", () => life.view("web-1")?.generation === 2 && life.view("web-1")?.phase === "ready");
  assertEquals(world.engine.calls.filter((call) => call.startsWith("pull")).length, 2);
});

worldTest("a drain aborts a pull at once, and makes no further change", async (world) => {
  world.engine.registry.set("registry.example/big:1", new Promise(() => {}));
  world.desire([entryOf(1, [containerOf("app", { image: "registry.example/big:1" })])]);
  const life = world.begin();
  await world.until("pulling", () => life.view("web-1")?.reason === "Pulling");
  life.end();
  await life.gate.idle();
  await life.ended;
  assertEquals(world.changes(), []);
});

worldTest("a drain lets the current change finish, and starts no other", async (world) => {
  const release = Promise.withResolvers<void>();
  world.engine.before = (_, what) => what === "create web-1.app" ? release.promise : undefined;
  world.desire([entryOf(1, [APP]), entryOf(2, [APP])]);
  const life = world.begin();
  await world.until("the change", () => world.changes().length === 1);
  life.end();
  let idle = false;
  void life.gate.idle().then(() => idle = true);
  await settle();
  assertEquals(idle, false);
  release.resolve();
  await life.ended;
  assertEquals(idle, true);
  assertEquals(world.changes(), ["create web-1.app"]);
  assertEquals(world.engine.named("web-1.app")?.phase, "created");
});

worldTest("removed containers are deleted, and foreign ones stay", async (world) => {
  world.engine.add({ name: "foreign" });
  world.engine.add({ ...madeFrom(entryOf(7, [APP]), APP), name: "copy" });
  world.desire([entryOf(1, [APP]), entryOf(2, [APP])]);
  const life = world.begin();
  await world.until("ready", () => life.views.length === 2 && life.views.every(({ phase }) => phase === "ready"));
  world.desire([entryOf(2, [APP])]);
  await world.until("gone", () => life.view("web-1") === undefined && life.views.length === 1);
  assertEquals(world.running(), ["copy", "foreign", "web-2.app"]);
  assert(life.shown.includes("web-1 progressing Removing"));
});

worldTest("an agent that starts with an inconclusive snapshot removes nothing", async (world) => {
  world.desire([entryOf(1, [APP])]);
  world.begin();
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
  await world.end();
  const changes = world.changes();
  world.desire([], { whole: false });
  world.begin();
  await world.clock.advance(WORKLOAD_RESYNC_MS * 5);
  assertEquals(world.changes(), changes);
  world.desire([], { whole: true });
  await world.until("gone", () => world.engine.all.length === 0);
});

worldTest("a Podman outage is reported, and work resumes afterwards", async (world) => {
  world.desire([entryOf(1, [APP])]);
  const life = world.begin();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  world.engine.away = true;
  world.desire([entryOf(1, [APP]), entryOf(2, [APP])]);
  await world.until("blocked", () => life.blockers.text() !== undefined);
  assertStringIncludes(life.blockers.text() ?? "", "podman: Cannot list: nothing is listening on the socket");
  assertEquals(life.view("web-1")?.phase, "ready");
  world.engine.away = false;
  await world.until("ready", () => life.view("web-2")?.phase === "ready");
  assertEquals(life.blockers.text(), undefined);
});

worldTest("containers are restarted in place after a power cut", async (world) => {
  world.desire([
    entryOf(1, [
      APP,
      containerOf("job", { restartPolicy: "on-failure" }),
      containerOf("once", { restartPolicy: "no" }),
    ]),
  ]);
  world.begin();
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
  const ids = world.engine.all.map(({ id }) => id);
  await world.end();
  world.engine.powerCut();
  const life = world.begin();
  await world.until("running", () => world.running().length === 2);
  assertEquals(world.running(), ["web-1.app", "web-1.job"]);
  assertEquals(world.engine.all.map(({ id }) => id), ids);
  // Nobody may start again what is to run once.
  await world.until("failed", () => life.view("web-1")?.reason === "ContainerFailed");
});

worldTest("a successful job is completed, and an unsuccessful one fails or is restarted", async (world) => {
  const jobs = [containerOf("good", { restartPolicy: "on-failure" }), containerOf("done", { restartPolicy: "no" })];
  world.desire([entryOf(1, jobs), entryOf(2, [containerOf("bad", { restartPolicy: "no" })])]);
  const life = world.begin();
  await world.until("running", () => world.running().length === 3);
  const end = (name: string, code: number) => world.engine.exit(world.engine.named(name)?.id ?? "", code);
  end("web-1.good", 0);
  end("web-1.done", 0);
  end("web-2.bad", 3);
  await world.until(
    "completed",
    () => life.view("web-1")?.containers.every(({ state }) => state === "completed") === true,
  );
  assertEquals(life.view("web-1")?.phase, "ready");
  await world.until("failed", () => life.view("web-2")?.phase === "failed");
  assertEquals(life.view("web-2")?.error, "bad: exited with code 3 and will not be restarted");
  assertEquals(world.changes().filter((call) => call.startsWith("start")).length, 3);
});

worldTest(
  "a crash-looping container is reported as such until it has run for a while",
  async (world) => {
    world.desire([entryOf(1, [APP])]);
    const life = world.begin();
    await world.until("ready", () => life.view("web-1")?.phase === "ready");
    const id = world.engine.all[0]?.id ?? "";
    for (let round = 0; round < 3; round++) {
      world.engine.restart(id);
      await world.clock.advance(WORKLOAD_RESYNC_MS);
    }
    assertEquals(life.view("web-1")?.reason, "ContainerRestarts");
    assertStringIncludes(life.view("web-1")?.error ?? "", "app: restarted 3 times");
    await world.until("well again", () => life.view("web-1")?.phase === "ready");
    assertEquals(world.changes(), ["create web-1.app", "start web-1.app"]);
  },
);

worldTest("a container that exits whenever the agent starts it is retried with backoff", async (world) => {
  world.engine.after = (_, what) => {
    if (what === "start web-1.app") world.engine.exit(world.engine.named("web-1.app")?.id ?? "", 1);
  };
  world.desire([entryOf(1, [APP])]);
  world.begin();
  await world.clock.advance(3_600_000);
  const starts = () => world.changes().filter((call) => call === "start web-1.app").length;
  const inFirstHour = starts();
  assertGreater(inFirstHour, 59);
  assertLess(inFirstHour, 70);
  await world.clock.advance(3_600_000);
  assertLess(starts() - inFirstHour, 2 + 3_600_000 / (WORKLOAD_RETRY_MAX_MS * 0.9));
  assertGreater(starts() - inFirstHour, 8);
});

worldTest("an unusable deployment is reported and left alone", async (world) => {
  world.desire([entryOf(1, [APP])]);
  const life = world.begin();
  await world.until("ready", () => life.view("web-1")?.phase === "ready");
  const changes = world.changes();
  const unknown = { kind: "unusable", reason: "UnknownWorkload", error: "the entry has schema 2" } as const;
  world.desire([{ ...entryOf(1, [APP], 2), workload: unknown }]);
  await world.until("failed", () => life.view("web-1")?.phase === "failed");
  assertEquals(life.view("web-1")?.reason, "UnknownWorkload");
  await world.clock.advance(WORKLOAD_RESYNC_MS * 3);
  assertEquals(world.changes(), changes);
});
