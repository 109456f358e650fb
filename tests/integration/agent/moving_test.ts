import { assertEquals, assertStringIncludes } from "@std/assert";
import { connect, createServer, type Socket } from "node:net";
import { BUCKET_SPECS, BUCKETS, SERVER_MOVE_KEY } from "../../../contracts/buckets.ts";
import { KEYS } from "../../../fleet/logins/records.ts";
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Another address of a server, which can be taken away. */
async function addressOf(port: number) {
  const sockets = new Set<Socket>();
  const listener = createServer((near) => {
    const far = connect(port, "127.0.0.1");
    for (const [from, to] of [[near, far], [far, near]] as const) {
      sockets.add(from);
      from.on("error", () => {}).on("close", () => sockets.delete(from) && to.destroy()).pipe(to);
    }
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  const close = async () => {
    const closed = new Promise((resolve) => listener.close(resolve));
    await Promise.all([...sockets].map((socket) => new Promise((done) => socket.destroy().on("close", done))));
    await closed;
  };
  return {
    url: `tls://127.0.0.1:${(listener.address() as { port: number }).port}`,
    close,
    [Symbol.asyncDispose]: close,
  };
}

Deno.test("fleetctl nats move takes a real agent to a new address and a new CA", (t) =>
  ProcessDevice.use(async (device) => {
    await using plane = await startControlPlane({ deviceIds: [DEVICE_ID] });
    await using first = await addressOf(plane.server.port);
    await using second = await addressOf(plane.server.port);
    const admin = await plane.connect("admin");
    await admin.ensureBuckets(BUCKET_SPECS, 10, 1);
    const move = `${asAdmin(plane)} nats move`;
    const write = async (name: string, text: string) => {
      await Deno.writeTextFile(`${device.root}/${name}`, text);
      return `${device.root}/${name}`;
    };
    const register = async (name: string, spec: object = {}) => {
      const manifest = { apiVersion: "fleet.nationtech.io/v1alpha1", kind: "Device", metadata: { name } };
      const file = await write("device.json", JSON.stringify({ ...manifest, spec: { groups: [], ...spec } }));
      await succeeds(`${asAdmin(plane)} apply -f ${file}`);
    };
    const untilSaid = (text: string) => waitUntil(text, async () => (await fleetctl(move)).out.includes(text), 30_000);
    const untilHeard = async () => {
      await admin.ensureBuckets(BUCKET_SPECS, 10, 1);
      const heartbeats = await admin.bucket(BUCKETS.deviceHeartbeat);
      await heartbeats.delete(DEVICE_ID);
      await waitUntil("a heartbeat", async () => await heartbeats.get(DEVICE_ID) !== null, 30_000);
    };
    await register(DEVICE_ID);
    const caFile = await write("first-ca.pem", await Deno.readTextFile(plane.caFile));
    const passwordFile = `${plane.dir}/devices/${DEVICE_ID}/password`;
    await device.configure({ nats: { servers: [first.url], caFile, passwordFile }, bounds: { statusRereadMs: 100 } });
    const config = await Deno.readTextFile(device.configPath);
    let agent = await device.startReady();

    await t.step("bad input is refused in one line", async () => {
      await fails(`${move} --to nats://elsewhere`, 2, "--to: must begin with tls:// or wss://");
      await fails(`${move} --trust ${device.configPath}`, 2, "it has 0 PEM certificates, and needs 1 to 4");
      await fails(`${move} --withdraw`, 4, "there is no move");
    });

    await t.step("a wrong address is reported and strands nobody", async () => {
      assertStringIncludes((await fleetctl(`${move} --to tls://127.0.0.1:1`)).err, "does not work from here");
      await untilSaid(`1 (${DEVICE_ID}): Cannot connect to NATS`);
      await fails(move, 10, "Moved: 0 of 1 device");
      await fails(`${move} --withdraw`, 4, "some devices have not moved");
      await succeeds(`${move} --withdraw --force`);
      await waitUntil("the attempt at the withdrawal", () => /keeping the present.*withdraw/.test(agent.output));
      await untilHeard();
    });

    await t.step("the agent follows a right one without a restart once the old one is gone", async () => {
      await succeeds(`${move} --to ${second.url}`);
      await untilSaid("Moved: 1 of 1 device");
      await succeeds(move);
      await first.close();
      await untilHeard();
    });

    await t.step("the count names devices that are silent or too old, and leaves out retired ones", async () => {
      const infos = await admin.bucket(BUCKETS.deviceInfo);
      const { serverMove: _, ...info } = JSON.parse(new TextDecoder().decode((await infos.get(DEVICE_ID))?.value));
      await infos.put("rolled-back", bytesOf({ ...info, deviceId: "rolled-back" }));
      for (const name of ["rolled-back", "shelved"]) await register(name);
      await fails(move, 10, "Moved: 1 of 3", "(rolled-back): the agent is too old", "(shelved): never reported");
      for (const name of ["rolled-back", "shelved"]) await register(name, { retired: { at: info.startedAt } });
      await succeeds(move);
    });

    await t.step("the count includes a device that waits for approval, and needs the fleet's store", async () => {
      const [logins, resources] = [await admin.bucket(BUCKETS.logins), await admin.bucket(BUCKETS.resources)];
      const ids = { fleetId: "f".repeat(32), tokenId: "0".repeat(8), deviceId: "newcomer" };
      await KEYS.write(logins, "U", { ...ids, state: "waiting", since: new Date().toISOString() });
      await fails(`${move} --withdraw`, 4, "Moved: 1 of 2", "(newcomer): waits for approval");
      await logins.delete(KEYS.key("U"));
      await resources.put("active-store", bytesOf({ namespace: "fleet" }));
      await fails(`${move} --withdraw`, 4, "the fleet is in the Kubernetes namespace fleet");
      await resources.delete("active-store");
    });

    const settings = await admin.bucket(BUCKETS.settings);
    const backup = (await settings.get(SERVER_MOVE_KEY))?.value ?? new Uint8Array();
    const authority = await createTestAuthority();
    const ca = await write("new-ca.pem", `\ufeff${authority.caCert.replaceAll("\n", "\r\n")}`);
    const { cert, key } = await authority.issue({ names: ["127.0.0.1"] });
    const [certFile, keyFile] = [await write("cert.pem", cert), await write("key.pem", key)];
    const init = `nats init --dir ${plane.dir}`;
    const toSite = `${init} --tls-cert ${certFile} --tls-key ${keyFile} --tls-ca ${ca}`;
    const restart = async () => {
      await plane.server.restart();
      await waitUntil("the administrator's connection", () => admin.connected, 30_000);
      await untilHeard();
    };
    const rejected = `1 of 1 device would reject it, ${DEVICE_ID}`;

    await t.step("a server's certificate is refused in place of its CA, also at the head of a chain", async () => {
      for (const pem of [cert, cert + authority.caCert]) {
        await fails(`${move} --trust ${await write("leaf.pem", pem)}`, 2, "is not a CA");
      }
    });

    await t.step("nats init takes another CA only once every device has it", async () => {
      await fails(toSite, 2, rejected, "fleetctl nats move --trust FILE");
      await succeeds(`${move} --trust ${await write("wrong-ca.pem", (await createTestAuthority()).caCert)}`);
      await untilSaid("Moved: 1 of 1 device");
      await fails(toSite, 2, rejected);
      await succeeds(`${move} --trust ${ca}`);
      await untilSaid("Moved: 1 of 1 device");
      await register("late");
      await fails(`${toSite} --dry-run`, 2, "1 of 2 devices would reject it, late");
      await register("late", { retired: { at: new Date().toISOString() } });
      await succeeds(`${toSite} --dry-run`);
    });

    await t.step("nats init goes back to the generated CA while the devices still trust it", async () => {
      assertStringIncludes((await fleetctl(toSite)).err, "unused join files and images");
      await restart();
      await Deno.remove(`${plane.dir}/tls`, { recursive: true });
      await succeeds(init);
      await restart();
    });

    await t.step("the old CA is dropped only once the server has stopped using it", async () => {
      await succeeds(`${move} --withdraw`);
      await untilSaid(`1 (${DEVICE_ID}): Cannot connect to NATS`);
      await succeeds(toSite);
      await restart();
      await untilSaid("Have dropped the old settings: 1 of 1 device");
    });

    await t.step("nats init refuses to go back to a withdrawn CA, until the devices have it again", async () => {
      await Deno.rename(`${plane.dir}/tls`, `${plane.dir}/tls.away`);
      await fails(init, 2, rejected, "fleetctl nats move --trust ca/cert.pem");
      await succeeds(`${move} --cancel`);
      await fails(init, 2, rejected);
      await succeeds(`${move} --trust ${plane.dir}/ca/cert.pem`);
      await untilSaid("Moved: 1 of 1 device");
      await succeeds(`${init} --dry-run`);
      await plane.server.kill9();
      await fails(init, 2, "only the running server knows", "Cannot connect to NATS");
      await succeeds(`${init} --dry-run --allow-lockout`);
      await Deno.rename(`${plane.dir}/tls.away`, `${plane.dir}/tls`);
      await succeeds(init);
      await restart();
    });

    await t.step("a restart and a self-test use what was adopted, and an older move changes nothing", async () => {
      const book = `${device.root}/var/lib/harmony-fleet/agent/servers.json`;
      const adopted = await Deno.readTextFile(book);
      await settings.put(SERVER_MOVE_KEY, backup);
      agent.kill("SIGKILL");
      await agent.end();
      agent = await device.startReady();
      assertEquals(await device.start("--self-test").end(), 0);
      await untilHeard();
      assertEquals([await Deno.readTextFile(book), await Deno.readTextFile(device.configPath)], [adopted, config]);
      await fails(move, 10, "Moved: 0 of 1", "it has a later move");
      await succeeds(`${move} --to ${second.url}`);
      await untilSaid("Moved: 1 of 1 device");
      await succeeds(`${move} --cancel`);
      assertEquals(await succeeds(move), "There is no move\n");
    });
  }));
