/**
 * `fleetctl device replace --keep-name` with a real server, the callout and the operator.
 *
 * @module
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { CALLOUT_HEARTBEAT_KEY, KEYS, REVOCATIONS } from "../../../fleet/logins/records.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { loadConfig } from "../../../operator/config.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { asAdmin, fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { JoiningDevice } from "../../../testing/servers/identity/joining_device.ts";
import { readyCallout } from "../../../testing/servers/identity/running_callout.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventually, eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";
import { STEADY_WATCH } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const REVOKED = { state: "refused", reason: "Revoked" } as const;

Deno.test("a reflashed device", async (t) => {
  await using plane = await startControlPlane({ joinTokens: true });
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  const logins = await admin.bucket(BUCKETS.logins);
  await using callouts = new AsyncDisposableStack();
  let callout = callouts.use(await readyCallout(plane));
  await waitUntil("its heartbeat", () => logins.get(CALLOUT_HEARTBEAT_KEY));
  const ctl = asAdmin(plane);
  const json = async (command: string) => JSON.parse(await succeeds(`${ctl} ${command} -o json`));
  const secrets = async () => (await json("secret list")).items.map(({ name }: { name: string }) => name);
  const setSecret = (name: string) => succeeds(`${ctl} secret set ${name} --device pump-7 --from-file ${plane.caFile}`);
  const keepName = (id: string) => `${ctl} device replace pump-7 ${id} --keep-name`;

  let current = await JoiningDevice.withToken(plane, "--group dock --uses 10 --require-approval");
  const { file } = current;
  await succeeds(`${ctl} device approve ${await current.waitsAs()} --as pump-7 --group pumps --label site=harbour`);
  await current.join();
  await setSecret("pump-key");

  /** Checks that only the successor logs in as the device, which has kept its groups and labels. */
  async function assertHandedTo(successor: JoiningDevice): Promise<void> {
    assertEquals(await eventually("its name", () => successor.join()), "pump-7");
    await (await eventually("its login", () => successor.logIn())).close();
    await assertRejects(() => current.logIn(), FleetError, "Cannot log in");
    assertEquals(await current.ask(), REVOKED);
    const { metadata, spec } = await json("get device pump-7");
    assertEquals([spec, metadata.labels.site], [{ groups: ["pumps"] }, "harbour"]);
    assertEquals(await REVOCATIONS.list(logins), []);
    current = successor;
  }

  await t.step("that waits for approval gets its name back, and the old key loses its connection", async () => {
    const connection = (await current.logIn()).withoutReconnect();
    const successor = new JoiningDevice(plane, file);
    const id = await successor.waitsAs();
    await fails(`${ctl} device approve ${id} --as pump-7`, 4, `fleetctl device replace pump-7 ${id} --keep-name`);
    await fails(keepName("typo"), 3, "no device");
    await fails(`${keepName(id)} --dry-run`, 0, "lock out the old key of pump-7");
    assertEquals(await current.join(), "pump-7");
    assertEquals(await succeeds(keepName(id)), `device/pump-7 now logs in with the key of ${id}\n`);
    await waitUntil("the kick", () => !connection.connected);
    await assertHandedTo(successor);
    assertEquals(await secrets(), ["pump-key"]);
  });

  await t.step("that has joined under a new id is told its old name, and that id is deleted", async () => {
    const config = await loadConfig(`${plane.dir}/operator/operator.json`);
    await using _ = startOperator({ config, connect: () => plane.connect("operator", STEADY_WATCH) });
    const successor = await JoiningDevice.withToken(plane, "--group dock");
    const id = await successor.join();
    const connection = (await successor.logIn()).withoutReconnect();
    await (await connection.bucket(BUCKETS.deviceInfo)).put(id, new Uint8Array(1));
    await eventuallyByCommand("its Device", () => json(`get device ${id}`));
    await fails(`${ctl} device replace ${id} pump-7 --keep-name`, 4, "pump-7 is in use in group pumps");
    await fails(keepName(id), 0, `device/${id} deleted`);
    await waitUntil("the kick", () => !connection.connected);
    await assertRejects(() => successor.logIn(), FleetError, "Cannot log in");
    await callout.logged("Renamed");
    await assertHandedTo(successor);
    await succeeds(keepName(id));
    assertEquals(await succeeds(`${ctl} get devices -o name`), "device/pump-7\n");
  });

  await t.step("gets no name while no callout acts, and repeating the command finishes the job", async () => {
    const successor = new JoiningDevice(plane, file);
    const id = await successor.waitsAs();
    await callout.stop();
    await fails(`${keepName(id)} --timeout 1`, 10, "repeat this command");
    assertEquals((await json("device approve")).items.length, 1);
    callout = callouts.use(await readyCallout(plane));
    await succeeds(keepName(id));
    await assertHandedTo(successor);
    assertEquals(await secrets(), ["pump-key"]);
  });

  await t.step("gets a revoked name back, with only the secrets that were set since", async () => {
    await fails(`${ctl} device revoke pump-7`, 0, "rotate what it had: secret pump-key of device pump-7");
    await setSecret("rotated");
    const successor = new JoiningDevice(plane, file);
    await fails(keepName(await successor.waitsAs()), 0, "fleetctl secret set pump-key --device pump-7");
    await assertHandedTo(successor);
    assertEquals(await secrets(), ["rotated"]);
  });

  await t.step("needs --yes to lock out a key that sends heartbeats, unless that key is revoked", async () => {
    const heartbeats = await admin.bucket(BUCKETS.deviceHeartbeat);
    const beat = { schema: 1, deviceId: "pump-7", agentVersion: "1.0.0", bootId: "boot", sequence: 1, uptimeMs: 0 };
    await heartbeats.put("pump-7", bytesOf(JSON.stringify({ ...beat, at: new Date().toISOString() })));
    const successor = new JoiningDevice(plane, file);
    const id = await successor.waitsAs();
    await fails(keepName(id), 2, "it is online, and this would lock out its key for good", "--yes");
    await fails(`${keepName(id)} --dry-run`, 0, "disconnect the machine that is online");
    await (await current.logIn()).close();
    await succeeds(`${keepName(id)} --yes`);
    await assertHandedTo(successor);

    await succeeds(`${ctl} device revoke pump-7`);
    const next = new JoiningDevice(plane, file);
    await succeeds(keepName(await next.waitsAs()));
    await assertHandedTo(next);
    await heartbeats.delete("pump-7");
  });

  await t.step("only warns when it takes the name of an online device that it cannot lock out", async () => {
    const store = new EmbeddedStore(await admin.bucket(BUCKETS.resources));
    const created = await store.create("Device", { name: "pump-8", labels: {}, spec: { groups: ["pumps"] } });
    assert(created.ok);
    await store.replaceStatus("Device", "pump-8", sampleDeviceStatus(), created.resource.metadata.resourceVersion);
    const successor = new JoiningDevice(plane, file);
    const id = await successor.waitsAs();
    const replace = `${ctl} device replace pump-8 ${id} --keep-name`;
    await fails(replace, 0, "pump-8 is still listed as online", "pump-8 has no key");
    assertEquals(await eventually("its name", () => successor.join()), "pump-8");
  });

  await t.step("keeps its predecessor out through a revocation and its undoing, and through a restore", async () => {
    await succeeds(`${ctl} nats backup ${plane.dir}/backup`);
    const [replaced, successor] = [current, new JoiningDevice(plane, file)];
    await succeeds(keepName(await successor.waitsAs()));
    await assertHandedTo(successor);
    await succeeds(`${ctl} device revoke pump-7`);
    await succeeds(`${ctl} device unrevoke pump-7`);
    await eventually("its return", () => successor.join());
    assertEquals(await replaced.ask(), REVOKED);
    await eventuallyByCommand("a restore", () => succeeds(`${ctl} nats restore ${plane.dir}/backup --replace`));
    await eventually("the callout to forget it", () => successor.waitsAs());
    assertEquals(await replaced.ask(), REVOKED);
    await succeeds(`${ctl} device approve pump-7`);
    await successor.join();
  });

  await t.step("can take its name again after a restore on a new server has brought back the old key", async () => {
    const [replaced, successor] = [current, new JoiningDevice(plane, file)];
    const before = await KEYS.get(logins, replaced.key.publicKey);
    assert(before !== null);
    await succeeds(keepName(await successor.waitsAs()));
    await eventually("its name", () => successor.join());
    await KEYS.change(logins, before.name, () => before.record);
    await logins.delete(KEYS.key(successor.key.publicKey));
    await successor.waitsAs();
    await fails(`${ctl} device approve pump-7`, 4, "fleetctl device replace pump-7 pump-7 --keep-name");
    await succeeds(keepName("pump-7"));
    await assertHandedTo(successor);
  });

  await t.step("is not told from its predecessor by approve if the server has forgotten both", async () => {
    const successor = new JoiningDevice(plane, file);
    await succeeds(keepName(await successor.waitsAs()));
    await eventually("its name", () => successor.join());
    for (const device of [current, successor]) await logins.delete(KEYS.key(device.key.publicKey));
    for (const device of [current, successor]) await device.waitsAs();
    await fails(`${ctl} device approve --all`, 4, "several keys ask for that name");
    assertStringIncludes(await succeeds(`${ctl} device approve`), "Returning");
  });
});

Deno.test("a reflashed device takes the name of one with a password once that password is out", async () => {
  await using plane = await startControlPlane({ joinTokens: true, deviceIds: ["pump-7"] });
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  await using _ = await readyCallout(plane);
  const store = new EmbeddedStore(await admin.bucket(BUCKETS.resources));
  await store.create("Device", { name: "pump-7", labels: {}, spec: { groups: ["pumps"] } });
  const password = { value: (await Deno.readTextFile(`${plane.dir}/devices/pump-7/password`)).trim() };
  const byPassword = () => plane.open({ deviceId: "pump-7", auth: { kind: "password", user: "pump-7", password } });
  const successor = await JoiningDevice.withToken(plane, "--group dock --require-approval");
  const id = await successor.waitsAs();
  const elsewhere = `${asAdmin(plane)} device replace pump-7 ${id} --keep-name`;
  const withFolder = `${elsewhere} --dir ${plane.dir}`;

  const old = await byPassword();
  await fails(elsewhere, 10, "it is connected with a password; run this command where the control plane's folder is");
  assertEquals(await REVOCATIONS.list(await admin.bucket(BUCKETS.logins)), []);
  await old.close();
  await fails(`${withFolder} --dry-run`, 0, "lock out the old password of pump-7");
  await fails(withFolder, 10, "its password is deleted", "systemctl restart fleet-nats", "repeat this command");
  assertEquals(await successor.waitsAs(), id);

  await plane.server.restart();
  await assertRejects(byPassword, FleetError);
  await eventuallyByCommand("the callout's return", () => succeeds(withFolder));
  assertEquals(await eventually("its name", () => successor.join()), "pump-7");
  await eventually("its login", () => successor.logIn());
});
