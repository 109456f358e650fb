/**
 * Today's programs take over an earlier release's control plane: its folder, backup and export.
 *
 * Here the release's own `fleetctl` makes the folder. `joined_fleet_test.ts` starts from a recorded one.
 */
import { assertEquals, assertObjectMatch, assertStringIncludes } from "@std/assert";
import { keptScript } from "../../testing/builds/kept_script.ts";
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { startChild } from "../../testing/child_process.ts";
import { FleetDevice } from "../../testing/fleet/fleet_device.ts";
import { asAdmin, fleetctl, succeeds } from "../../testing/fleetctl/run_command.ts";
import { freePort } from "../../testing/free_port.ts";
import { startControlPlane } from "../../testing/servers/nats/control_plane.ts";
import { startNatsServer } from "../../testing/servers/nats/nats_server.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { type EarlierRelease, nameOf } from "../../testing/builds/earlier_release.ts";
import { LATER_RELEASES, PREVIOUS_RELEASE, RELEASE_0_1_0, testWithRelease } from "./kept_releases.ts";
import { untilShown } from "./mixed_fleet.ts";
import { JOINED_FLEETS, StoredRelease } from "./stored_release.ts";
import { tryProgram } from "../../testing/run_program.ts";

async function earlierFleetctl({ programs }: EarlierRelease, line: string): Promise<void> {
  const { code, err } = await tryProgram(programs.fleetctl.path, line.split(" "));
  assertEquals(code, 0, `${line}: ${err}`);
}

testWithRelease("a control plane's folder keeps serving its devices, before and after 'nats init'", async (release) => {
  await using stack = new AsyncDisposableStack();
  const { dir: base } = stack.use(await tempFolder());
  const [dir, files, port] = [`${base}/control`, `${base}/files`, freePort()];
  const address = `--host 127.0.0.1 --listen 127.0.0.1 --port ${port}`;
  await earlierFleetctl(release, `nats init --dir ${dir} ${address} --data-dir ${base}/data --fleet-size 10`);
  await earlierFleetctl(release, `device enroll device-1 --dir ${dir} --out ${files}`);
  const server = await startNatsServer({ directory: dir, jetStream: false, config: "include nats-1/nats.conf" });
  stack.defer(() => server.stop());
  const path = await keptScript("fleet-operator");
  const startOperator = () =>
    startChild({ command: [path, "--config", `${dir}/operator/operator.json`], logFile: `${base}/operator.log` });
  let operator = startOperator();
  stack.defer(async () => void await operator.stop());
  const servers = [`tls://127.0.0.1:${port}`];
  const device = await FleetDevice.create({
    id: "device-1",
    root: `${base}/d`,
    servers,
    password: "unused",
    login: { nats: { servers, user: "device-1", passwordFile: `${files}/password`, caFile: `${files}/ca.pem` } },
    agent: { version: release.version, path: release.programs["fleet-agent"].path },
    updater: [release.programs["fleet-updater"].path],
    artifactCaFile: `${files}/ca.pem`,
    agentBounds: { heartbeatIntervalMs: 500 },
  });
  device.startUpdater();
  stack.defer(() => device.stop());
  const admin = asAdmin({ dir });
  const isOnline = async () => (await fleetctl(`${admin} get devices`)).out.includes("Online");
  await untilShown("the device", isOnline);
  // The logins of that folder can read all that today's report needs.
  for (const login of [admin, `--config ${dir}/dashboard/fleetctl.json`]) {
    assertEquals((await fleetctl(`${login} status`)).err, "");
  }
  await succeeds(`${admin} nats backup ${base}/backup`);

  await succeeds(`${admin} delete device device-1 --yes`);
  await operator.stop();
  await succeeds(`nats init --dir ${dir}`);
  await succeeds(`device enroll device-2 --dir ${dir} --out ${base}/second`);
  // Heartbeats are kept in memory, so the device is online only if it has logged in again.
  await server.restart();
  operator = startOperator();
  await untilShown("the device to log in again", isOnline);
  await succeeds(`nats check --dir ${dir}`);
}, { only: [RELEASE_0_1_0, PREVIOUS_RELEASE] });

for (const stored of [...LATER_RELEASES.map((commit) => new StoredRelease(nameOf(commit))), ...JOINED_FLEETS]) {
  const { name } = stored;

  Deno.test(`${name}: a backup is restored whole`, async () => {
    await using plane = await startControlPlane();
    await succeeds(`${asAdmin(plane)} nats restore ${stored.path("backup")} --with-intents`);
    const bus = await plane.connect("admin");
    // The entries of the others expire, also in a backup.
    const lasting = BUCKET_SPECS.filter(({ maxAgeS, storage }) => storage === "file" && !maxAgeS).map(({ name }) =>
      name
    );
    for (const { bucket, document, key } of (await stored.entries()).filter(({ bucket }) => lasting.includes(bucket))) {
      const entry = await (await bus.bucket(bucket)).get(key);
      // A restore marks the join tokens that still work, because it may have undone their revocation.
      const { unconfirmed: _, ...restored } = JSON.parse(new TextDecoder().decode(entry?.value));
      assertEquals(restored, document, `${bucket} ${key}`);
    }
    assertStringIncludes(await succeeds(`${asAdmin(plane)} get deployments`), "web");
  });

  Deno.test(`${name}: an export is imported whole`, async () => {
    await using plane = await startControlPlane();
    await (await plane.connect("admin")).ensureBuckets(BUCKET_SPECS, 10, 1);
    await succeeds(`${asAdmin(plane)} import -f ${stored.path("export.json")}`);
    assertObjectMatch(JSON.parse(await succeeds(`${asAdmin(plane)} export`)), await stored.exported());
  });
}
