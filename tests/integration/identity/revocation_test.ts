/**
 * `fleetctl device revoke` with real servers, the callout and the operator.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { randomInt } from "node:crypto";
import { existsSync } from "node:fs";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { REVOCATIONS } from "../../../fleet/logins/records.ts";
import type { BusAuth } from "../../../lib/bus/nats_settings.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { loadConfig } from "../../../operator/config.ts";
import { bytes } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { freePort } from "../../../testing/free_port.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { JoiningDevice } from "../../../testing/servers/identity/joining_device.ts";
import { readyCallout } from "../../../testing/servers/identity/running_callout.ts";
import { startSecuredPlane } from "../../../testing/servers/identity/secured_plane.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import {
  eventually,
  eventuallyByCommand,
  startClusterServer,
  testWithCluster,
} from "../../../testing/servers/nats/nats_cluster.ts";
import { openTestBus, STEADY_WATCH, type TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { assertFits } from "../../../testing/assert/fits.ts";

const assertRefused = (connect: () => Promise<unknown>) => assertRejects(connect, FleetError, "Cannot log in");
const disconnected = (...buses: TestBus[]) => waitUntil("the kicks", () => buses.every((bus) => !bus.connected));

Deno.test("device revoke", async (t) => {
  await using plane = await startSecuredPlane({ deviceIds: ["by-password"] });
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  const ctl = asAdmin(plane);
  const byToken = (id: string) =>
    plane.open({ deviceId: id, auth: { kind: "token", token: { value: plane.issuer.token(id) } } });
  const retirement = async (id: string) => JSON.parse(await succeeds(`${ctl} get device ${id} -o json`)).spec.retired;
  const first = await readyCallout(plane);
  const [early, bystander] = [(await byToken("early")).withoutReconnect(), await byToken("bystander")];
  await first.stop();

  await t.step("says that no callout has acted, as status does, and the next callout makes up for it", async () => {
    await fails(`${ctl} device revoke early`, 3, "--force");
    await fails(
      `${ctl} --timeout 1 device revoke early --force`,
      10,
      "may STILL have access",
      "no callout has confirmed",
    );
    const config = await loadConfig(`${plane.dir}/operator/operator.json`);
    await using _operator = startOperator({ config, connect: () => plane.connect("operator", STEADY_WATCH) });
    await eventuallyByCommand(
      "the finding",
      () => fails(`${ctl} status`, 11, "RevocationPending", "early").then(() => true),
    );
    assert(early.connected);
    await using _callout = await readyCallout(plane);
    await disconnected(early);
    await waitUntil("the list", async () => /early +Disconnected/.test(await succeeds(`${ctl} device revoke`)));
    await assertFits((changes) => fleetctl(`${ctl} device revoke`, changes));
  });

  await using _ = await readyCallout(plane);
  const device = await JoiningDevice.withToken(plane, "--group edge --uses 5 --require-approval");
  const id = await device.waitsAs();
  await succeeds(`${ctl} device approve ${id}`);
  await device.join();
  await succeeds(`${ctl} nats backup ${plane.dir}/backup`);

  await t.step("closes every connection of a key, retires the device, and names its secrets and token", async () => {
    const entry = entryDocument(1, [containerOf("db", { secrets: [{ name: "db-password" }] })]);
    entry.logins = { "registry.example": "0123456789abcdef" };
    await (await admin.bucket(BUCKETS.desiredState)).put(`${id}.${entry.deploymentId}`, bytes(JSON.stringify(entry)));
    const logins = [await device.logIn(), await device.logIn()].map((bus) => bus.withoutReconnect());
    await fails(`${ctl} device revoke ${id} --dry-run`, 0, "would lock out 1 device", "secret db-password");
    assertEquals(await retirement(id), undefined);
    const { code, err, out } = await fleetctl(`${ctl} device revoke ${id} --reason stolen`);
    assertEquals([code, out], [0, `device/${id} revoked and disconnected\n`], err);
    assertStringIncludes(err, "rotate what it had: login to registry.example, secret db-password\n");
    assertStringIncludes(err, `fleetctl token revoke ${device.tokenId}`);
    await disconnected(...logins);
    await assertRefused(() => device.logIn());
    assert(bystander.connected);
    assertMatch(await succeeds(`${ctl} get devices`), /Revoked +stolen/);
    await fails(`${ctl} device reinstate ${id}`, 4, "device unrevoke");
  });

  await t.step("is undone by unrevoke, which leaves an earlier retirement", async () => {
    assertEquals(await succeeds(`${ctl} device unrevoke ${id}`), `device/${id} unrevoked\n`);
    await (await eventually("its login", () => device.logIn())).close();
    assertEquals(await retirement(id), undefined);
    await fails(`${ctl} device unrevoke ${id}`, 3, "is not revoked");
    await fails(`${ctl} device retire ${id} --reason sold`, 0, `fleetctl device revoke ${id}`);
    const before = await retirement(id);
    await succeeds(`${ctl} device revoke ${id}`);
    await succeeds(`${ctl} device unrevoke ${id}`);
    assertEquals(await retirement(id), before);
  });

  await t.step("turns down a device that waits, which unrevoke does not admit", async () => {
    const stranger = new JoiningDevice(plane, device.file);
    await succeeds(`${ctl} device revoke ${await stranger.waitsAs()}`);
    assertEquals(await succeeds(`${ctl} device approve`), "");
    await succeeds(`${ctl} device unrevoke ${stranger.id}`);
    await eventually("it to wait again", () => stranger.waitsAs());
  });

  await t.step("revokes the join token if the person agrees", async () => {
    const terminal = Object.assign(new MemoryTerminal(), { answer: true });
    await fleetctl(`${ctl} device revoke ${id}`, { terminal });
    assertEquals(terminal.stdout, `device/${id} revoked and disconnected\ntoken/${device.tokenId} revoked\n`);
    assertEquals(await new JoiningDevice(plane, device.file).ask(), { state: "refused", reason: "TokenRevoked" });
  });

  await t.step("outlasts the restore of an earlier backup", async () => {
    await eventuallyByCommand(
      "a restore",
      () => fails(`${ctl} nats restore ${plane.dir}/backup --replace`, 0, `to retire them: ${id}`).then(() => true),
    );
    await eventually("its refusal", () => assertRefused(() => device.logIn()));
    assertStringIncludes(await succeeds(`${ctl} device revoke`), id);
  });

  await t.step("deletes a password where the folder is, and elsewhere says that one would still work", async () => {
    await fails(`${ctl} device revoke by-password --force`, 0, "if it has a password, that still works");
    await fails(
      `${ctl} device revoke by-password --dir ${plane.dir}`,
      10,
      "may STILL have access",
      "systemctl restart fleet-nats",
    );
    assertEquals(existsSync(`${plane.dir}/devices/by-password`), false);
    assertEquals((await Deno.readTextFile(`${plane.dir}/nats-1/nats.conf`)).includes("by-password"), false);
  });
});

Deno.test("a revoked device that is neither disconnected nor retired gets a new secret only after unrevoke", async () => {
  await using plane = await startControlPlane({ joinTokens: true });
  await using world = await InProcessFleet.open({ connect: () => plane.connect("admin", STEADY_WATCH) });
  const ctl = asAdmin(plane);
  const config = await loadConfig(`${plane.dir}/operator/operator.json`);
  await using _ = startOperator({ config, connect: () => plane.connect("operator", STEADY_WATCH) });
  const [logins, delivered] = [await world.bus.bucket(BUCKETS.logins), await world.bus.bucket(BUCKETS.deviceSecrets)];
  for (const id of ["stolen", "bystander"]) {
    world.device(id, { workloads: { enabled: true, schema: 4 } });
    world.workloads(id);
    await world.groups(id, ["edge"]);
  }
  // As a revocation stands while the command waits for a callout, or after it was interrupted there.
  await REVOCATIONS.write(logins, "stolen", { revokedAt: new Date().toISOString() });
  await succeeds(`${ctl} secret set key --group edge --from-file ${plane.caFile}`);
  const containers = [{ name: "app", image: "registry.example/app:1", secrets: [{ name: "key" }] }];
  await world.deployment("web", { podmanV0: { containers }, soakSeconds: 0 });
  // The operator writes a secret before the entry that names it.
  for (const id of ["stolen", "bystander"]) await world.untilTold(id, ["web 1"], 60_000);
  const holders = async () => [...(await snapshotMap(delivered, ">")).keys()].map((key) => key.split(".")[0]);
  assertEquals(await holders(), ["bystander"]);
  await succeeds(`${ctl} device unrevoke stolen`);
  await waitUntil("its secret", async () => (await holders()).includes("stolen"), 60_000);
});

Deno.test("device revoke says what it cannot do on a control plane without a callout", async () => {
  await using plane = await startControlPlane({ deviceIds: ["old"] });
  await (await plane.connect("admin")).ensureBuckets(BUCKET_SPECS.filter(({ optional }) => !optional), 1_000, 1);
  await fails(
    `${asAdmin(plane)} device revoke old --force`,
    10,
    "may STILL have access",
    "install.sh --control-plane",
    "--dir",
  );
  await fails(`${asAdmin(plane)} device revoke old --dir ${plane.dir}`, 10, "systemctl reload fleet-nats");
  assertEquals(existsSync(`${plane.dir}/devices/old`), false);
});

testWithCluster("device revoke reaches every server of a cluster, by TLS and by WebSocket", async () => {
  await using stack = new AsyncDisposableStack();
  const { dir } = stack.use(await tempFolder());
  const issuer = stack.use(new TestIssuer());
  // All three need the same ports, so each gets a loopback address that no other test uses.
  const network = `127.${randomInt(1, 255)}.${randomInt(255)}`;
  const hosts = [1, 2, 3].map((node) => `${network}.${node}`);
  const ports = new Set<number>();
  while (ports.size < 3) ports.add(freePort());
  const [port, routePort, websocketPort] = ports;
  await succeeds(
    `nats init --dir ${dir} --data-dir ${dir}/data ${
      hosts.map((host) => `--host ${host} --listen ${host}`).join(" ")
    } ` +
      `--port ${port} --route-port ${routePort} --websocket-port ${websocketPort} ` +
      `--zitadel-url ${issuer.url} --zitadel-project ${issuer.projectId}`,
  );
  for (const node of [1, 2, 3]) {
    const options = { directory: `${dir}/nats-${node}`, jetStream: false, config: "include nats.conf" };
    stack.adopt(await startClusterServer(options), (server) => server.stop());
  }
  const open = async (url: string, auth: BusAuth) =>
    stack.adopt(await openTestBus({ url }, { auth, tls: { caFile: `${dir}/ca.pem` } }), (bus) => bus.close());
  const password = { file: `${dir}/admins/admin/password` };
  const admin = await open(`tls://${hosts[0]}:${port}`, { kind: "password", user: "admin@admins", password });
  const specs = BUCKET_SPECS.filter(({ name }) =>
    [BUCKETS.logins, BUCKETS.resources, BUCKETS.desiredState].some((one) => one === name)
  );
  await eventually("the buckets", () => admin.ensureBuckets(specs, 1_000, 3).then(() => true));
  stack.use(await readyCallout({ dir }));
  const urls = [...hosts.map((host) => `tls://${host}:${port}`), `wss://${hosts[1]}:${websocketPort}`];
  const auth = { kind: "token", token: { value: issuer.token("stolen") } } as const;
  const logins = await Promise.all(urls.map((url) => eventually("a login", () => open(url, auth))));
  for (const bus of logins) bus.withoutReconnect();
  await succeeds(`${asAdmin({ dir })} device revoke stolen --force`);
  await disconnected(...logins);
  for (const url of urls) await assertRefused(() => open(url, auth));
});
