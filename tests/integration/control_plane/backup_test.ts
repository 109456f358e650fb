import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { BUILD_VERSION } from "../../../contracts/core/build_info.ts";
import { OPERATOR_INFO_KEY } from "../../../contracts/resources/operator_info.ts";
import { REVOCATIONS } from "../../../fleet/logins/records.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { restore } from "../../../fleetctl/nats/backup/backup.ts";
import { Folder } from "../../../fleetctl/nats/folder/folder.ts";
import { setRestoreHold } from "../../../lib/bus/admin/restore_hold.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { loadConfig } from "../../../operator/config.ts";
import { backupCheck } from "../../../operator/control_plane/checks.ts";
import { loadDashboardConfig } from "../../../operator/dashboard.ts";
import { bytes, bytesOf } from "../../../testing/bytes.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { teamPage } from "../../../testing/fleetctl/team_page.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { startGeneratedCluster } from "../../../testing/fleetctl/generated_cluster.ts";
import {
  eventually,
  eventuallyByCommand,
  startClusterServer,
  testWithCluster,
} from "../../../testing/servers/nats/nats_cluster.ts";
import { STEADY_WATCH, type TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const ON_DISK = BUCKET_SPECS.filter(({ storage }) => storage === "file").map(({ name }) => name);

/** Fills every bucket with a value and a delete marker. */
async function fill(plane: ControlPlane): Promise<TestBus> {
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  for (const { name } of BUCKET_SPECS) {
    const bucket = await bus.bucket(name);
    for (const key of ["a", "a", "gone"]) await bucket.put(key, bytes(name));
    await bucket.delete("gone");
  }
  return bus;
}

async function contents(bus: TestBus): Promise<string[]> {
  const lines: string[] = [];
  for (const name of ON_DISK) {
    await (await bus.bucket(name)).snapshot(
      ">",
      (entry) => lines.push(`${name} ${JSON.stringify({ ...entry, value: entry.value.length })}`),
      1,
    );
  }
  return lines;
}

Deno.test("a restore keeps revisions, times and delete markers, and leaves out intents unless asked", async () => {
  await using old = await startControlPlane();
  await using fresh = await startControlPlane();
  const source = await fill(old);
  // More than the server sends without an acknowledgement.
  const large = await source.bucket(BUCKETS.desiredState);
  await Promise.all(Array.from({ length: 160 }, (_, index) => large.put(`a.${index}`, randomBytes(65_536))));
  const before = await contents(source);
  await succeeds(`${asAdmin(old)} nats backup ${old.dir}/backup`);
  const restore = `${asAdmin(fresh)} nats restore ${old.dir}/backup --force`;
  const target = await fresh.connect("admin");
  // All that an operator, a callout and the installer leave on a new server.
  const operator = await fresh.connect("operator");
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  await (await operator.bucket(BUCKETS.resources)).put("operator.info", new TextEncoder().encode("{}"));
  await (await target.bucket(BUCKETS.logins)).put("callout.heartbeat", new TextEncoder().encode("{}"));
  await succeeds(`${asAdmin(fresh)} nats __record-backup ${fresh.dir}/plan.json`);
  await succeeds(`${restore} --with-intents`);
  assertEquals(await contents(target), before);
  await fails(restore, 4, "--replace");
  assertStringIncludes(await succeeds(`${restore} --replace`), "Not in the backup: the agent releases");
  for (const name of ON_DISK) {
    const isIntent = /^desired-state$|-intent$/.test(name);
    assertEquals((await snapshotMap(await target.bucket(name), ">")).size, isIntent ? 0 : 1, name);
  }
  await target.bucket(BUCKETS.deviceHeartbeat);
});

Deno.test("a damaged backup changes nothing, and an unfinished restore cannot be resumed", async () => {
  await using plane = await startControlPlane();
  const [nats, folder] = [`${asAdmin(plane)} nats`, `${plane.dir}/backup`];
  await fails(`${nats} backup ${folder}`, 5, "no buckets");
  await fails(`${nats} restore ${folder}`, 2, "not a complete backup");
  const bus = await fill(plane);
  const before = await contents(bus);
  await succeeds(`${nats} backup ${folder}`);
  await fails(`${nats} backup ${folder}`, 2, "not empty");
  const warnings = async () => (await fleetctl(`${nats} restore ${folder} --replace --dry-run`)).err;
  assertEquals((await warnings()).match(/.*damaged.*/), null);
  for (const file of ["keys/ca/key.pem", "keys.sha256"]) {
    for (const damage of [Deno.truncate, Deno.remove]) {
      await damage(`${folder}/${file}`);
      assertStringIncludes(await warnings(), `${file} is missing or damaged`);
    }
  }
  await Deno.truncate(`${folder}/task-plan.tar.s2`, 100);
  await fails(`${nats} restore ${folder} --replace`, 2, "task-plan.tar.s2: it does not match its checksum");
  await Deno.remove(`${folder}/task-plan.tar.s2`);
  await fails(`${nats} restore ${folder} --replace`, 2, "task-plan.tar.s2");
  assertEquals(await contents(bus), before);
  assertEquals(await bus.restoreHold(), "none");
  await setRestoreHold(bus.core, "restoring", 1);
  await fails(`${nats} resume`, 4, "has not finished");
  await fails(`${nats} backup ${folder}2`, 4, "has not finished");
});

Deno.test("an interrupted restore keeps later revocations, and commands name it as the cause of missing buckets", async () => {
  await using plane = await startControlPlane();
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const folder = `${plane.dir}/backup`;
  await succeeds(`${asAdmin(plane)} nats backup ${folder}`);
  await REVOCATIONS.write(await bus.bucket(BUCKETS.logins), "stolen", { revokedAt: new Date().toISOString() });
  const reports = {
    onBucket: () => Promise.reject(new Error("interrupted")),
    onProgress() {},
    warn: () => Promise.resolve(),
  };
  await assertRejects(() => restore(bus.core, new Folder(folder), { replace: true }, reports), Error, "interrupted");
  await fails(`${asAdmin(plane)} status`, 5, "a restore has not finished");
  await fails(
    `${asAdmin(plane)} nats restore ${folder} --replace`,
    0,
    "stay revoked",
    "retire them: stolen",
  );
  assertStringIncludes(await succeeds(`${asAdmin(plane)} device revoke`), "stolen");
});

Deno.test("a backup into a link whose target is missing names both", async () => {
  await using plane = await startControlPlane();
  const [link, target] = [`${plane.dir}/link`, `${plane.dir}/unmounted`];
  await Deno.symlink(target, link);
  for (const words of [link, `${link}/below`, `${link} --keep 1`]) {
    await fails(`${asAdmin(plane)} nats backup ${words}`, 2, `${link} is a link to ${target}, which does not exist`);
  }
  await Deno.mkdir(target);
  await fill(plane);
  await succeeds(`${asAdmin(plane)} nats backup ${link}/below`);
});

const namesIn = (path: string) => Array.from(Deno.readDirSync(path), ({ name }) => name).sort();

Deno.test("a backup has the keys for its owner alone, or says that they are missing", async () => {
  await using plane = await startControlPlane();
  await using elsewhere = await tempFolder();
  await fill(plane);
  await succeeds(`${asAdmin(plane)} nats backup ${plane.dir}/earlier`);
  const backup = `${elsewhere.dir}/whole`;
  assertStringIncludes(
    await succeeds(`${asAdmin(plane)} nats backup ${backup}`),
    "Not in the backup: the agent releases",
  );
  const [original, copy] = [`${plane.dir}/ca/key.pem`, `${backup}/keys/ca/key.pem`];
  assertEquals(await Deno.readTextFile(copy), await Deno.readTextFile(original));
  assertEquals([backup, copy].map((path) => Number(Deno.statSync(path).mode) & 0o777), [0o700, 0o600]);
  assertEquals(namesIn(plane.dir).filter((name) => !existsSync(`${backup}/keys/${name}`)), [
    ".lock",
    "data",
    "earlier",
  ]);

  await Deno.rename(`${backup}/keys/admins/admin`, `${elsewhere.dir}/login`);
  const remote = `--config ${elsewhere.dir}/login/fleetctl.json nats backup`;
  const { code, err, out } = await fleetctl(`${remote} ${elsewhere.dir}/partial`);
  assertEquals([code, out.includes("including the keys")], [0, false]);
  assertStringIncludes(err, "the keys are missing");
  await fails(`${remote} ${elsewhere.dir}/named --dir ${elsewhere.dir}`, 2, "no plan.json");
  assertStringIncludes(await succeeds(`${remote} ${elsewhere.dir}/named --dir ${plane.dir}`), "including the keys");
});

Deno.test("--keep deletes only its own oldest and unfinished backups, and none when the new backup fails", async () => {
  await using plane = await startControlPlane();
  await using parent = await tempFolder();
  const command = `${asAdmin(plane)} nats backup ${parent.dir} --keep`;
  // They are from the future, as after the clock was set back.
  const [older, newer, unfinished] = [1, 2, 3].map((day) => `2999-01-0${day}T000000.000Z`);
  for (const name of [older, newer, unfinished, "mine"]) await Deno.mkdir(`${parent.dir}/${name}`);
  for (const name of [older, newer, "mine"]) await Deno.writeTextFile(`${parent.dir}/${name}/backup.json`, "{}");
  await fails(`${command} 0`, 2, "at least 1");
  await fails(`${command} 1`, 5, "no buckets");
  assertEquals(namesIn(parent.dir), [".lock", older, newer, "mine"]);
  await fill(plane);
  const saved = (await succeeds(`${command} 2`)).trim().split("/").at(-1);
  assertEquals(namesIn(parent.dir), [".lock", saved, newer, "mine"]);
});

Deno.test("--keep spares the backups of another fleet in the same folder", async () => {
  await using former = await startControlPlane();
  await using present = await startControlPlane();
  await using parent = await tempFolder();
  await Promise.all([fill(former), fill(present)]);
  const saved = [];
  for (const plane of [former, present, present]) {
    const out = await succeeds(`${asAdmin(plane)} nats backup ${parent.dir} --keep 1`);
    saved.push(out.trim().split("/").at(-1));
  }
  assertEquals(namesIn(parent.dir), [".lock", saved[0], saved[2]]);
});

Deno.test("--keep refuses a server that has lost its data, until any of its backups is restored", async () => {
  await using plane = await startControlPlane();
  await using parent = await tempFolder();
  const command = `${asAdmin(plane)} nats backup ${parent.dir} --keep 2`;
  // The second round overwrites every entry, which is no loss.
  for (let round = 0; round < 2; round++) {
    await fill(plane);
    await succeeds(command);
  }
  const good = namesIn(parent.dir);
  await plane.server.kill9();
  await Deno.remove(`${plane.dir}/data`, { recursive: true });
  await plane.server.restart();
  await (await plane.connect("operator")).ensureBuckets(BUCKET_SPECS, 1_000, 1);
  await fails(command, 4, `lost its data since the backup ${good[2]}`);
  await fill(plane);
  await fails(command, 4, "lost its data");
  assertEquals(namesIn(parent.dir), good);
  await succeeds(`${asAdmin(plane)} nats restore ${parent.dir}/${good[1]} --replace`);
  await succeeds(command);
});

Deno.test("an operator on another machine sees an old backup, until the timer is off or a restore replaces it", async () => {
  await using plane = await startControlPlane();
  await fill(plane);
  const [nats, stamp, taken] = [`${asAdmin(plane)} nats`, `${plane.dir}/last-backup`, new Date("2020-01-01")];
  const check = backupCheck(await plane.connect("operator"), undefined, systemClock);
  const afterRecording = () => succeeds(`${nats} __record-backup ${stamp}`).then(check);
  await Deno.writeTextFile(stamp, "");
  assertEquals(await afterRecording(), undefined);
  await Deno.utime(stamp, taken, taken);
  assertEquals(await afterRecording(), { since: taken.toISOString() });
  await succeeds(`${nats} backup ${plane.dir}/backup`);
  await Deno.remove(stamp);
  assertEquals(await afterRecording(), undefined);
  await succeeds(`${nats} restore ${plane.dir}/backup --replace`);
  assertEquals(await check(), undefined);
});

async function operatorOf(plane: ControlPlane) {
  const config = await loadConfig(`${plane.dir}/operator/operator.json`);
  return startOperator({ config, connect: () => plane.connect("operator", STEADY_WATCH) });
}

Deno.test("a restore is refused until the team's dashboard has stopped", async () => {
  await using plane = await startControlPlane();
  await (await plane.connect("admin")).ensureBuckets(BUCKET_SPECS, 1_000, 1);
  await succeeds(`${asAdmin(plane)} nats backup ${plane.dir}/backup`);
  const restore = `${asAdmin(plane)} nats restore ${plane.dir}/backup --replace`;
  {
    await using page = await teamPage(await loadDashboardConfig(`${plane.dir}/dashboard/dashboard.json`));
    await page.shows("/devices", "No device matches");
    await fails(restore, 4, "an operator or dashboard is connected");
  }
  await eventuallyByCommand("the restore", () => succeeds(restore).then(() => true));
});

Deno.test("after a restore, new and reconnecting operators only observe until someone resumes", async () => {
  await using plane = await startControlPlane();
  await using spare = await startControlPlane();
  await using stack = new AsyncDisposableStack();
  const world = await InProcessFleet.open({ connect: () => plane.connect("admin") });
  stack.defer(() => world.close());
  await using reconnecting = await operatorOf(plane);
  const device = world.device("d1");
  // An observing operator stores no status, so it plans an entry only for a device that the backup shows as online.
  await world.until("Device", "d1", ({ status }) => status?.liveness === "Online");
  await world.groups("d1", ["edge"]);
  await world.deployment("web");
  await world.untilTold("d1", ["web 1"]);
  const folder = `${plane.dir}/backup`;
  await succeeds(`${asAdmin(plane)} nats backup ${folder}`);
  await fails(`${asAdmin(plane)} nats restore ${folder} --replace`, 4, "an operator or dashboard is connected");
  await fails(`${asAdmin(plane)} nats restore ${folder}`, 4, "an operator or dashboard is connected");
  const preview = await fleetctl(`${asAdmin(plane)} nats restore ${folder} --replace --dry-run`);
  assertEquals(preview.code, 0, preview.err);
  assertStringIncludes(preview.out, "this would delete the server's data");
  assertStringIncludes(preview.err, "stop them before you restore");
  assertEquals(await world.bus.restoreHold(), "none");

  // The server comes back with data that was restored while the operator could not reach it.
  await succeeds(`${asAdmin(spare)} nats restore ${folder} --force`);
  await spare.server.stop();
  await plane.server.kill9();
  await Deno.remove(`${plane.dir}/data`, { recursive: true });
  await Deno.rename(`${spare.dir}/data`, `${plane.dir}/data`);
  await plane.server.restart();
  await using started = await operatorOf(plane);
  await eventually("the release", () => world.release("stable").then(() => true));
  const earlier = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources), { nowMs: () => Date.now() - 3_600_000 });
  const due = { schedule: { daily: { at: new Date().toISOString().slice(11, 16) } }, template: runSpec() };
  await earlier.create("TaskSchedule", { name: "nightly", labels: {}, spec: due });
  for (const operator of [reconnecting, started]) {
    await operator.says('"write":"createTaskRun"');
    for (const text of ["only observing", '"write":"putEntry"', '"write":"writeAttempt"']) await operator.says(text);
    assertEquals(await operator.get("/readyz"), "waiting for 'fleetctl nats resume'\n");
    assertStringIncludes(await operator.get("/metrics"), "nats_connected 1\n");
  }
  assertEquals([await world.told("d1"), device.executed], [{ entries: [], count: null }, []]);

  await succeeds(`${asAdmin(plane)} schedule suspend nightly`);
  await succeeds(`${asAdmin(plane)} nats resume`);
  await world.until("TaskSchedule", "nightly", ({ status }) => status !== undefined);
  assertEquals(await succeeds(`${asAdmin(plane)} get tasks -o name`), "");
  await world.untilTold("d1", ["web 1"]);
  await world.untilRelease("stable", { current: 1 });
  await waitUntil("readiness", async () => await started.get("/readyz") === "ok\n", 60_000);
});

Deno.test("an operator replaces the backup's record of its version before anyone resumes", async () => {
  await using plane = await startControlPlane();
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  await (await bus.bucket(BUCKETS.resources)).put(OPERATOR_INFO_KEY, bytesOf({ version: "0.5.0", form: "script" }));
  await succeeds(`${asAdmin(plane)} nats backup ${plane.dir}/backup`);
  await succeeds(`${asAdmin(plane)} nats restore ${plane.dir}/backup --replace`);
  const recorded = async () => JSON.parse(await succeeds(`${asAdmin(plane)} version -o json`)).operator.version;
  assertEquals(await recorded(), "0.5.0");

  await using operator = await operatorOf(plane);
  await waitUntil("the operator's own version", async () => await recorded() === BUILD_VERSION);
  // The operator raises its alarm only once the server has acknowledged that record.
  await waitUntil("the hold", async () => await operator.get("/readyz") === "waiting for 'fleetctl nats resume'\n");
});

testWithCluster("a generated cluster passes the check, and takes over a single server's backup", async () => {
  await using single = await startControlPlane({ start: startClusterServer });
  await using folder = await tempFolder();
  await using cluster = await startGeneratedCluster(folder.dir);
  const { dir } = cluster;
  await fill(single);
  await succeeds(`${asAdmin(single)} nats backup ${dir}/before`);
  assertEquals((await loadConfig(`${dir}/operator/operator.json`)).replicas, 3);
  await eventuallyByCommand(
    "the restore",
    () => succeeds(`${asAdmin(cluster)} nats restore ${dir}/before --replace --force`),
  );
  await succeeds(`${asAdmin(cluster)} nats resume`);
  await succeeds(`--config ${dir}/dashboard/fleetctl.json get devices`);
  assert(/fleet-resources +2 entries/.test(await succeeds(`${asAdmin(cluster)} nats backup ${dir}/after`)));
  await succeeds(`${asAdmin(single)} nats restore ${dir}/after --replace --force`);
  assertStringIncludes(await succeeds(`${asAdmin(cluster)} nats heartbeats disk`), "already on disk");
  assert(!existsSync(`${dir}/after/device-heartbeat.tar.s2`));
  assertStringIncludes(await succeeds(`${asAdmin(single)} nats heartbeats memory`), "already in memory");
  await fails(`${asAdmin(single)} nats heartbeats disk`, 2, "only a cluster");
});
