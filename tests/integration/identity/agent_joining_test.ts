import { assert, assertEquals, assertMatch } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { KEYS } from "../../../fleet/logins/records.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { type AgentProcess, ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { FAST_AGENT } from "../../../testing/fleet/fleet.ts";
import { asAdmin, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { readyCallout } from "../../../testing/servers/identity/running_callout.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

function says(agent: AgentProcess, pattern: RegExp): Promise<RegExpExecArray> {
  const since = agent.statuses.length;
  const find = () => pattern.exec(agent.statuses.slice(Math.max(0, since - 1)).join("\n"));
  return waitUntil(`the status ${pattern}`, find, 60_000);
}

Deno.test("an agent with a join token", (t) =>
  ProcessDevice.use(async (device) => {
    await using plane = await startControlPlane({ joinTokens: true });
    const admin = await plane.connect("admin");
    await admin.ensureBuckets(BUCKET_SPECS, 10, 1);
    await using _callout = await readyCallout(plane);
    const ctl = asAdmin(plane);
    const { fleetId, servers, token } = JSON.parse(await succeeds(`${ctl} token create --require-approval --out -`));
    const state = managedPaths(device.root).agentStateDirectory;
    await Deno.writeTextFile(`${state}/join-token`, `${token}\n`);
    const bounds = { ...FAST_AGENT, natsReconnectMinMs: 20, natsReconnectMaxMs: 200 };
    const config = { join: { fleetId }, root: device.root, nats: { servers, caFile: plane.caFile }, bounds };
    await Deno.writeTextFile(device.configPath, JSON.stringify(config));
    const files = () => Array.from(Deno.readDirSync(state), ({ name }) => name);

    await t.step("fails the self-test before it has joined, and makes no key there", async () => {
      const selfTest = device.start("--self-test");
      assertEquals([await selfTest.end(), files()], [1, ["join-token"]]);
      assertMatch(selfTest.output, /has not joined yet.*"failureClass":"environment"/);
    });

    const agent = device.start();
    await t.step("waits for approval, takes the approver's id and deletes its token", async () => {
      const [, id] = await says(agent, /fleetctl device approve ([\w-]+)/);
      assertMatch(await succeeds(`${ctl} device approve`), /AGE +HOST +IP +MAC +MODEL +SERIAL\n/);
      const [{ inventory }] = JSON.parse(await succeeds(`${ctl} device approve -o json`)).items;
      assert(inventory.hostName);
      await succeeds(`${ctl} device approve ${id} --as pump-7`);
      await says(agent, /is ready/);
      assert(await (await admin.bucket(BUCKETS.deviceInfo)).get("pump-7"));
      assert(!files().includes("join-token") && !agent.output.includes(token));
      assertEquals(await device.start("--self-test").end(), 0);
    });

    await t.step("asks for approval when the server has forgotten its key, and keeps running", async () => {
      const logins = await admin.bucket(BUCKETS.logins);
      for (const { name } of await KEYS.list(logins)) await logins.delete(KEYS.key(name));
      await plane.disconnectDevice("pump-7");
      await says(agent, /fleetctl device approve pump-7/);
      await succeeds(`${ctl} device approve pump-7`);
      await says(agent, /connected to NATS/);
    });

    await t.step("ends when it is given the name of another device, and starts under that name", async () => {
      const store = new EmbeddedStore(await admin.bucket(BUCKETS.resources));
      await store.create("Device", { name: "pump-1", labels: {}, spec: { groups: ["pumps"] } });
      await succeeds(`${ctl} device replace pump-1 pump-7 --keep-name`);
      await agent.end();
      const restarted = device.start();
      await says(restarted, /is ready/);
      assert(await (await admin.bucket(BUCKETS.deviceInfo)).get("pump-1"));
      assertEquals(await restarted.stop(), 0);
    });
  }));
