/**
 * Breaks a control plane on a real server, and asks `fleetctl` and the dashboard with the logins that `nats init` makes.
 *
 * @module
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { basename } from "node:path";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { explainError } from "../../../fleetctl/errors.ts";
import { setRestoreHold } from "../../../lib/bus/admin/restore_hold.ts";
import { certificateExpiryMs } from "../../../lib/bus/admin/server_certificate.ts";
import { loadConfig, type OperatorConfig } from "../../../operator/config.ts";
import { diskCheck, handshakeCheck } from "../../../operator/control_plane/checks.ts";
import { loadDashboardConfig } from "../../../operator/dashboard.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { teamPage } from "../../../testing/fleetctl/team_page.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { testReadOnly } from "../../../testing/read_only_mount.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { findNatsServer } from "../../../testing/servers/nats/find_nats_server.ts";
import { eventually, eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, STEADY_WATCH } from "../../../testing/servers/nats/test_bus.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const configOf = ({ dir }: { readonly dir: string }) => loadConfig(`${dir}/operator/operator.json`);

async function operatorOf(plane: ControlPlane, changes: Partial<OperatorConfig> = {}): Promise<AsyncDisposable> {
  return startOperator({
    config: { ...await configOf(plane), ...changes },
    connect: () => plane.connect("operator", STEADY_WATCH),
  });
}

/** Waits until `status` has exactly these findings about the fleet as a whole or about NATS. */
function reports(login: string, ...expected: string[]) {
  return eventuallyByCommand(`the findings [${expected}]`, async () => {
    const findings: { code: string; subject: string }[] =
      JSON.parse((await fleetctl(`${login} status -o json`)).out).findings;
    assertEquals(findings.filter(({ subject }) => /^(fleet|nats)/.test(subject)).map(({ code }) => code), expected);
    return true;
  });
}

Deno.test("an administrator sees a restore's hold without an operator, and the dashboard sees it through one", async () => {
  await using plane = await startControlPlane();
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  await setRestoreHold(admin.core, "restored", 1);
  await fails(`${asAdmin(plane)} status`, 11, "RestoreHold", "fleetctl nats resume");
  await using _operator = await operatorOf(plane);
  await using page = await teamPage(await loadDashboardConfig(`${plane.dir}/dashboard/dashboard.json`));
  await page.shows("/", "NATS was restored from a backup");
  await succeeds(`${asAdmin(plane)} nats resume`);
  await reports(asAdmin(plane));
  await page.shows("/", "The fleet has no devices");
  assertEquals((await plane.server.log()).includes("Violation"), false);
});

Deno.test("status reports an operator with another group source for as long as it runs", async () => {
  await using plane = await startControlPlane();
  await using _first = await operatorOf(plane);
  const resources = await eventually(
    "the buckets",
    async () => (await plane.connect("admin")).bucket(BUCKETS.resources),
  );
  await eventually("its settings", () => resources.get("operator.settings"));
  {
    await using _second = await operatorOf(plane, { groups: { source: "bucket" } });
    await reports(asAdmin(plane), "OperatorStandingBy");
    assertStringIncludes(await succeeds(`${asAdmin(plane)} status`), "its groups.source is bucket");
  }
  assertStringIncludes(await succeeds(`${asAdmin(plane)} status`), "The fleet has no devices. If");
});

Deno.test("a lost deployment is urgent and fails an export, until it is imported", async () => {
  await using plane = await startControlPlane();
  await using stack = new AsyncDisposableStack();
  const world = await InProcessFleet.open({ connect: () => plane.connect("admin") });
  stack.defer(() => world.close());
  const [admin, file] = [asAdmin(plane), `${plane.dir}/fleet.json`];
  {
    await using _operator = await operatorOf(plane);
    world.device("d1");
    await world.groups("d1", ["edge"]);
    await world.deployment("web");
    await world.untilTold("d1", ["web 1"]);
    await Deno.writeTextFile(file, await succeeds(`${admin} export`));
  }
  const entry = await (await world.bus.bucket(BUCKETS.resources)).get("fleetdeployment.web");
  assert(entry && await world.bus.space.purge(BUCKETS.resources, entry));
  await using _operator = await operatorOf(plane);
  await reports(admin, "StoreLost");
  await fails(`${admin} export`, 4, "the store lacks 1 deployment (web)");
  assertStringIncludes(await succeeds(`${admin} export --force`), '"d1"');
  await succeeds(`${admin} import -f ${file}`);
  await succeeds(`${admin} export`);
});

Deno.test("a running operator reports a device that NATS has lost, while it is off and once it is back", async () => {
  await using plane = await startControlPlane();
  const [admin, file] = [asAdmin(plane), `${plane.dir}/fleet.json`];
  await using _operator = await operatorOf(plane);
  const register = async () => {
    const device = new ScriptedDevice(await plane.connect("admin"), "d1");
    await eventually("its info", () => device.publishInfo().then(() => true));
    await eventuallyByCommand("its resource", () => succeeds(`${admin} get device d1`));
  };
  await register();
  await Deno.writeTextFile(file, (await succeeds(`${admin} export`)).replace('"groups":[]', '"groups":["edge"]'));
  await succeeds(`${admin} import -f ${file}`);
  await eventuallyByCommand(
    "its groups",
    async () => (await succeeds(`${admin} get device d1 -o json`)).includes("NoRelease"),
  );
  await plane.server.kill9();
  await Deno.remove(`${plane.dir}/data`, { recursive: true });
  await plane.server.restart();
  await reports(admin, "StoreLost");
  await fails(`${admin} export`, 4, "the store lacks 1 device (d1)");
  await register();
  await fails(`${admin} export`, 4, "the store lacks 1 device (d1) or its groups");
  await succeeds(`${admin} import -f ${file}`);
  await succeeds(`${admin} export`);
});

Deno.test("status reports a server's certificate that ends tomorrow", async () => {
  const notAfter = new Date(new Date().setUTCMilliseconds(0) + 20 * 3_600_000);
  await using tls = await startTlsNatsServer({ jetStream: true, notAfter });
  await using folder = await tempFolder();
  await Deno.writeTextFile(`${folder.dir}/operator.json`, JSON.stringify({ nats: { servers: [tls.url] } }));
  const config = await loadConfig(`${folder.dir}/operator.json`);
  await using _operator = startOperator({ config, connect: () => openTestBus(tls, { tls: { caFile: tls.caFile } }) });
  const login = `--server ${tls.url} --ca-file ${tls.caFile}`;
  await reports(login, "ServerCertificateExpires");
  await fails(`${login} status`, 11, notAfter.toISOString());
});

Deno.test("a reloaded certificate that new connections reject raises an alarm, but a dead server does not", async () => {
  await using tls = await startTlsNatsServer();
  await using stack = new AsyncDisposableStack();
  const bus = stack.adopt(await openTestBus(tls, { tls: { caFile: tls.caFile } }), (bus) => bus.close());
  const clock = new FakeClock();
  const check = handshakeCheck(bus.servers, clock, new AbortController().signal);
  const next = () => clock.advance(60_000).then(check);
  const stranger = await createTestAuthority("stranger");
  for (
    const [certificate, problem] of [
      [await stranger.issue(), "UnknownIssuer"],
      [await tls.authority.issueExpired(), "certificate expired"],
      [await tls.authority.issue(), undefined],
    ] as const
  ) {
    await tls.show(certificate);
    await tls.server.reload(tls.config);
    assertEquals(await next(), problem && { server: tls.url, problem });
    assert(bus.connected);
  }
  await tls.server.kill9();
  assertEquals(await next(), undefined);
});

Deno.test("an expired certificate's expiry can be read, and a server without TLS has none", async () => {
  const { signal } = new AbortController();
  await using expired = await startTlsNatsServer({ expired: true });
  assert(Number(await certificateExpiryMs(expired.url, signal)) < Date.now());
  await using stack = new AsyncDisposableStack();
  const plain = stack.adopt(await startNatsServer({ jetStream: false }), (server) => server.stop());
  assertEquals(await certificateExpiryMs(plain.url, signal), undefined);
  await plain.kill9();
  await assertRejects(() => certificateExpiryMs(plain.url, signal), Error, "Cannot read the certificate of");
});

testReadOnly("a full disk raises its alarm, and the advice is about the disk", async () => {
  await using folder = await tempFolder();
  await using stack = new AsyncDisposableStack();
  const real = await findNatsServer();
  // The server names its ports file after itself, so the wrapper needs the same name.
  const [binary, disk] = [`${folder.dir}/${basename(real)}`, `${folder.dir}/disk`];
  await Deno.mkdir(disk);
  const script = `mount -t tmpfs -o size=1m small "$0" && exec "$@"`;
  const command = `unshare --map-root-user --mount sh -c '${script}' '${disk}' '${real}'`;
  await Deno.writeTextFile(binary, `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o700 });
  const config = `jetstream { store_dir: "${disk}", max_file_store: 10G }`;
  const server = stack.adopt(await startNatsServer({ binary, config, jetStream: false }), (server) => server.stop());
  const bus = stack.adopt(await openTestBus(server, { bounds: { requestTimeoutMs: 2_000 } }), (bus) => bus.close());
  await eventually("the buckets", () => bus.ensureBuckets(BUCKET_SPECS, 1_000, 1).then(() => true));
  const clock = new FakeClock();
  const check = diskCheck(bus, clock);
  const next = () => clock.advance(60_000).then(check);
  assertEquals(await next(), undefined);

  const bucket = await bus.bucket(BUCKETS.resources);
  const error = await assertRejects(async () => {
    for (let index = 0; index < 100; index++) await bucket.put(`filler.${index}`, new Uint8Array(32_000));
  });
  const { hints, message } = explainError(error);
  assertStringIncludes(hints.join(), "disk");
  assertEquals(`${message} ${hints}`.includes("fleetSize"), false);
  await eventually("the alarm", next);
});
