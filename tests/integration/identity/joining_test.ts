/**
 * Join tokens with a real server, the callout, the operator and `fleetctl`.
 *
 * @module
 */
import { assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { joinFile } from "../../../contracts/membership/joining.ts";
import { REVOCATIONS } from "../../../fleet/logins/records.ts";
import { loadConfig } from "../../../operator/config.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { JoiningDevice } from "../../../testing/servers/identity/joining_device.ts";
import { readyCallout, runCallout } from "../../../testing/servers/identity/running_callout.ts";
import { startSecuredPlane } from "../../../testing/servers/identity/secured_plane.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventually, eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";
import { STEADY_WATCH } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { assertFits } from "../../../testing/assert/fits.ts";

const assertRefused = (connect: () => Promise<unknown>) => assertRejects(connect, FleetError, "Cannot log in");

Deno.test("with join tokens and no issuer", async (t) => {
  await using plane = await startControlPlane({ joinTokens: true });
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  await using callout = await readyCallout(plane);
  const ctl = asAdmin(plane);
  const config = await loadConfig(`${plane.dir}/operator/operator.json`);
  const runOperator = () => startOperator({ config, connect: () => plane.connect("operator", STEADY_WATCH) });
  const json = async (command: string) => JSON.parse((await fleetctl(`${ctl} ${command} -o json`)).out);
  const placement = async (id: string) => {
    const { metadata, spec } = await json(`get device ${id}`);
    return [spec.groups, metadata.labels.site];
  };

  const path = `${plane.dir}/join.json`;
  const created = await fleetctl(`${ctl} token create --group edge --label site=harbour --uses 3 --out ${path}`);
  assertEquals(created.code, 0);
  assertEquals(created.err.includes("uses group edge"), false);
  const file = joinFile(JSON.parse(await Deno.readTextFile(path)), "");
  const [early, late, latest] = [
    new JoiningDevice(plane, file),
    new JoiningDevice(plane, file),
    new JoiningDevice(plane, file),
  ];

  await t.step("the join file is private, and has all that a device needs", async () => {
    assertEquals([file.servers, file.ca?.trim()], [[plane.url], (await Deno.readTextFile(plane.caFile)).trim()]);
    assertEquals((await Deno.stat(path)).mode, 0o100600);
    await fails(`${ctl} token create --out ${path}`, 2, "exists");
    for (const option of ["--uses 0", "--expires 90", "--prefix A", "--group a*", "--label a", "--device-server x"]) {
      await fails(`${ctl} token create --out - ${option}`, 2, option.split(" ")[0] ?? "");
    }
    await fails(`${ctl} token create --out - --dir ${plane.dir}/typo`, 2, "has no plan.json");
    await fails(`${ctl} token revoke ${file.token}`, 2, "fleetctl token list");
    await fails(`--config ${plane.dir}/dashboard/fleetctl.json token list`, 6, "read-only login");
  });

  await t.step("a device joins, logs in, and appears with the token's groups and labels", async () => {
    await using operator = runOperator();
    assertMatch(await early.join(), /^edge-\w{12}$/);
    await (await (await early.logIn()).bucket(BUCKETS.deviceInfo)).put(early.id, new Uint8Array(1));
    await operator.says("device joined");
    assertEquals(await placement(early.id), [["edge"], "harbour"]);
    await eventuallyByCommand("its token in its status", async () => {
      assertEquals((await json(`get device ${early.id}`)).status?.joined?.tokenId, early.tokenId);
      return true;
    });
    // An id of the same form that is not from a join.
    await (await admin.bucket(BUCKETS.deviceInfo)).put("pi-dca632000001", new Uint8Array(1));
    assertEquals(await eventuallyByCommand("its Device", () => placement("pi-dca632000001")), [[], undefined]);
    assertMatch(await succeeds(`${ctl} token list`), new RegExp(`${early.tokenId} +Active +1/3 +edge +site=harbour`));
    await assertFits((changes) => fleetctl(`${ctl} token list`, changes));
    assertStringIncludes(callout.scrape(), 'callout_joins_total{result="admitted"} 1\n');
  });

  await t.step("a stranger is refused, and does not get onto the waiting list", async () => {
    const token = file.token.replace(/.{64}$/, "0".repeat(64));
    await assertRefused(() => new JoiningDevice(plane, { ...file, token }).ask());
    await callout.logged("UnknownJoinToken");
    assertEquals((await json("device approve")).items, []);
    assertEquals((callout.lines.join() + await plane.server.log()).includes(file.token.slice(-40)), false);
  });

  await succeeds(`${ctl} nats backup ${plane.dir}/backup`);
  await late.join();
  const ofLostToken = await JoiningDevice.withToken(plane, "--group lab");
  await ofLostToken.join();

  await t.step(
    "after a restore, status asks for the approval of later devices, and they get their ids back",
    async () => {
      await eventuallyByCommand("a restore", () => succeeds(`${ctl} nats restore ${plane.dir}/backup --replace`));
      const ids = [late.id, ofLostToken.id];
      await eventually("the callout to forget it", () => assertRefused(() => late.logIn()));
      await Promise.all([early.logIn(), ofLostToken.waitsAs(), latest.waitsAs()]);
      await fails(`${ctl} device approve ${ofLostToken.id}`, 4, "give --group");
      {
        await using operator = runOperator();
        await eventuallyByCommand(
          "the findings",
          () =>
            fails(`${ctl} status`, 11, "DevicesForgotten", late.id, "DevicesWaiting", "TokensUnconfirmed").then(() =>
              true
            ),
        );
        await fails(`${ctl} describe device ${latest.id}`, 3, `fleetctl device approve ${latest.id}`);
        assertStringIncludes(await operator.get("/metrics"), 'waiting_devices{state="returning"} 2\n');
      }
      await assertFits((changes) => fleetctl(`${ctl} device approve`, changes));
      await succeeds(`${ctl} device approve ${ofLostToken.id} --group lab`);
      await succeeds(`${ctl} device approve --all`);
      assertEquals([await late.join(), await ofLostToken.join(), await latest.join()], [...ids, latest.id]);
      assertEquals(await Promise.all(ids.map(placement)), [[["edge"], "harbour"], [["lab"], undefined]]);
      await late.logIn();
    },
  );

  await t.step("a confirmed token needs no approval, and a revoked one admits nobody", async () => {
    assertEquals(await succeeds(`${ctl} token confirm --all`), `token/${early.tokenId} confirmed\n`);
    await new JoiningDevice(plane, file).join();
    await fails(`${ctl} token revoke token/${early.tokenId} 00000000`, 3, "revoked", "not found");
    assertEquals(await new JoiningDevice(plane, file).ask(), { state: "refused", reason: "TokenRevoked" });
  });

  await t.step("known devices log in while the bucket is gone, and are approved again once it is empty", async () => {
    await admin.deleteBucket(BUCKETS.logins);
    await early.logIn();
    await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
    await eventually("the callout to forget it", () => assertRefused(() => early.logIn()));
    assertEquals(await succeeds(`${ctl} device approve ${early.id}`), `device/${early.id} approved\n`);
    await early.logIn();
    assertEquals(await placement(early.id), [["edge"], "harbour"]);
  });
});

Deno.test("with join tokens and an issuer", async (t) => {
  await using plane = await startSecuredPlane();
  const admin = await plane.connect("admin");
  await admin.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  const byToken = (id: string) =>
    plane.open({ deviceId: id, auth: { kind: "token", token: { value: plane.issuer.token(id) } } });

  await t.step("token create warns unless a callout admits keys", async () => {
    const warns = async () =>
      (await fleetctl(`${asAdmin(plane)} token create --out -`)).err.includes("no auth callout");
    assertEquals(await warns(), true);
    await using _ = await readyCallout(plane);
    assertEquals(await warns(), false);
  });

  await t.step("a key joins and logs in although the issuer has never answered", async () => {
    plane.issuer.fault = () => new Response(null, { status: 503 });
    await using callout = await runCallout(plane, { savedKeySet: null });
    await callout.logged("admitting only keys");
    const device = await JoiningDevice.withToken(plane, "--group edge");
    await device.join();
    await device.logIn();
    plane.issuer.fault = undefined;
  });

  await t.step("a valid token is refused if its device is revoked", async () => {
    const bucket = await admin.bucket(BUCKETS.logins);
    await REVOCATIONS.write(bucket, "stolen", { revokedAt: new Date().toISOString() });
    await using callout = await readyCallout(plane);
    await assertRefused(() => byToken("stolen"));
    await callout.logged('"reason":"Revoked"');
    await bucket.delete(REVOCATIONS.key("stolen"));
    await waitUntil("its login", () => byToken("stolen").catch(() => null));
  });
});
