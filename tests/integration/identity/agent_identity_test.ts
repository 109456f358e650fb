import { assert, assertEquals, assertRejects } from "@std/assert";
import { loadConfig } from "../../../agent/config.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { heartbeat } from "../../../contracts/devices/device.ts";
import { ConfigError } from "../../../lib/config/read_config.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { FAST_AGENT } from "../../../testing/fleet/fleet.ts";
import { startSecuredPlane } from "../../../testing/servers/identity/secured_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";

const DAY_MS = 86_400_000;
const TIMEOUT_MS = 60_000;

Deno.test("an agent with a key file", (t) =>
  ProcessDevice.use(async (device) => {
    await using plane = await startSecuredPlane();
    const { issuer } = plane;
    const callout = await plane.startCalloutProcess();
    const admin = await plane.connect("admin");
    await admin.ensureBuckets(BUCKET_SPECS, 10, 1);
    const heartbeats = await admin.bucket(BUCKETS.deviceHeartbeat);
    const keyExpiresMs = Date.now() + 30 * DAY_MS;
    const identity = await issuer.enroll(DEVICE_ID, `${device.root}/key.json`, new Date(keyExpiresMs).toISOString());
    const nats = { servers: [plane.url], caFile: plane.caFile };
    const config = { deviceId: DEVICE_ID, root: device.root, nats, identity, bounds: FAST_AGENT };
    const configure = (changes = {}) =>
      Deno.writeTextFile(device.configPath, JSON.stringify({ ...config, ...changes }));
    const untilExpiry = (matches: (expiresMs: number) => boolean) =>
      waitUntil(
        "credentialsExpireAt",
        async () => {
          const entry = await heartbeats.get(DEVICE_ID);
          return entry &&
            matches(Date.parse(decodeBytes(heartbeat, entry.value, 65_536).vitals.credentialsExpireAt ?? ""));
        },
        TIMEOUT_MS,
        100,
      );
    await configure();
    const agent = await device.startReady();

    await t.step("reports when its key expires", async () => {
      await untilExpiry((expiresMs) => expiresMs === keyExpiresMs);
    });

    await t.step("comes back with the same token after the server has closed its connection", async () => {
      const before = issuer.served.tokens;
      await plane.disconnectDevice(DEVICE_ID);
      await waitUntil("the next login", () => agent.output.includes("NATS is connected"), TIMEOUT_MS);
      assertEquals([await agent.stop(), issuer.served.tokens], [0, before]);
      assert(!/eyJ|PRIVATE/.test(agent.output), agent.output);
    });

    await t.step("restarts while the issuer is down, and reports when it will be locked out", async () => {
      issuer.fault = () => new Response(null, { status: 503 });
      await device.startReady();
      await untilExpiry((expiresMs) => expiresMs < Date.now() + DAY_MS);
    });

    await t.step("passes the self-test only with a token of its own", async () => {
      await configure({ bounds: { natsRetryWindowMs: 1_000, natsConnectTimeoutMs: 1_000 } });
      const answer = Promise.withResolvers<void>();
      const hangs = () => answer.promise.then(() => new Response());
      try {
        for (const fault of [issuer.fault, hangs, () => new Response("<h1>Maintenance</h1>")]) {
          issuer.fault = fault;
          const failing = device.start("--self-test");
          assertEquals(await failing.end(), 1);
          assertEquals(failing.output.match(/"failureClass":"\w+"/g)?.join(), '"failureClass":"environment"');
        }
      } finally {
        answer.resolve();
      }
      issuer.fault = undefined;
      await configure();
      assertEquals(await device.start("--self-test").end(), 0);
    });

    await t.step("refuses a second login, missing scopes and an exposed key", async () => {
      const assertProblem = async (changes: object, problem: string) => {
        await configure(changes);
        await assertRejects(() => loadConfig(device.configPath, () => {}), ConfigError, problem);
      };
      await assertProblem({ nats: { ...nats, tokenFile: identity.keyFile } }, "remove either it or nats.tokenFile");
      await assertProblem({ identity: { ...identity, projectId: undefined } }, "either projectId or scopes");
      await assertProblem({ identity: { ...identity, keyFile: device.configPath } }, "keyFile: userId: is missing");
      await Deno.chmod(identity.keyFile, 0o644);
      await assertProblem({}, "its mode is 0644");
    });

    assertEquals(await callout.stop(), 0);
  }));
