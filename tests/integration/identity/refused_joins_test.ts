/**
 * What an administrator learns about devices that do not get in, with a real server, the callout and the operator.
 *
 * @module
 */
import { assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { CALLOUT_HEARTBEAT_KEY, REFUSALS, TOKENS } from "../../../fleet/logins/records.ts";
import { loadConfig } from "../../../operator/config.ts";
import { calloutCheck } from "../../../operator/control_plane/checks.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { JoiningDevice } from "../../../testing/servers/identity/joining_device.ts";
import { readyCallout } from "../../../testing/servers/identity/running_callout.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";
import { websocketPortOf } from "../../../testing/servers/nats/nats_server.ts";
import { STEADY_WATCH } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

Deno.test("devices that do not get in", async (t) => {
  await using plane = await startControlPlane({ joinTokens: true, websocketPort: -1 });
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  const logins = await admin.bucket(BUCKETS.logins);
  await using callout = await readyCallout(plane);
  const ctl = asAdmin(plane);
  const first = await JoiningDevice.withToken(plane, "--group edge --expires 1h");
  const { file, tokenId } = first;
  const [second, third] = [new JoiningDevice(plane, file), new JoiningDevice(plane, file)];
  const refused = async () => JSON.parse(await succeeds(`${ctl} token list -o json`)).items[0].refused;

  await t.step("are each counted once if they have the token, and status says how to extend it", async () => {
    await first.join();
    await TOKENS.change(logins, tokenId, (token) => ({ ...token, expiresAt: token.createdAt }));
    const stranger = new JoiningDevice(plane, { ...file, token: `${tokenId}.${"0".repeat(64)}` });
    await assertRejects(() => stranger.ask());
    assertEquals(await REFUSALS.list(logins), []);
    for (const device of [second, third, second]) {
      assertEquals(await device.ask(), { state: "refused", reason: "TokenExpired" });
    }
    assertMatch(await succeeds(`${ctl} token list`), /REFUSED\n\w+ +Expired .* 2\n/);
    const config = await loadConfig(`${plane.dir}/operator/operator.json`);
    await using _ = startOperator({ config, connect: () => plane.connect("operator", STEADY_WATCH) });
    await eventuallyByCommand("the finding", async () => {
      const { out } = await fleetctl(`${ctl} status`);
      assertStringIncludes(out, "2 devices cannot join, because the token has expired and is used up");
      assertStringIncludes(out, `fleetctl token extend ${tokenId} --expires 30d --uses 3`);
      return true;
    });
  });

  await t.step("join with the token that they have once it is extended", async () => {
    await fails(`${ctl} token extend ${tokenId} --expires 30d`, 0, "extended", "is used up; raise --uses");
    assertEquals([await second.ask(), await refused()], [{ state: "refused", reason: "TokenUsedUp" }, 2]);
    assertEquals(await succeeds(`${ctl} token extend ${tokenId} --uses 3`), `token/${tokenId} extended\n`);
    await second.join();
    await third.join();
    await third.logIn();
    assertEquals(await refused(), 0);
  });

  await t.step("are not helped by an extension that shortens a token, or revives a revoked one", async () => {
    await fails(`${ctl} token extend ${tokenId}`, 2, "give --expires, --uses or both");
    await fails(`${ctl} token extend ${tokenId} --expires 30`, 2, "--expires: must be a time");
    await fails(`${ctl} token extend 00000000 --uses 5`, 3, "not found");
    await fails(`${ctl} token extend ${tokenId} --uses 2`, 4, "at least 3");
    await fails(`${ctl} token extend ${tokenId} --expires 1d`, 4, "would shorten it");
    await succeeds(`${ctl} token extend ${tokenId} --expires never`);
    assertEquals((await TOKENS.get(logins, tokenId))?.record.expiresAt, undefined);
    await succeeds(`${ctl} token revoke ${tokenId}`);
    await fails(`${ctl} token extend ${tokenId} --uses 9`, 4, "it is revoked");
  });

  await t.step("wait with an address that is marked as unverified, and with none over a WebSocket", async () => {
    const direct = await JoiningDevice.withToken(plane, "--group edge --uses 2 --require-approval");
    const servers = [`wss://127.0.0.1:${await websocketPortOf(plane.server)}`];
    const ids = [await direct.waitsAs(), await new JoiningDevice(plane, { ...direct.file, servers }).waitsAs()];
    const { items } = JSON.parse(await succeeds(`${ctl} device approve -o json`));
    const addressOf = (id: string) => items.find(({ name }: { name: string }) => name === id).address;
    assertEquals(ids.map(addressOf), ["127.0.0.1", undefined]);
    await fails(`${ctl} device approve`, 0, "UNVERIFIED ADDRESS", "an address proves nothing");
  });

  await t.step("are explained by a callout whose heartbeats have stopped", async () => {
    const [clock, operator] = [new FakeClock(), await plane.connect("operator")];
    const check = calloutCheck(operator, clock, () => operator.servers.expectsCallout);
    await waitUntil("a heartbeat", () => logins.get(CALLOUT_HEARTBEAT_KEY));
    await callout.stop();
    await check();
    await clock.advance(60_000);
    assertEquals(typeof (await check())?.lastSeenAt, "string");
    await using _ = await readyCallout(plane);
    await waitUntil("the alarm to end", async () => await check() === undefined);
  });
});
