import { assert, assertEquals, assertLess, assertMatch, assertNotEquals } from "@std/assert";
import { gzipSync } from "node:zlib";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { type VolumeReport, volumeReport, type VolumeRequest } from "../../../contracts/support/volume_transfers.ts";
import {
  app,
  deploy,
  desire,
  idOf,
  publish,
  reboot,
  runs,
  until,
  view,
} from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { type Files, siteWith } from "../../../testing/samples/checkout_samples.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
import { engineError } from "../../podman/engine_error.ts";
import { WATCH_MS } from "../plan/deployment_record.ts";
import { COPY_MAX_MS, READY_WAIT_MS } from "./transfer_steps.ts";

const named = (source: string) => ({ type: "named" as const, source, target: `/${source}` });
const after = (name: string, condition: "started" | "completed") => ({ name, condition });
const JOB = { restartPolicy: "no" as const, dependsOn: [after("db", "started")] };

/** A database, a job that dumps it, a job that migrates it, and an application with a checkout. */
function shop(files: Files = { code: "1", conf: "1" }): WorkloadContainer[] {
  return [
    app("db", "1", undefined, { volumes: [named("rows")] }),
    app("dump", "2", undefined, { ...JOB, volumes: [named("dumps")] }),
    app("migrate", "3", undefined, JOB),
    app("api", "4", undefined, {
      dependsOn: [after("dump", "completed"), after("migrate", "completed")],
      volumes: [siteWith(files), { type: "bind", source: "/srv/photos", target: "/photos" }],
    }),
  ];
}

const RUNNING = ["api 4", "db 1"];
const EXPORT = { export: { deployment: "web-1", declared: [] } };
const DAY_MS = 86_400_000;

/** A device with the shop, and the client's end of its transfers. */
class Shop {
  /** The exit code of each job that starts. Undefined lets it run on. */
  jobExit: number | undefined = 0;
  reports: VolumeReport[] = [];
  archive: Uint8Array = new Uint8Array();
  leaving = new AbortController();
  /** Called while the archive is on its way. */
  onLink: () => unknown = () => {};

  constructor(readonly world: WorkloadWorld) {
    const { engine } = world;
    engine.after = (_, what) => {
      const job = /^start (web-1\.(?:dump|migrate).*)/.exec(what)?.[1];
      if (job !== undefined && this.jobExit !== undefined) engine.exit(engine.named(job)?.id ?? "", this.jobExit);
    };
  }

  files(volume: string): Files {
    return this.world.engine.volumeFiles.volume(volume).read();
  }

  write(volume: string, files: Files): void {
    this.world.engine.volumeFiles.volume(volume).write(files);
  }

  /** Starts a transfer. Resolves with its error, or with the problem of its last report. */
  begin(request: VolumeRequest, isDryRun = false): Promise<string | undefined> {
    const reports: VolumeReport[] = this.reports = [];
    const { archive, onLink } = this;
    this.leaving = new AbortController();
    return this.world.life.loop.transfers.run(request, {
      isDryRun,
      signal: this.leaving.signal,
      report: (report) => void reports.push(volumeReport(report, "")),
      send: async (content) => {
        await onLink();
        this.archive = gzipSync(await new Response(content).bytes());
      },
      receive: async function* () {
        await onLink();
        yield archive;
      },
    }).then(() => reports.at(-1)?.problem, errorText);
  }

  async run(request: VolumeRequest, isDryRun = false): Promise<string | undefined> {
    let hasEnded = false;
    const result = this.begin(request, isDryRun).finally(() => hasEnded = true);
    await this.world.until("the transfer ends", () => hasEnded, 2 * 3_600_000);
    return result;
  }

  importRequest(volumes = ["rows", "dumps", "site"]): VolumeRequest {
    const { archive } = this;
    const sizes = { dataBytes: 0, files: 0, sizeBytes: archive.length };
    return this.#confirmed({ import: { deployment: "web-1", volumes, ...sizes, sha256: sha256Hex(archive) } });
  }

  undo(): Promise<string | undefined> {
    return this.run(this.#confirmed({ undo: true }));
  }

  #confirmed(request: VolumeRequest): VolumeRequest {
    return defined({ ...request, previousAt: this.world.engine.transfers.previous?.displacedAt });
  }

  /** Calls `action` in place of the engine's next call that begins with these words. */
  at(words: string, action: () => void | Promise<void>): void {
    const { engine } = this.world;
    engine.before = (_, what) => {
      if (!`${what} `.startsWith(`${words} `)) return;
      engine.before = () => {};
      return action();
    };
  }

  async isBack(): Promise<void> {
    await this.world.until("the shop runs", () => runs(this.world).join() === RUNNING.join(), 60_000);
  }
}

/** Runs a story on a device whose shop has run for ten minutes, and has been exported with the row `exported`. */
function test(name: string, story: (shop: Shop, world: WorkloadWorld) => Promise<void>): void {
  Deno.test(name, () =>
    WorkloadWorld.use(async (world) => {
      const device = new Shop(world);
      publish(world);
      world.begin();
      await deploy(world, shop());
      device.write("rows", { row: "exported" });
      await world.clock.advance(WATCH_MS + 60_000);
      assertEquals(await device.run(EXPORT), undefined);
      await device.isBack();
      await world.clock.advance(60_000);
      device.write("rows", { row: "current" });
      world.engine.calls.length = 0;
      await story(device, world);
    }));
}

const hang = () => new Promise<void>(() => {});
const refuse = () => Promise.reject(engineError("E_ENGINE_REFUSED", "Podman refuses"));
const startsOf = (world: WorkloadWorld) => world.changes().filter((call) => call.startsWith("start "));

test("an export copies while the containers stand, sends while they run, and is no crash", async (device, world) => {
  const shownBefore = [...world.life.shown];
  device.at("copy", () => assertEquals(runs(world), []));
  const link = Promise.withResolvers<void>();
  device.onLink = () => link.promise;
  const exporting = device.begin(EXPORT);
  await world.until("the export sends", () => device.reports.length === 3);
  await device.isBack();
  link.resolve();
  assertEquals(await exporting, undefined);
  await world.clock.advance(60_000);
  assertEquals(device.reports.map(({ step }) => step), ["planned", "copying", "sending", "ended"]);
  assertEquals(device.reports[0]?.plan?.volumes, ["rows", "dumps", "site"]);
  assertEquals(device.reports[0]?.plan?.leftOut.at(-1), "the bind mount /srv/photos of api");
  assertEquals(startsOf(world), ["start web-1.db", "start web-1.api"]);
  assertEquals([world.life.shown, view(world)?.excusedExitAt], [shownBefore, undefined]);
  assert(view(world)?.containers.every(({ restarts }) => restarts === undefined));
  assertEquals(world.engine.transfers.hasLeftovers, false);
});

test("an export starts an application again although a job that it awaits has failed", async (device, world) => {
  world.engine.exit(idOf(world, "migrate"), 3);
  assertEquals(await device.run(EXPORT), "migrate: exited with code 3 and will not be restarted");
  await device.isBack();
  assertEquals(startsOf(world), ["start web-1.db", "start web-1.api"]);
});

test("a dry run stops nothing, and an export names only volumes of the workload", async (device, world) => {
  assertEquals(await device.run(EXPORT, true), undefined);
  assertEquals(await device.run(device.importRequest(), true), undefined);
  assertEquals(device.reports[0]?.plan?.jobs, ["migrate"]);
  const unknown = { export: { deployment: "web-1", declared: ["next"], only: ["next"] } };
  assertEquals(await device.run(unknown), "web-1 has no volume next there, only rows, dumps, site");
  assertEquals(world.changes(), []);
});

test(
  "a copy ends after five minutes, with the watchdog informed and the application started",
  async (device, world) => {
    device.at("copy", hang);
    const { progressReports } = world.life;
    const startedMs = world.clock.monotonicMs();
    assertMatch(await device.run(EXPORT) ?? "", /^the copy took over 5 minutes.*--volume/);
    assertEquals(Math.floor((world.clock.monotonicMs() - startedMs) / 10_000), COPY_MAX_MS / 10_000);
    assert(world.life.progressReports - progressReports >= COPY_MAX_MS / 10_000);
    await device.isBack();
  },
);

test("an export names the killed containers that write to its volumes, and no others", async (device, world) => {
  world.engine.stopMsOf = () => Infinity;
  for (
    const [only, killed] of [[["rows", "site"], ["api", "db"]], [["rows"], ["db"]], [["dumps"], undefined]] as const
  ) {
    assertEquals(await device.run({ export: { ...EXPORT.export, only: [...only] } }), undefined);
    assertEquals(device.reports.find(({ step }) => step === "sending")?.killed, killed && [...killed]);
  }
});

test(
  "an export names the containers that were killed when their deployment left, also after a reboot",
  async (device, world) => {
    world.engine.stopMsOf = ({ name }) => name === "web-1.db" ? Infinity : 0;
    world.desire([]);
    await world.until("the shop has left", () => world.engine.all.length === 0);
    await world.clock.advance(60_000);
    reboot(world);
    world.begin();
    for (const [deployment, killed] of [["web-1", ["db"]], ["web-2", undefined]] as const) {
      assertEquals(await device.run({ export: { deployment, declared: ["rows"] } }), undefined);
      assertEquals(device.reports.find(({ step }) => step === "sending")?.killed, killed && [...killed]);
    }
  },
);

test("a transfer's downtime lasts until the last container is up again", async (device, world) => {
  for (const request of [device.importRequest(), EXPORT]) {
    world.engine.stopMsOf = () => 4_000;
    device.at("start web-1.api", () => world.clock.sleep(20_000));
    assertEquals(await device.run(request), undefined);
    assertEquals(device.reports.find(({ stoppedMs }) => stoppedMs)?.stoppedMs, 8_000);
    const downMs = device.reports.at(-1)?.downMs ?? 0;
    assert(downMs >= 28_000 && downMs < 32_000, `${downMs} ms`);
  }
});

test("an export ends although the deployment does not come up again", async (device, world) => {
  device.at("start web-1.api", () => world.clock.sleep(2 * READY_WAIT_MS));
  assertEquals(await device.run(EXPORT), "it is still starting");
  await world.clock.advance(READY_WAIT_MS);
});

test("an export and an import wait out a stop of ten minutes", async (device, world) => {
  const [db, ...others] = shop() as [WorkloadContainer];
  await deploy(world, [{ ...db, stopTimeoutSeconds: 600 }, ...others]);
  await world.clock.advance(WATCH_MS + 60_000);
  world.engine.stopMsOf = ({ name }) => name === "web-1.db" ? 599_000 : 0;
  for (const request of [device.importRequest(), EXPORT]) {
    assertEquals(await device.run(request), undefined);
    assert((device.reports.at(-1)?.downMs ?? 0) >= 599_000);
    assertEquals(device.reports.filter(({ killed }) => killed), []);
  }
});

test("a client that leaves during the copy ends it at once", async (device) => {
  device.at("copy", () => {
    device.leaving.abort(new Error("gone"));
    return hang();
  });
  assertEquals(await device.run(EXPORT), "gone");
  await device.isBack();
});

test("a client that leaves before the swap changes nothing", async (device, world) => {
  device.onLink = () => device.leaving.abort(new Error("gone"));
  assertEquals(await device.run(device.importRequest()), "gone");
  assertEquals([device.files("rows"), world.changes()], [{ row: "current" }, []]);
});

test("a failed stop copies and swaps nothing, and everything starts again", async (device, world) => {
  for (const request of [EXPORT, device.importRequest()]) {
    device.at("stop web-1.api", refuse);
    assertEquals(await device.run(request), "api cannot be stopped, so no volume was touched: Podman refuses");
    await device.isBack();
    await world.clock.advance(60_000);
  }
  assertEquals(world.engine.calls.filter((call) => call.endsWith(" volumes")), []);
});

test("an import stops a server that has exited with 0, because Podman would restart it", async (device, world) => {
  device.onLink = () => world.engine.exit(idOf(world, "db"), 0);
  assertEquals(await device.run(device.importRequest()), undefined);
  assert(world.changes().includes("stop web-1.db"));
});

test("a transfer that does not fit is refused before any stop", async (device, world) => {
  world.engine.free = 60 * 2 ** 20;
  for (const request of [EXPORT, device.importRequest()]) {
    assertEquals(await device.run(request), "the device needs 65 MiB of free space, and has 60");
  }
  assertEquals(world.changes(), []);
});

test("a transfer is refused while another deployment runs with one of the volumes", async (device, world) => {
  const reader = entryOf(2, [app("report", "5", undefined, { volumes: [{ ...named("rows"), readOnly: true }] })]);
  world.desire([...world.desiredState.entries.values(), reader]);
  await world.until("the reader runs", () => runs(world).includes("report 5"));
  for (const request of [EXPORT, device.importRequest()]) {
    assertEquals(await device.run(request), "the container web-2.report is running with one of the volumes");
  }
  assertEquals(await device.run({ export: { ...EXPORT.export, only: ["site"] } }), undefined);
});

test("a change refuses both transfers, and then exports for ten minutes", async (device, world) => {
  const request = device.importRequest();
  desire(world, shop({ code: "2" }));
  await world.until("the switch begins", () => world.engine.named("web-1.api_next") !== undefined);
  for (const one of [EXPORT, request]) assertMatch(await device.run(one) ?? "", /^web-1 is switching/);
  await until(world, "ready");
  assertMatch(await device.run(EXPORT) ?? "", /^web-1 has just changed.* in 10 min$/);
  assertEquals(await device.run(request, true), undefined);
  await world.clock.advance(WATCH_MS + 60_000);
  assertEquals(await device.run(EXPORT), undefined);
});

test("a second transfer is refused while the first is on its way", async (device, world) => {
  const link = Promise.withResolvers<void>();
  device.onLink = () => link.promise;
  const first = device.begin(EXPORT);
  await world.until("the export sends", () => device.reports.length === 3);
  assertEquals(await device.run(EXPORT), "another export or import is under way");
  link.resolve();
  assertEquals(await first, undefined);
});

test(
  "an import meets the running release, reruns the migration but not the dump, and restarts the soak",
  async (device, world) => {
    device.write("site", { conf: "edit" });
    assertEquals(await device.run(EXPORT), undefined);
    await device.isBack();
    await deploy(world, shop({ code: "2", conf: "1", added: "2" }));
    device.write("rows", { row: "later" });
    device.write("site", { conf: "later" });
    const shownBefore = [...world.life.shown];
    world.engine.calls.length = 0;
    assertEquals(await device.run(device.importRequest()), undefined);
    assertEquals(device.reports.map(({ step }) => step), ["planned", "unpacking", "swapping", "starting", "ended"]);
    assertEquals([device.files("rows"), device.files("site")], [{ row: "current" }, {
      code: "2",
      conf: "edit",
      added: "2",
    }]);
    assertEquals(startsOf(world), ["start web-1.db", "start web-1.migrate", "start web-1.api"]);
    assertEquals([runs(world), world.life.shown], [RUNNING, shownBefore]);
    assertNotEquals(view(world)?.excusedExitAt, undefined);
  },
);

test(
  "a job that fails on imported data fails the import, and an undo brings the application back",
  async (device, world) => {
    device.jobExit = 3;
    assertMatch(await device.run(device.importRequest()) ?? "", /^migrate: exited with code 3/);
    await until(world, "failed");
    device.jobExit = 0;
    assertEquals(await device.undo(), undefined);
    assertEquals([device.files("rows"), runs(world)], [{ row: "current" }, RUNNING]);
  },
);

test("a running job refuses both transfers, until it has hung for an hour", async (device, world) => {
  device.jobExit = undefined;
  const engineNowS = Math.max(...world.engine.all.map(({ startedAtS }) => startedAtS));
  world.engine.passTime(Math.floor(world.clock.nowMs() / 1_000) - engineNowS);
  const importing = device.begin(device.importRequest());
  await world.until("the job runs", () => runs(world).includes("migrate 3"));
  for (const request of [EXPORT, { undo: true }]) {
    assertEquals(await device.run(request, true), "the job migrate is running; try again when it has ended");
  }
  await world.clock.advance(3_700_000);
  assertEquals(await importing, "it is still starting after 60 minutes");
  device.jobExit = 0;
  assertEquals([await device.undo(), device.files("rows")], [undefined, { row: "current" }]);
});

test("transfers in quick succession do not delay the next start", async (device, world) => {
  for (let round = 0; round < 6; round++) {
    const startMs = world.clock.monotonicMs();
    assertEquals(await device.run(EXPORT), undefined);
    await device.isBack();
    assertEquals(await device.run(device.importRequest()), undefined);
    assertLess(world.clock.monotonicMs() - startMs, 30_000);
  }
});

test("an import cures a crashing application, whose earlier crashes do not fail it", async (device, world) => {
  world.engine.restart(idOf(world, "db"));
  await until(world, "ContainerRestarts", 120_000);
  assertEquals(await device.run(device.importRequest()), undefined);
  assertEquals(view(world)?.phase, "ready");
});

test("an import ends the pause of a container in a crash loop", async (device, world) => {
  // Without its checkout in the archive, the container is not created anew.
  assertEquals(await device.run({ export: { ...EXPORT.export, only: ["rows"] } }), undefined);
  await world.clock.advance(WATCH_MS);
  // The fourth pause lasts a minute.
  for (let pauses = 0; pauses < 4; pauses++) {
    await device.isBack();
    while (runs(world).includes("api 4")) {
      world.engine.restart(idOf(world, "api"));
      await world.clock.advance(2_000);
    }
  }
  const startMs = world.clock.monotonicMs();
  assertEquals(await device.run(device.importRequest(["rows"])), undefined);
  assertLess(world.clock.monotonicMs() - startMs, 30_000);
});

test("an export of a mistyped deployment names those that the device runs", async (device) => {
  const request = { export: { deployment: "wbe-1", declared: [] } };
  assertEquals(await device.run(request), "it runs no deployment wbe-1, only web-1");
});

test("the same archive keeps the first previous content, which expires after a week", async (device, world) => {
  const stale = device.importRequest();
  assertEquals(await device.run(stale), undefined);
  assertMatch(await device.run(stale) ?? "", /^its previous content has changed/);
  device.write("rows", { row: "between" });
  assertEquals(await device.run(device.importRequest()), undefined);
  assertEquals([await device.undo(), device.files("rows")], [undefined, { row: "current" }]);
  const { previous } = world.engine.transfers;
  for (const [ageMs, isKept] of [[7 * DAY_MS - 600_000, true], [7 * DAY_MS, false]] as const) {
    world.engine.transfers.previous = previous &&
      { ...previous, displacedAt: new Date(world.clock.nowMs() - ageMs).toISOString() };
    await world.clock.advance(120_000);
    assertEquals(world.engine.transfers.previous !== undefined, isKept);
  }
  assertMatch(await device.undo() ?? "", /^it keeps no previous content/);
});

test(
  "a device without the deployment exports the manifest's volumes, and imports before it arrives",
  async (device, world) => {
    world.desire([]);
    await world.until("the shop has left", () => world.engine.all.length === 0);
    assertEquals(await device.run(EXPORT), "it runs no deployment web-1");
    assertEquals(await device.run({ export: { deployment: "web-1", declared: ["new"] } }), "it has no volume new");
    assertEquals(await device.run({ export: { deployment: "web-1", declared: ["rows", "site", "new"] } }), undefined);
    assertEquals(device.reports[0]?.plan?.leftOut, ["the volume new, which the device does not have"]);
    world.engine.volumeFiles.volumes.clear();
    assertEquals(await device.run(device.importRequest(["rows", "site"])), undefined);
    await deploy(world, shop({ code: "2", conf: "1" }));
    assertEquals([device.files("rows"), device.files("site")], [{ row: "current" }, { code: "2", conf: "1" }]);
  },
);

for (const call of ["copy", "stop web-1.db", "remove web-1.api", "swap", "start web-1.db", "start web-1.migrate"]) {
  test(
    `after a power cut at "${call}", the application returns without NATS, on migrated data`,
    async (device, world) => {
      let hasHung = false;
      device.at(call, () => {
        hasHung = true;
        return hang();
      });
      void device.begin(call === "copy" ? EXPORT : device.importRequest());
      await world.until(call, () => hasHung);
      reboot(world);
      world.engine.calls.length = 0;
      world.begin();
      await device.isBack();
      assertEquals(device.files("rows"), { row: call.startsWith("start") ? "exported" : "current" });
      assertEquals(startsOf(world).includes("start web-1.migrate"), call !== "copy");
    },
  );
}
