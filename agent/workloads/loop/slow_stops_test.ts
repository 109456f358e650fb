/** Containers stop in the reverse of their start order, and may take minutes while the agent goes on. */
import { assertAlmostEquals, assertEquals, assertGreater, assertLess, assertMatch } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { RESTART_BEGINS_WITHIN_MS, type RestartTarget } from "../../../contracts/history/restart.ts";
import type { VolumeReport } from "../../../contracts/support/volume_transfers.ts";
import { createLogger } from "../../../lib/log.ts";
import {
  app,
  deploy,
  desire,
  idOf,
  imageOf,
  publish,
  reboot,
  runs,
  storyTest,
  until,
  view,
  volume,
} from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
import { LABELS } from "../container_labels.ts";
import { WATCH_MS } from "../plan/deployment_record.ts";

const TIMEOUT_S = 300;
const after = (name: string) => ({ dependsOn: [{ name }] });

function stack(tag: string, proxyTag = tag): WorkloadContainer[] {
  return [
    app("db", tag, 0, volume(false)),
    app("proxy", proxyTag, 0, after("db")),
    app("api", tag, 81, { ...after("proxy"), stopTimeoutSeconds: TIMEOUT_S }),
  ];
}

const OLD_RUNS = ["api 1", "db 1", "proxy 1"];
const IN_ORDER = ["web-1.api", "web-1.proxy", "web-1.db"];

/** Makes containers take their time to stop, in s by name. */
function delayStops({ engine }: WorkloadWorld, seconds: Record<string, number>): void {
  engine.stopMsOf = ({ labels }) => (seconds[labels[LABELS.container] ?? ""] ?? 0) * 1_000;
}

function restart(world: WorkloadWorld, more: Partial<RestartTarget> = {}) {
  const target = { deployment: "web-1", ...more };
  return world.life.loop.restart(target, RESTART_BEGINS_WITHIN_MS, new AbortController().signal);
}

function stillStopping(seconds: number): string {
  return `web-1 is still stopping (api may take another ${seconds} s); try again afterwards`;
}

function exportVolumes(
  world: WorkloadWorld,
  reports: VolumeReport[] = [],
  leaving = new AbortController(),
  deployment = "web-1",
): Promise<void> {
  return world.life.loop.transfers.run({ export: { deployment, declared: [] } }, {
    isDryRun: false,
    signal: leaving.signal,
    report: (report) => void reports.push(report),
    send: async (content) => void await Array.fromAsync(content),
    receive: async function* () {},
  });
}

/** Desires a second deployment beside the others. */
function desireOther(world: WorkloadWorld, container: WorkloadContainer): void {
  world.desire([...world.desiredState.entries.values(), entryOf(2, [container])]);
}

function untilSignalled(world: WorkloadWorld): Promise<void> {
  return world.until("the stop signal", () => world.engine.signalled.length > 0, 60_000);
}

function untilRunning(world: WorkloadWorld, expected: string[], limitMs = 60_000): Promise<void> {
  return world.until(`${expected} run`, () => runs(world).join() === expected.join(), limitMs);
}

/** Ends the agent, and discards whatever it has saved while exiting. */
async function killAgent(world: WorkloadWorld): Promise<void> {
  const { kept } = world;
  await world.end();
  world.kept = kept;
}

/** Each way to stop the whole stack, with what runs afterwards. */
const OCCASIONS: Record<string, { begin(world: WorkloadWorld): unknown; readonly runs: string[] }> = {
  "a change": { begin: (world) => desire(world, stack("2")), runs: ["api 2", "db 2", "proxy 2"] },
  "a restart": { begin: restart, runs: OLD_RUNS },
  "a recreation": { begin: (world) => restart(world, { recreate: true }), runs: OLD_RUNS },
  "an export": { begin: (world) => exportVolumes(world).catch(() => {}), runs: OLD_RUNS },
  "a removal": { begin: (world) => world.desire([]), runs: [] },
  "a late name server": {
    begin({ engine: { all, networking } }) {
      for (const { id } of all) networking.nameServersOf.set(id, []);
      networking.deviceNameServers = ["192.0.2.1"];
    },
    runs: OLD_RUNS,
  },
};

for (const [occasion, { begin, runs: expected }] of Object.entries(OCCASIONS)) {
  /** Begins the stop of a stack whose `api` needs `stopS`, and returns the time of its signal. */
  const beginStop = async (world: WorkloadWorld, stopS: number) => {
    await world.clock.advance(WATCH_MS + 60_000);
    delayStops(world, { api: stopS });
    begin(world);
    await untilSignalled(world);
    return world.clock.nowMs();
  };

  storyTest(`${occasion} stops each container after its dependants, without delay`, async (world) => {
    await beginStop(world, 2);
    await world.clock.advance(1_500);
    assertEquals(world.engine.signalled, ["web-1.api"]);
    await world.clock.advance(500);
    assertEquals(world.engine.signalled, IN_ORDER);
    await untilRunning(world, expected, 2_000);
    if (expected.length > 0) await until(world, "ready");
  }, stack("1"));

  storyTest(
    `during the long stop of ${occasion}, the agent reports it and serves another deployment`,
    async (world) => {
      const signalledMs = await beginStop(world, 200);
      desireOther(world, app("other", "3"));
      await world.until("the other deployment", () => world.life.view("web-2")?.phase === "ready", 15_000);
      const [stopping] = view(world)?.stopping ?? [];
      assertEquals(stopping?.container, "api");
      assertAlmostEquals(Date.parse(stopping?.until ?? ""), signalledMs + TIMEOUT_S * 1_000, 1_000);
      const reports = world.life.progressReports;
      await world.clock.advance(signalledMs + 199_000 - world.clock.nowMs());
      assertGreater(world.life.progressReports, reports);
      assertEquals(runs(world), ["db 1", "other 3", "proxy 1"]);
      await untilRunning(world, [...expected, "other 3"].sort(), 3_000);
      await world.clock.advance(60_000);
      assertEquals(world.engine.signalled, IN_ORDER);
      assertEquals([view(world)?.stopping, view(world)?.killed], [undefined, undefined]);
      assertEquals(world.life.shown.filter((line) => line.includes("failed")), []);
    },
    stack("1"),
  );

  for (const isKilled of [false, true]) {
    const how = isKilled ? "is killed" : "exits";
    storyTest(
      `if the agent ${how} in the long stop of ${occasion}, its successor keeps the deadline`,
      async (world) => {
        const signalledMs = await beginStop(world, Infinity);
        await world.clock.advance(60_000);
        if (isKilled) await killAgent(world);
        else await world.end();
        assertLess(world.clock.nowMs() - signalledMs, 70_000);
        world.engine.loseStopTimers();
        world.begin();
        await world.clock.advance(signalledMs + (TIMEOUT_S - 1) * 1_000 - world.clock.nowMs());
        assertEquals([world.engine.signalled, world.engine.named("web-1.api")?.state], [["web-1.api"], "stopping"]);
        await world.clock.advance(2_000);
        await untilRunning(world, expected, 2_000);
        if (expected.length === 0) return;
        await until(world, "ready");
        assertEquals(view(world)?.killed?.map(({ container }) => container), ["api"]);
        assertEquals(world.life.shown.filter((line) => line.includes("failed")), []);
      },
      stack("1"),
    );
  }
}

storyTest("a change keeps the order through a container that it leaves running", async (world) => {
  delayStops(world, { api: 2 });
  desire(world, stack("2", "1"));
  await untilSignalled(world);
  assertEquals(world.engine.signalled, ["web-1.api"]);
  await until(world, "ready");
  assertEquals(world.engine.signalled, ["web-1.api", "web-1.db"]);
}, stack("1"));

storyTest("a failed change stops its new containers in order too", async (world) => {
  desire(world, stack("2"));
  await untilRunning(world, ["api 2", "db 2", "proxy 2"]);
  delayStops(world, { api: 100 });
  world.engine.signalled.length = 0;
  world.engine.restart(idOf(world, "db_next"));
  await world.clock.advance(60_000);
  assertEquals(world.engine.signalled, ["web-1.api_next"]);
  await untilRunning(world, OLD_RUNS);
  assertEquals(world.engine.signalled, IN_ORDER.map((name) => `${name}_next`));
}, stack("1"));

storyTest("a restart takes no dependency away from a container that a rollback is stopping", async (world) => {
  await world.clock.advance(WATCH_MS + 60_000);
  desire(world, [...stack("1").slice(0, 2), ...stack("2").slice(2)]);
  await untilRunning(world, ["api 2", "db 1", "proxy 1"]);
  delayStops(world, { api: 100 });
  world.engine.signalled.length = 0;
  world.engine.restart(idOf(world, "api_next"));
  await world.clock.advance(30_000);
  const { problem } = await world.clock.advanceUntil(restart(world), 60_000);
  assertEquals(world.engine.signalled, ["web-1.api_next"]);
  assertMatch(problem?.message ?? "", /^web-1 is still stopping \(api may take another 27\d s\)/);
  await untilRunning(world, OLD_RUNS, 100_000);
}, stack("1"));

storyTest("a removal during a startup check stops the new containers after the untouched dependants", async (world) => {
  desire(world, [...stack("2").slice(0, 1), ...stack("1").slice(1)]);
  await untilRunning(world, ["api 1", "db 2", "proxy 1"]);
  delayStops(world, { api: 100 });
  world.engine.signalled.length = 0;
  world.desire([]);
  await untilRunning(world, [], 120_000);
  assertEquals(world.engine.signalled, ["web-1.api", "web-1.proxy", "web-1.db_next"]);
}, stack("1"));

for (const occasion of ["a change", "a removal"]) {
  storyTest(`an undo during the long stop of ${occasion} spares the containers that had no signal`, async (world) => {
    delayStops(world, { api: 200 });
    OCCASIONS[occasion]?.begin(world);
    await world.clock.advance(60_000);
    desire(world, stack("1"));
    await world.clock.advance(139_000);
    assertEquals(world.engine.named("web-1.api")?.state, "stopping");
    await untilRunning(world, OLD_RUNS, 3_000);
    await until(world, "ready");
    assertEquals(world.engine.signalled, ["web-1.api"]);
  }, stack("1"));
}

storyTest(
  "after a power cut in a long stop, a change goes on and gives the container its whole time",
  async (world) => {
    delayStops(world, { api: 250 });
    desire(world, stack("2", "1"));
    await world.clock.advance(100_000);
    await killAgent(world);
    reboot(world);
    world.begin();
    await untilRunning(world, ["api 2", "db 2", "proxy 1"], 300_000);
    await world.clock.advance(60_000);
    assertEquals(world.kept.kills, undefined);
  },
  stack("1"),
);

storyTest("a restart answers early during a long stop, stays ready, and refuses to overlap", async (world) => {
  await world.clock.advance(WATCH_MS + 60_000);
  delayStops(world, { api: 200 });
  const shown = [...world.life.shown];
  const answer = await world.clock.advanceUntil(restart(world), 36_000);
  assertEquals(answer, { schema: 1, restarted: [], waiting: ["db", "proxy", "api"], stopSecondsLeft: TIMEOUT_S - 35 });
  assertEquals((await restart(world)).problem?.message, stillStopping(TIMEOUT_S - 35));
  const refusal = await world.clock.advanceUntil(exportVolumes(world).catch(String), 1_000);
  assertMatch(refusal ?? "", /web-1 is still stopping/);
  await untilRunning(world, OLD_RUNS, 170_000);
  await world.clock.advance(60_000);
  assertEquals([world.life.shown, view(world)?.containers.filter(({ restarts }) => restarts)], [shown, []]);
}, stack("1"));

/** Begins a long stop of `web-1` beside a second deployment, which has a volume of its own. */
async function stopBesideOther(world: WorkloadWorld, occasion: string): Promise<void> {
  desireOther(world, app("other", "3", 0, { volumes: [{ type: "named", source: "own", target: "/data" }] }));
  await world.clock.advance(WATCH_MS + 60_000);
  delayStops(world, { api: 200 });
  OCCASIONS[occasion]?.begin(world);
  await world.clock.advance(10_000);
}

for (const occasion of ["a restart", "an export"]) {
  storyTest(`the long stop of ${occasion} holds up the restarts of its own deployment only`, async (world) => {
    await stopBesideOther(world, occasion);
    assertEquals((await restart(world)).problem?.message, stillStopping(TIMEOUT_S - 10));
    const answer = await world.clock.advanceUntil(restart(world, { deployment: "web-2" }), 10_000);
    assertEquals(answer, { schema: 1, restarted: ["other"], waiting: [] });
    assertEquals(world.engine.signalled, ["web-1.api", "web-2.other"]);
    await untilRunning(world, [...OLD_RUNS, "other 3"].sort(), 200_000);
  }, stack("1"));
}

storyTest("the long stop of a restart does not hold up another deployment's export", async (world) => {
  await stopBesideOther(world, "a restart");
  await world.clock.advanceUntil(exportVolumes(world, [], undefined, "web-2"), 10_000);
  assertEquals(world.engine.signalled, ["web-1.api", "web-2.other"]);
  await untilRunning(world, [...OLD_RUNS, "other 3"].sort(), 200_000);
}, stack("1"));

storyTest("a restart names the containers that it has killed at their timeout", async (world) => {
  delayStops(world, { proxy: 40 });
  assertEquals((await world.clock.advanceUntil(restart(world), 30_000)).killed, ["proxy"]);
}, stack("1"));

/** A workload that may migrate its data, and so is not rolled back. */
function writer(tag: string): WorkloadContainer[] {
  return [app("api", tag, 81, { ...volume(false), stopTimeoutSeconds: TIMEOUT_S })];
}

for (const hasImage of [true, false]) {
  const successor = hasImage ? "its successor does" : "the old one serves until its successor has an image";
  storyTest(`a version that is superseded during a long stop never starts, and ${successor}`, async (world) => {
    const seen = new Set<string>();
    world.engine.after = () => runs(world).forEach((run) => seen.add(run));
    if (!hasImage) world.engine.registry.delete(imageOf("3"));
    delayStops(world, { api: 200 });
    desire(world, writer("2"));
    await world.clock.advance(60_000);
    desire(world, writer("3"));
    delayStops(world, {});
    await world.clock.advance(142_000);
    assertEquals(runs(world), [hasImage ? "api 3" : "api 1"]);
    publish(world);
    await untilRunning(world, ["api 3"], 600_000);
    await until(world, "ready");
    assertEquals([...seen].sort(), ["api 1", "api 3"]);
  }, writer("1"));
}

storyTest("an export copies only after a long stop, and the deployment stays ready", async (world) => {
  await world.clock.advance(WATCH_MS + 60_000);
  delayStops(world, { api: 290 });
  const shown = [...world.life.shown];
  const reports: VolumeReport[] = [];
  await world.clock.advanceUntil(exportVolumes(world, reports), 300_000);
  assertAlmostEquals(reports.find(({ step }) => step === "sending")?.stoppedMs ?? 0, 290_000, 5_000);
  await untilRunning(world, OLD_RUNS);
  assertEquals(world.life.shown, shown);
}, stack("1"));

storyTest("a transfer whose client leaves during a long stop touches no further container", async (world) => {
  await world.clock.advance(WATCH_MS + 60_000);
  delayStops(world, { api: 200 });
  const leaving = new AbortController();
  const ended = exportVolumes(world, [], leaving).catch(String);
  await world.clock.advance(60_000);
  leaving.abort("interrupted");
  assertEquals(await world.clock.advanceUntil(ended, 141_000), "interrupted");
  await untilRunning(world, OLD_RUNS, 2_000);
  assertEquals(world.engine.signalled, ["web-1.api"]);
}, stack("1"));

for (
  const [what, container] of [["port", app("other", "3", 81)], ["volume", app("other", "3", 0, volume(false))]] as const
) {
  storyTest(`a new deployment waits for the ${what} of a removed one that is still stopping`, async (world) => {
    delayStops(world, { api: 200 });
    world.desire([entryOf(2, [container])]);
    await world.clock.advance(199_000);
    assertEquals(runs(world), ["db 1", "proxy 1"]);
    await untilRunning(world, ["other 3"], 3_000);
  }, stack("1"));
}

storyTest("a kill at the timeout is reported until the container stops in time, or for a week", async (world) => {
  const killed = () => view(world)?.killed?.map((kill) => `${kill.container} ${kill.stopTimeoutSeconds}`).sort();
  delayStops(world, { db: 40, proxy: 40 });
  await deploy(world, stack("2"));
  assertEquals(killed(), ["db 10", "proxy 10"]);
  await world.end();
  world.begin();
  delayStops(world, {});
  await world.clock.advanceUntil(restart(world, { container: "proxy" }), 60_000);
  assertEquals(killed(), ["db 10"]);
  world.clock.setNowMs(world.clock.nowMs() + 7 * 86_400_000);
  await world.until("the end of the report", () => killed() === undefined, 120_000);
}, stack("1"));

storyTest("a kill that Podman makes while no agent runs is logged and reported", async (world) => {
  delayStops(world, { api: Infinity });
  desire(world, stack("2"));
  await world.clock.advance(60_000);
  await world.end();
  await world.clock.advance(TIMEOUT_S * 1_000);
  world.engine.alter(idOf(world, "api"), { exitedAtS: Math.floor(world.clock.nowMs() / 1_000) - 65 });
  const lines: string[] = [];
  world.log = createLogger({ sink: (line) => lines.push(line), format: "json" });
  world.begin();
  await until(world, "ready");
  assertMatch(lines.join(), /did not stop in time","deployment":"web-1","container":"api","stopTimeoutSeconds":300/);
  assertEquals(view(world)?.killed?.map(({ container }) => container), ["api"]);
}, stack("1"));
