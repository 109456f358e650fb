/** An agent on a link that takes several times as long for one entry as the agent waits for an answer. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { heartbeat } from "../../../contracts/devices/device.ts";
import { connectBusWithin } from "../../../lib/bus/client/connect.ts";
import type { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import { brokerConfig, DEVICE_PASSWORD, OPERATOR } from "../../../testing/agent/agent_process.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { startSlowLink } from "../../../testing/servers/slow_link.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** An entry takes two seconds on this link. */
const LINK = { bytesPerMs: 100, roundTripMs: 10 };
const ENTRY_BYTES = 200_000;
const BOUNDS = { requestTimeoutMs: 600, snapshotStallMs: 600, pingIntervalMs: 1_000, watchHeartbeatMs: 30_000 };
const WAIT_MS = 60_000;

function login(user: string, value: string) {
  return { kind: "password", user, password: { value } } as const;
}

/** An agent ignores members that it does not know. */
function largeEntry(digit: number, generation = 1) {
  return { ...entryDocument(digit, [containerOf("app")], generation), padding: "x".repeat(ENTRY_BYTES) };
}

Deno.test("an agent on a slow link", (t) =>
  InProcessDevice.use(async (device) => {
    await using stack = new AsyncDisposableStack();
    const server = stack.adopt(await startNatsServer({ config: brokerConfig() }), (server) => server.stop());
    const operator = await openTestBus(server, { auth: login(OPERATOR.user, OPERATOR.password) });
    stack.defer(() => operator.close());
    await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
    const link = stack.use(await startSlowLink(server.port, LINK));
    const writer = new DesiredStateWriter(operator);
    const changes = { auth: login(DEVICE_ID, DEVICE_PASSWORD), deviceId: DEVICE_ID, bounds: BOUNDS };
    const options = testBusOptions({ url: `nats://127.0.0.1:${link.port}` }, changes);
    device.config = { ...device.config, bounds: { ...device.config.bounds, heartbeatIntervalMs: 200 } };
    let bus: NatsBus;
    const start = () => device.start({ connect: async (window) => bus = await connectBusWithin(options, window) });

    const lastBeat = async () => {
      const entry = await (await operator.bucket(BUCKETS.deviceHeartbeat)).get(DEVICE_ID);
      return entry && decodeBytes(heartbeat, entry.value, 65_536);
    };
    const writeChange = async (entry: Record<string, unknown>) => {
      // A listing that ended between the two writes would download the entry as the newest write.
      using _paused = link.pauseUplink();
      await Promise.all([writer.writeEntry(entry), writer.writeGeneration(2)]);
    };
    const untilHeld = (generation: number) =>
      waitUntil(`generation ${generation}`, () => life.session()?.desired.current.generation === generation, WAIT_MS);
    /** How many entries arrive while `work` runs. All other traffic together is far smaller than one. */
    const entriesDownloadedBy = async (work: () => Promise<unknown>) => {
      const before = link.receivedBytes;
      await work();
      // Anything that the agent has asked for by now arrives before the reply to this.
      await bus.flush(WAIT_MS);
      return Math.floor((link.receivedBytes - before) / ENTRY_BYTES);
    };

    await writer.write([largeEntry(1)]);
    let life = start();
    stack.defer(() => life.stop());

    await t.step("downloads an entry once when it starts", async () => {
      assertEquals(await entriesDownloadedBy(() => untilHeld(1)), 1);
    });

    await t.step("downloads only the new entry of a change, on the same connection", async () => {
      const change = async () => {
        await writeChange(largeEntry(2));
        await untilHeld(2);
      };
      assertEquals([await entriesDownloadedBy(change), link.connections], [1, 1]);
    });

    await t.step("downloads each write once if an entry changes while a snapshot is under way", async () => {
      const change = async () => {
        await life.stop();
        await writeChange(largeEntry(1, 2));
        const before = link.receivedBytes;
        life = start();
        await waitUntil("the download", () => link.receivedBytes - before > ENTRY_BYTES / 10, WAIT_MS);
        await writeChange(largeEntry(2, 2));
        await untilHeld(4);
      };
      assertEquals(await entriesDownloadedBy(change), 2);
      assertEquals([...life.session()?.desired.current.entries.values() ?? []].map(({ generation }) => generation), [
        2,
        2,
      ]);
    });

    await t.step("downloads nothing again after a reconnect or a restart", async () => {
      const interrupt = async () => {
        link.cut();
        await writer.writeGeneration(2);
        await untilHeld(5);
        await life.stop();
        life = start();
        await untilHeld(5);
      };
      assertEquals(await entriesDownloadedBy(interrupt), 0);
    });

    await t.step("reports an entry that never arrives whole, until it has", async () => {
      await writeChange(largeEntry(1, 3));
      let cutAtBytes = link.receivedBytes;
      const blocked = await waitUntil("the report", async () => {
        if (link.receivedBytes - cutAtBytes > ENTRY_BYTES / 10) {
          link.cut();
          cutAtBytes = link.receivedBytes;
        }
        return (await lastBeat())?.blocked;
      }, WAIT_MS);
      assertStringIncludes(blocked, "desired-state: a download keeps failing");
      await untilHeld(6);
      await waitUntil("its end", async () => (await lastBeat())?.blocked === undefined, WAIT_MS);
    });
  }));
