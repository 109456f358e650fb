/** A deferred intent is withdrawn while the device is offline, and a real server reports that late. */
import { assertEquals } from "@std/assert";
import { updaterClient } from "../../../agent/upgrade/updater_client.ts";
import { BUCKET_SPECS, type BucketName, BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FakeLedger } from "../../../testing/fakes/fake_ledger.ts";
import { attemptOf, DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { runUid, sampleSystemAttempt } from "../../../testing/samples/ledger_samples.ts";
import { ScriptedUpdater } from "../../../testing/scripted/scripted_updater.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { fleetAccountsConfig } from "../../../testing/servers/nats/server_config.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** The reconnect races with the deletion event, so a single round may miss the bug. */
const ROUNDS = 5;
/** Updater polls after which the loop has had every chance to send the intent. */
const POLLS = 10;

/** One of the two kinds of upgrades. */
interface Kind {
  readonly updater: { readonly requests: number; answer(document: unknown): unknown };
  readonly bucket: BucketName;
  readonly key: (round: number) => string;
  readonly attempt: (round: number) => unknown;
}

const KINDS: Readonly<Record<string, () => Kind>> = {
  "a system upgrade": () => ({
    updater: new FakeLedger(() => Date.now()),
    bucket: BUCKETS.systemUpgradeIntent,
    key: (round) => systemUpgradeKey(DEVICE_ID, runUid(round)),
    attempt: (round) =>
      sampleSystemAttempt({
        attemptId: runUid(round),
        deviceId: DEVICE_ID,
        createdAt: new Date().toISOString(),
        expiresAt: new Date(Date.now() + 3_600_000).toISOString(),
      }),
  }),
  "an agent upgrade": () => ({
    updater: new ScriptedUpdater(),
    bucket: BUCKETS.upgradeIntent,
    key: () => DEVICE_ID,
    attempt: (round) => attemptOf(round),
  }),
};

function usersConfig(deviceIds: readonly string[]): string {
  return fleetAccountsConfig({
    programs: [{ user: "operator", password: "operator" }],
    devices: deviceIds.map((deviceId) => ({ deviceId, password: "device" })),
  });
}

const as = (user: string, password: string) => ({ kind: "password", user, password: { value: password } }) as const;

for (const [name, kindOf] of Object.entries(KINDS)) {
  Deno.test(`${name} that was withdrawn while the device was offline does not start on reconnect`, () =>
    InProcessDevice.use(async (fixture) => {
      const { attempt, bucket, key, updater } = kindOf();
      const server = await startNatsServer({ config: usersConfig([DEVICE_ID]) });
      const operator = await openTestBus(server, { auth: as("operator", "operator") });
      await operator.ensureBuckets(BUCKET_SPECS, 1, 1);
      const intents = await operator.bucket(bucket);
      let isAway = false;
      let polls = 0;
      const life = fixture.start({
        connect: () => openTestBus(server, { auth: as(DEVICE_ID, "device"), deviceId: DEVICE_ID }),
        client: updaterClient((document) => {
          polls++;
          if (!isAway) return Promise.resolve(updater.answer(document));
          const options = { code: "E_SOCKET_UNREACHABLE", retry: "transient", failureClass: "environment" } as const;
          return Promise.reject(new FleetError("Cannot reach the updater", options));
        }),
      });
      try {
        const session = await fixture.ready(life);
        for (let round = 1; round <= ROUNDS; round++) {
          isAway = true;
          await intents.put(key(round), bytesOf(attempt(round)));
          await waitUntil("the intent to wait", () => session.upgrades.deferred !== undefined);
          await server.reload(usersConfig([]));
          await waitUntil("the loss of the connection", () => !session.bus.connected);
          await intents.delete(key(round));
          isAway = false;
          await server.reload(usersConfig([DEVICE_ID]));
          await waitUntil("the connection", () => session.bus.connected);
          await waitUntil("the end of the wait", () => session.upgrades.deferred === undefined);
          const until = polls + POLLS;
          await waitUntil("further turns", () => polls >= until);
          assertEquals([round, updater.requests], [round, 0]);
        }
      } finally {
        await life.stop();
        await operator.close();
        await server.stop();
      }
    }));
}
