import { assertEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import {
  app,
  crash,
  desire,
  idOf,
  publish,
  reboot,
  runs,
  until,
  view,
  volume,
} from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { SITE, siteWith } from "../../../testing/samples/checkout_samples.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
import { engineError } from "../../podman/engine_error.ts";
import { keptWorkloads } from "../kept_workloads.ts";

const completed = (name: string) => ({ dependsOn: [{ name, condition: "completed" as const }] });

function job(name: string, tag: string, more: Partial<WorkloadContainer> = {}): WorkloadContainer {
  return app(name, tag, undefined, { restartPolicy: "no", sharedNetwork: true, ...volume(false), ...more });
}

/** The job writes the files that the server serves. */
function stack(tag: string, ofJob: Partial<WorkloadContainer> = {}): WorkloadContainer[] {
  return [
    job("build", tag, ofJob),
    app("web", tag, 80, { sharedNetwork: true, ...volume(true), ...completed("build") }),
  ];
}

async function assertRuns(world: WorkloadWorld, expected: string[], afterMs = 10_000): Promise<void> {
  await world.clock.advance(afterMs);
  assertEquals(runs(world), expected);
}

/** Waits until only a container of this name and tag runs, and lets it exit. */
async function finish(world: WorkloadWorld, run: string, exitCode = 0): Promise<void> {
  await world.until(run, () => runs(world).join() === run, 10_000);
  for (const { id, phase } of world.engine.all) if (phase === "running") world.engine.exit(id, exitCode);
}

/** Releases version 2, whose job succeeds and whose server fails. */
async function failRelease(world: WorkloadWorld, ...release: [WorkloadContainer[]?, { rollBack?: boolean }?]) {
  desire(world, release[0] ?? stack("2"), release[1]);
  await finish(world, "build 2");
  await finish(world, "web 2", 1);
}

function test(title: string, story: (world: WorkloadWorld) => Promise<void>, old = stack("1")): void {
  Deno.test(title, () =>
    WorkloadWorld.use(async (world) => {
      publish(world);
      world.begin();
      desire(world, old);
      for (const { name } of old.slice(0, -1)) await finish(world, `${name} 1`);
      await until(world, "ready");
      await story(world);
      assertEquals(keptWorkloads(world.kept, ""), world.kept);
    }));
}

const names = ({ engine }: WorkloadWorld) => engine.all.map(({ name }) => name).sort();

test("a rollback runs the old job once more, at its address, and then starts its dependant", async (world) => {
  const original = world.engine.named("web-1.build");
  await failRelease(world);
  await assertRuns(world, ["build 1"]);
  const addressOf = (name: string) => world.engine.specOf(idOf(world, name)).network?.address ?? name;
  assertEquals(addressOf("build_next"), addressOf("build"));
  await finish(world, "build 1");
  await assertRuns(world, ["web 1"], 6_000);
  await assertRuns(world, ["web 1"], 600_000);
  assertEquals([names(world), world.engine.named("web-1.build")], [["web-1.build", "web-1.web"], original]);
  assertEquals([view(world)?.serving, view(world)?.healthy, view(world)?.failedRerun], ["restored", true, undefined]);
  assertEquals(world.kept.deployments?.[0]?.reruns, undefined);
});

test("a new job that fails makes the old job run again too", async (world) => {
  desire(world, stack("2"));
  await finish(world, "build 2", 1);
  await finish(world, "build 1");
  await assertRuns(world, ["web 1"]);
});

test("an undo during the new job makes the old job run again", async (world) => {
  desire(world, stack("2"));
  await assertRuns(world, ["build 2"]);
  desire(world, stack("1"));
  await finish(world, "build 1");
  await until(world, "ready");
});

test("an undo of a failed job is ready only once the old job has run, and its dependant stays up", async (world) => {
  desire(world, [job("build", "2"), ...stack("1").slice(1)]);
  await assertRuns(world, ["build 2", "web 1"], 2_000);
  world.engine.exit(idOf(world, "build_next"), 1);
  await until(world, "failed");
  desire(world, stack("1"));
  await assertRuns(world, ["build 1", "web 1"], 30_000);
  assertEquals(view(world)?.phase, "progressing");
  world.engine.exit(idOf(world, "build_next"), 0);
  await until(world, "ready");
});

const WEB_ON_DISK = app("web", "1", 80, {
  sharedNetwork: true,
  volumes: [...volume(true).volumes ?? [], { type: "bind", source: "/mnt/media", target: "/media" }],
  ...completed("build"),
});

test("a disk that is mounted during a rerun restarts its server only afterwards", async (world) => {
  const wasStopped = () => world.changes().includes("stop web-1.web");
  desire(world, [job("build", "2"), WEB_ON_DISK]);
  await assertRuns(world, ["build 2", "web 1"], 2_000);
  world.engine.exit(idOf(world, "build_next"), 1);
  await assertRuns(world, ["build 1", "web 1"]);
  world.engine.mountDisk("/mnt/media");
  await assertRuns(world, ["build 1", "web 1"], 90_000);
  assertEquals(wasStopped(), false);
  world.engine.exit(idOf(world, "build_next"), 0);
  await world.until("the restart", wasStopped, 90_000);
}, [job("build", "1"), WEB_ON_DISK]);

test("a rerun that fails is a note, which blocks neither the dependant nor an undo", async (world) => {
  await failRelease(world);
  await finish(world, "build 1", 3);
  await assertRuns(world, ["web 1"]);
  const note = "build: the previous job failed to run again: it exited with code 3";
  assertStringIncludes(view(world)?.error ?? "", `right after starting; ${note}`);
  desire(world, stack("1"));
  await until(world, "ready");
  assertEquals([view(world)?.failedRerun, view(world)?.error], [note, undefined]);

  reboot(world);
  world.begin();
  await assertRuns(world, ["web 1"]);
  desire(world, stack("3"));
  await finish(world, "build 3");
  await until(world, "ready");
  assertEquals(view(world)?.failedRerun, undefined);
});

test("a rerun whose container cannot start does not keep the dependant down", async (world) => {
  await failRelease(world);
  world.engine.broken.set("web-1.build_next", "no such file");
  await assertRuns(world, ["web 1"]);
  assertStringIncludes(view(world)?.failedRerun ?? "", "no such file");
  assertEquals(names(world), ["web-1.build", "web-1.web"]);
});

for (const [tookS, limitS] of [[1, 120], [60, 120], [200, 400]] as const) {
  test(`the rerun of a job that took ${tookS} s is stopped after ${limitS} s`, async (world) => {
    const { exitedAtS = 0 } = world.engine.named("web-1.build") ?? {};
    world.engine.alter(idOf(world, "build"), { startedAtS: exitedAtS - tookS });
    await failRelease(world);
    await assertRuns(world, ["build 1"], limitS * 1_000);
    await assertRuns(world, ["web 1"]);
    assertStringIncludes(view(world)?.failedRerun ?? "", `it was stopped after ${limitS} s`);
  });
}

test("the agent stops without waiting for a rerun, and its successor keeps the rerun's limit", async (world) => {
  await failRelease(world);
  await assertRuns(world, ["build 1"], 70_000);
  const copy = idOf(world, "build_next");
  await world.end();
  world.begin();
  await assertRuns(world, ["build 1"], 50_000);
  assertEquals(idOf(world, "build_next"), copy);
  await assertRuns(world, ["web 1"], 20_000);
});

test("an agent that stops during a change starts the old server at once, and its successor reruns", async (world) => {
  desire(world, stack("2"), { rollBack: true });
  await assertRuns(world, ["build 2"]);
  await world.end();
  assertEquals(runs(world), ["web 1"]);
  desire(world, stack("1"));
  world.begin();
  await assertRuns(world, ["build 1", "web 1"]);
});

test("a change that is undone while the power is off makes the old job run again", async (world) => {
  desire(world, stack("2"));
  await assertRuns(world, ["build 2"]);
  world.engine.before = () => new Promise(() => {});
  await world.clock.advance(10_000);
  reboot(world);
  world.engine.before = () => {};
  desire(world, stack("1"));
  world.begin();
  await finish(world, "build 1");
  await until(world, "ready");
});

for (let calls = 0; calls < 12; calls++) {
  test(`a power cut after step ${calls + 1} of a rollback loses no rerun, even without NATS`, async (world) => {
    const { engine } = world;
    await failRelease(world);
    let made = 0;
    let hasRerun = false;
    const play = async () => {
      for (let second = 0; second < 30; second++) {
        await world.clock.advance(1_000);
        if (!runs(world).includes("build 1")) continue;
        assertEquals(runs(world), ["build 1"]);
        if (made > calls && world.bootId === "first-boot") continue;
        engine.exit(idOf(world, "build_next"), 0);
        hasRerun = true;
      }
    };
    engine.after = () => made++ < calls ? undefined : new Promise(() => {});
    await play();
    reboot(world);
    engine.after = () => {};
    world.begin();
    await play();
    assertEquals([hasRerun, runs(world), names(world)], [true, ["web 1"], ["web-1.build", "web-1.web"]]);
  });
}

const chain = (tag: string) => [job("migrate", tag), ...stack(tag, completed("migrate"))];

test("several old jobs run again in their start order", async (world) => {
  desire(world, chain("2"));
  for (const run of ["migrate 2", "build 2"]) await finish(world, run);
  await finish(world, "web 2", 1);
  await finish(world, "migrate 1", 1);
  await finish(world, "build 1");
  await assertRuns(world, ["web 1"]);
}, chain("1"));

test("an old job whose new version has not run does not run again", async (world) => {
  desire(world, chain("2"));
  await finish(world, "migrate 2", 1);
  await finish(world, "migrate 1");
  await assertRuns(world, ["web 1"]);
}, chain("1"));

test("the application counts as down while it waits for a rerun, and the error says why", async (world) => {
  await failRelease(world);
  await assertRuns(world, ["build 1"]);
  assertEquals(view(world)?.healthy, false);
  assertStringIncludes(view(world)?.error ?? "", "; running the previous build again");
});

test("a fix that replaces the job does not wait for its rerun", async (world) => {
  await failRelease(world);
  await assertRuns(world, ["build 1"]);
  desire(world, stack("3"));
  await finish(world, "build 3");
  await until(world, "ready");
  await assertRuns(world, ["web 3"], 60_000);
});

test("a rerun that a failed fix has interrupted begins again", async (world) => {
  await failRelease(world);
  await assertRuns(world, ["build 1"]);
  world.engine.broken.set("web-1.build_next", "no such file");
  desire(world, stack("3"));
  let starts = 0;
  world.engine.before = (_, what) => {
    if (what === "start web-1.build_next" && ++starts > 1) world.engine.broken.clear();
  };
  await until(world, "StartFailed");
  await finish(world, "build 1");
  await assertRuns(world, ["web 1"]);
});

const withDatabase = (db: string, tag: string, ofJob: Partial<WorkloadContainer> = {}) => [
  app("db", db, undefined, { healthCheck: { command: ["true"], startPeriodSeconds: 600 } }),
  ...stack(tag, { dependsOn: [{ name: "db", condition: "healthy" }], ...ofJob }),
];

const runningId = ({ engine }: WorkloadWorld, name: string) =>
  engine.all.find((one) => one.phase === "running" && one.name.startsWith(`web-1.${name}`))?.id ?? "";

/** Lets the database become healthy, and the job that then starts exit. */
async function runJob(world: WorkloadWorld, tag: string, exitCode = 0): Promise<void> {
  await world.until("the database", () => runningId(world, "db") !== "", 10_000);
  world.engine.check(runningId(world, "db"));
  await world.until(`build ${tag}`, () => runs(world).includes(`build ${tag}`), 10_000);
  world.engine.exit(runningId(world, "build"), exitCode);
}

/** Runs a story once a release of all containers has failed in its job, and the old database is starting again. */
function databaseTest(title: string, story: (world: WorkloadWorld) => Promise<void>, ofJob = {}): void {
  Deno.test(title, () =>
    WorkloadWorld.use(async (world) => {
      publish(world);
      world.begin();
      desire(world, withDatabase("1", "1", ofJob));
      await runJob(world, "1");
      await until(world, "ready");
      desire(world, withDatabase("2", "2"));
      await assertRuns(world, ["db 2"]);
      await runJob(world, "2", 1);
      await assertRuns(world, ["db 1"]);
      await story(world);
    }));
}

databaseTest("a rerun waits for a database for as long as that is starting", async (world) => {
  await assertRuns(world, ["db 1"], 500_000);
  await runJob(world, "1");
  await assertRuns(world, ["db 1", "web 1"]);
  assertEquals(view(world)?.failedRerun, undefined);
});

databaseTest("a rerun whose database stays unhealthy keeps the dependant down for only two minutes", async (world) => {
  world.engine.alter(runningId(world, "db"), { health: "unhealthy" });
  await assertRuns(world, ["db 1"], 100_000);
  await assertRuns(world, ["db 1", "web 1"], 20_000);
  assertStringIncludes(view(world)?.failedRerun ?? "", "it waited in vain for db");
});

databaseTest("a job with a restart policy is tried again only while its database is new", async (world) => {
  await runJob(world, "1", 1);
  await assertRuns(world, ["build 1", "db 1"]);
  await assertRuns(world, ["build 1", "db 1"], 60_000);
  await runJob(world, "1", 1);
  await assertRuns(world, ["db 1", "web 1"]);
}, { restartPolicy: "on-failure" });

databaseTest("a fix that keeps the old job waits for the job's files", async (world) => {
  desire(world, [...withDatabase("3", "1").slice(0, 2), ...stack("3").slice(1)]);
  await assertRuns(world, ["db 1"]);
  await runJob(world, "1");
  await assertRuns(world, ["db 3", "web 3"]);
});

databaseTest("a manifest that says rollBack: false cancels a rerun that is due", async (world) => {
  desire(world, withDatabase("3", "3"), { rollBack: false });
  await assertRuns(world, ["db 3"]);
  await runJob(world, "3", 1);
  await assertRuns(world, ["db 1", "web 1"]);
  world.engine.check(runningId(world, "db"));
  await assertRuns(world, ["db 1", "web 1"]);
});

test("a failed job that Podman cannot remove keeps the dependant down for only two minutes", async (world) => {
  desire(world, stack("2"));
  await assertRuns(world, ["build 2"]);
  world.engine.before = (_, what) => {
    if (what === "remove web-1.build_next") throw engineError("E_ENGINE_REFUSED", "Cannot remove it: device is busy");
  };
  await finish(world, "build 2", 1);
  await assertRuns(world, ["web 1"], 140_000);
});

test("no job runs again if the manifest says rollBack: false", async (world) => {
  await failRelease(world, stack("2"), { rollBack: false });
  await assertRuns(world, ["web 1"]);
});

test("a job without a writable mount does not run again", async (world) => {
  await failRelease(world, stack("2", volume(true)));
  await assertRuns(world, ["web 1"]);
}, stack("1", volume(true)));

const DUMPS = { type: "named", source: "dumps", target: "/dumps" } as const;
const BACKUP = { volumes: [...volume(true).volumes, DUMPS] };
const TO_HOST = { volumes: [DUMPS, { type: "bind", source: "/srv/www", target: "/www" } as const] };

test("a job that writes only to a volume of its own does not run again", async (world) => {
  await failRelease(world, stack("2", BACKUP));
  await assertRuns(world, ["web 1"]);
}, stack("1", BACKUP));

const withScript = (tag: string) => stack(tag, { volumes: [siteWith({ script: tag })] });

test("a job that a rollback has skipped gets its own files and edits back before its next run", async (world) => {
  const site = world.engine.volumeFiles.volume(SITE);
  site.write({ script: "edit" });
  await failRelease(world, withScript("2"));
  await assertRuns(world, ["web 1"]);
  desire(world, stack("1", { volumes: [siteWith({ script: "1" })], env: { RUN: "again" } }));
  await world.until("the job", () => runs(world).includes("build 1"));
  assertEquals(site.read(), { script: "edit" });
  world.engine.exit(idOf(world, "build_next"), 0);
  await until(world, "ready");
}, withScript("1"));

test(
  "an undo of a release that was ready runs the old job, even if it writes only to its own volume",
  async (world) => {
    desire(world, stack("2", BACKUP));
    await finish(world, "build 2");
    await until(world, "ready");
    desire(world, stack("1", BACKUP));
    await assertRuns(world, ["build 1"]);
  },
  stack("1", BACKUP),
);

/** Releases version 2, whose server passes its startup check and then keeps crashing. */
async function crashRelease(world: WorkloadWorld, release: WorkloadContainer[], more: { rollBack?: boolean } = {}) {
  desire(world, release, more);
  await finish(world, "build 2");
  await until(world, "ready");
  await crash(world, "2");
}

test("crashes roll no release with a backup job back by default", async (world) => {
  await crashRelease(world, stack("2", BACKUP));
  assertEquals([runs(world), view(world)?.reason], [["web 2"], "ContainerRestarts"]);
}, stack("1", BACKUP));

test(
  "a rollback after crashes skips a backup job, also after a reboot and once its version is desired",
  async (world) => {
    await crashRelease(world, stack("2", BACKUP), { rollBack: true });
    await assertRuns(world, ["web 1"]);
    assertEquals([view(world)?.reason, view(world)?.healthy], ["RolledBack", true]);
    reboot(world);
    world.begin();
    await assertRuns(world, ["web 1"], 60_000);
    desire(world, stack("1", BACKUP));
    await until(world, "ready");
    assertEquals([runs(world), names(world)], [["web 1"], ["web-1.web"]]);
  },
  stack("1", BACKUP),
);

test("a rollback after crashes still skips a backup job if a power cut interrupts it", async (world) => {
  desire(world, stack("2", BACKUP), { rollBack: true });
  await finish(world, "build 2");
  await until(world, "ready");
  await crash(world, "2", 2);
  world.engine.restart(idOf(world, "web"));
  await world.until(
    "the old server's startup check",
    () => runs(world).includes("web 1") && idOf(world, "web_next") !== "",
  );
  // The agent dies in its next call.
  world.engine.before = () => new Promise(() => {});
  await world.clock.advance(10_000);
  world.engine.before = () => {};
  reboot(world);
  world.begin();
  await assertRuns(world, ["web 1"], 60_000);
  assertEquals(names(world), ["web-1.web"]);
}, stack("1", BACKUP));

test("the next release runs a job that was skipped after crashes, and its rollback does not", async (world) => {
  await crashRelease(world, stack("2", BACKUP), { rollBack: true });
  desire(world, stack("3").with(0, job("build", "1", BACKUP)));
  await finish(world, "build 1");
  await finish(world, "web 3", 1);
  await assertRuns(world, ["web 1"]);
  assertEquals(names(world), ["web-1.web"]);
}, stack("1", BACKUP));

test("a rollback after crashes keeps a backup job that the release has not changed", async (world) => {
  const original = world.engine.named("web-1.build");
  desire(world, stack("2").with(0, job("build", "1", BACKUP)), { rollBack: true });
  await until(world, "ready");
  await crash(world, "2");
  await assertRuns(world, ["web 1"]);
  assertEquals(world.engine.named("web-1.build"), original);
}, stack("1", BACKUP));

for (const [kind, mounts] of [["whose volume is shared", volume(false)], ["that only reads", volume(true)]] as const) {
  test(`a rollback after crashes runs an old job ${kind}`, async (world) => {
    await crashRelease(world, stack("2", mounts), { rollBack: true });
    await finish(world, "build 1");
    await assertRuns(world, ["web 1"]);
  }, stack("1", mounts));
}

test("a job that also writes to a folder of the host runs again", async (world) => {
  await failRelease(world, stack("2", TO_HOST));
  await assertRuns(world, ["build 1"]);
}, stack("1", TO_HOST));

test("a job whose volume only another deployment mounts runs again", async (world) => {
  const reader = entryOf(2, [app("reader", "1", undefined, { volumes: [{ ...DUMPS, readOnly: true }] })]);
  world.desire([entryOf(1, stack("1", BACKUP)), reader]);
  await assertRuns(world, ["reader 1", "web 1"]);
  world.desire([entryOf(1, stack("2", BACKUP), 2), reader]);
  await assertRuns(world, ["build 2", "reader 1"]);
  world.engine.exit(idOf(world, "build_next"), 1);
  await assertRuns(world, ["build 1", "reader 1"]);
}, stack("1", BACKUP));

test("removing the deployment removes a rerun too", async (world) => {
  await failRelease(world);
  await assertRuns(world, ["build 1"]);
  world.desire([]);
  await world.clock.advance(10_000);
  assertEquals(names(world), []);
});
