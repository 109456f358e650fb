/**
 * What each login cannot do on a server with the generated configuration. `nats/device_isolation_test.ts` covers
 * requests whose subject is allowed, but whose body, headers or reply subject ask for more.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { askerId } from "../../../contracts/membership/joining.ts";
import { devicePermissions, USER_INFO_SUBJECT } from "../../../contracts/subjects.ts";
import { EVICTOR_USER } from "../../../fleetctl/nats/accounts.ts";
import type { DeviceKey, KeyLogin } from "../../../lib/bus/device_key.ts";
import { NatsBucket } from "../../../lib/bus/buckets/kv_bucket.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import type { RefusalReason } from "../../../operator/callout/verify_token.ts";
import { bytes } from "../../../testing/bytes.ts";
import { text, WatchTaker } from "../../../testing/conformance/bus_subject.ts";
import { asAdmin, fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { JoiningDevice } from "../../../testing/servers/identity/joining_device.ts";
import { readyCallout } from "../../../testing/servers/identity/running_callout.ts";
import { startSecuredPlane } from "../../../testing/servers/identity/secured_plane.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import type { TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { allEntries } from "../../../testing/servers/nats/test_fleet.ts";

type Row = readonly [what: string, ...subjects: string[]];

/** `<api>` stands for every API prefix, `<b>` for every bucket, and `<key>` for each of these. */
const OTHER_KEYS = ["other", "other.x", "other.*", "other.>", "me2", "me2.x", "*", "*.x", "*.*", ">"];
const API_PREFIXES = ["$JS.API", "$JS.fleet.API", "$JS.view.API"];

const CHANGES: readonly Row[] = [
  ["write or delete a key", "$KV.<b>.<key>", "<api>.$KV.<b>.other"],
  ["erase a message", "<api>.STREAM.MSG.DELETE.KV_<b>"],
  ["purge a bucket", "<api>.STREAM.PURGE.KV_<b>"],
  ["delete a bucket", "<api>.STREAM.DELETE.KV_<b>", "<api>.ACCOUNT.PURGE.FLEET"],
  ["reconfigure a bucket", "<api>.STREAM.UPDATE.KV_<b>"],
  [
    "create, mirror or restore a bucket",
    "<api>.STREAM.CREATE.KV_<b>",
    "<api>.STREAM.CREATE.x",
    "<api>.STREAM.RESTORE.KV_<b>",
  ],
  ["move a bucket", "<api>.STREAM.LEADER.STEPDOWN.KV_<b>", "<api>.STREAM.PEER.REMOVE.KV_<b>"],
  ["change the cluster", "<api>.META.LEADER.STEPDOWN", "<api>.SERVER.REMOVE"],
  ["start or end a restore's hold", "<api>.STREAM.CREATE.FLEET_RESTORE_HOLD", "<api>.STREAM.DELETE.FLEET_RESTORE_HOLD"],
  ["send a reply or a notice", "_INBOX_other.x", "_INBOX_fleet.x", "fleet.deliver.other.<b>", "fleet.view.x"],
  [
    "ask for logs or a restart, or answer for another device",
    "fleet.deliver.other.logs",
    "fleet.deliver.me.logs",
    "fleet.deliver.other.restart",
    "fleet.deliver.me.restart",
    "fleet.answer.other.x",
    "fleet.answer.me2.x",
    "fleet.probe.answers",
  ],
  ["request or answer a login", "$SYS.REQ.USER.AUTH", "$SYS._INBOX.x.x"],
  ["disconnect a client", "$SYS.REQ.SERVER.x.KICK", "$SYS.REQ.SERVER.x.RELOAD"],
];

const A_DEVICE_CANNOT: readonly Row[] = [
  ["read a key", "<api>.DIRECT.GET.KV_<b>.$KV.<b>.<key>"],
  ["read by revision or in a batch", "<api>.DIRECT.GET.KV_<b>", "<api>.STREAM.MSG.GET.KV_<b>"],
  ["list or watch keys", "<api>.CONSUMER.CREATE.KV_<b>.me_x.$KV.<b>.<key>"],
  [
    "watch without a filter",
    "<api>.CONSUMER.CREATE.KV_<b>",
    "<api>.CONSUMER.CREATE.KV_<b>.me_x",
    "<api>.CONSUMER.DURABLE.CREATE.KV_<b>.me_x",
  ],
  ["download a bucket", "<api>.STREAM.SNAPSHOT.KV_<b>"],
  ["count or name keys", "<api>.STREAM.INFO.KV_<b>"],
  ["count or name buckets", "<api>.INFO", "<api>.STREAM.LIST", "<api>.STREAM.NAMES"],
  ["count or name consumers", "<api>.CONSUMER.LIST.KV_<b>", "<api>.CONSUMER.NAMES.KV_<b>"],
  [
    "count or name connections",
    "$SYS.REQ.ACCOUNT.PING.CONNZ",
    "$SYS.REQ.ACCOUNT.PING.STATZ",
    "$SYS.REQ.SERVER.PING.CONNZ",
    "$SYS.REQ.SERVER.PING",
  ],
  ["inspect a consumer", "<api>.CONSUMER.INFO.KV_<b>.other_x"],
  ["take a consumer's messages", "<api>.CONSUMER.MSG.NEXT.KV_<b>.other_x", "$JS.ACK.KV_<b>.other_x.1.1.1.1.1"],
  [
    "disturb a consumer",
    ...["DELETE", "PAUSE", "RESET", "UNPIN", "LEADER.STEPDOWN"].map((verb) => `<api>.CONSUMER.${verb}.KV_<b>.other_x`),
  ],
  ...CHANGES,
];

const NOBODY_LISTENS_TO = [
  ">",
  "*.>",
  "$KV.<b>.<key>",
  "<api>.>",
  "$JS.EVENT.>",
  "$JS.FC.>",
  "$SYS.>",
  "$SYS.REQ.USER.AUTH",
  "_INBOX_other.>",
  "fleet.deliver.>",
  "fleet.deliver.*.<b>",
  "fleet.deliver.other.>",
  "fleet.deliver.*.logs",
  "fleet.deliver.*.restart",
  "fleet.answer.>",
  "fleet.answer.me.*",
  "fleet.answer.other.*",
];

/** All that the device `me` can do with its own keys. A bucket that is not listed is closed to it. */
const A_DEVICE_CAN: Partial<Record<BucketName, readonly string[]>> = {
  "desired-state": ["read me.x", "list me.x", "read me.x.y", "list me.x.y"],
  "deployment-status": ["read me.x", "list me.x", "write me.x"],
  "device-info": ["read me", "write me"],
  "device-heartbeat": ["read me", "write me"],
  "agent-upgrade-intent": ["read me", "list me"],
  "agent-upgrade-status": ["read me", "write me"],
  "system-upgrade-intent": ["read me.x", "list me.x"],
  "system-upgrade-status": ["read me.x", "write me.x"],
  "device-secrets": ["read me.x", "read me.x.y"],
  "device-settings": ["read servers"],
  "device-packages": ["read me", "write me"],
};

interface Signers {
  readonly key: DeviceKey;
  readonly other: DeviceKey;
  /** One that the server has accepted. */
  readonly earlier: KeyLogin;
}

const A_KEY_IS_REFUSED_WITH: readonly [
  what: string,
  RefusalReason,
  (signers: Signers, ...signed: Parameters<DeviceKey["login"]>) => KeyLogin,
][] = [
  ["no signature", "NoSignature", ({ key }, ...signed) => ({ ...key.login(...signed), sig: "" })],
  ["a malformed signature", "BadSignature", ({ key }, ...signed) => ({ ...key.login(...signed), sig: "signed" })],
  [
    "another key's signature",
    "BadSignature",
    ({ key, other }, ...signed) => ({ ...other.login(...signed), nkey: key.publicKey }),
  ],
  ["a replayed signature", "BadSignature", ({ earlier }) => earlier],
  ["a signature for another fleet", "BadSignature", ({ key }, _fleet, ...rest) => key.login("0".repeat(32), ...rest)],
  ["a signature for another purpose", "BadSignature", ({ key }, fleet, credential, nonce) => ({
    ...key.login(fleet, credential, nonce),
    sig: key.login(fleet, { purpose: "ask", receipt: "x" }, nonce).sig,
  })],
  ["no credential", "MalformedToken", ({ key }, ...signed) => ({ ...key.login(...signed), auth_token: "" })],
];

function expand(patterns: readonly string[]): readonly string[] {
  const places = { "<api>": API_PREFIXES, "<b>": Object.values(BUCKETS), "<key>": OTHER_KEYS };
  return Object.entries(places).reduce(
    (
      subjects,
      [place, values],
    ) => [...new Set(subjects.flatMap((subject) => values.map((value) => subject.split(place).join(value))))],
    patterns,
  );
}

async function seed(plane: ControlPlane): Promise<TestBus> {
  const operator = await plane.connect("operator");
  await operator.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  for (const { name } of BUCKET_SPECS) {
    for (const key of ["other", "other.x"]) await (await operator.bucket(name)).put(key, bytes("secret"));
  }
  return operator;
}

async function assertDenied({ core }: TestBus, subjects: readonly string[]): Promise<void> {
  for (const subject of subjects) {
    const error = await assertRejects(() => core.request({ subject, what: subject }), FleetError);
    assertEquals(error.code, "E_BUS_AUTH", subject);
  }
}

async function assertCannotListen(bus: TestBus, patterns: readonly string[]): Promise<void> {
  for (const options of [{}, { queue: "q" }]) {
    const subscriptions = expand(patterns).map((subject) =>
      bus.core.connection.subscribe(subject, { ...options, callback() {} })
    );
    await bus.flush(30_000);
    assertEquals(subscriptions.filter((each) => !each.isClosed()).map((each) => each.getSubject()), []);
  }
}

async function abilities({ core }: TestBus, name: BucketName): Promise<string[]> {
  const bucket = new NatsBucket(core, name);
  const able: string[] = [];
  for (const key of ["me", "me.x", "me.x.y", "servers"]) {
    const actions = {
      read: () => bucket.get(key),
      list: () => snapshotMap(bucket, key),
      write: () => bucket.put(key, bytes("")),
    };
    for (const [verb, act] of Object.entries(actions)) {
      await act().then(() => able.push(`${verb} ${key}`), (error) => assertEquals(error.code, "E_BUS_AUTH"));
    }
  }
  return able;
}

Deno.test("a device, whether it logs in by token, by key or by password", async (t) => {
  await using plane = await startSecuredPlane({ deviceIds: ["me"] });
  const operator = await seed(plane);
  await using callout = await readyCallout(plane);
  const byKey = await JoiningDevice.withToken(plane, "--require-approval");
  await succeeds(`${asAdmin(plane)} device approve ${await byKey.waitsAs()} --as me`);
  await byKey.join();
  const joining = await JoiningDevice.withToken(plane, "--group edge");
  const waiting = await JoiningDevice.withToken(plane, "--group edge --require-approval");
  await Promise.all([joining.join(), waiting.waitsAs()]);
  const before = await allEntries(operator);
  const token = { value: plane.issuer.token("me") };
  const logins = [
    await plane.open({ deviceId: "me", auth: { kind: "token", token } }),
    await byKey.logIn(),
    await plane.connectDevice("me"),
  ];
  const step = (name: string, check: (me: TestBus) => Promise<void>) =>
    t.step(name, async () => void await Promise.all(logins.map(check)));

  for (const [what, ...subjects] of A_DEVICE_CANNOT) {
    await step(`cannot ${what}`, (me) => assertDenied(me, expand(subjects)));
  }
  await step(
    "cannot listen to others",
    (me) => assertCannotListen(me, [...NOBODY_LISTENS_TO, "_INBOX_fleet.>", "fleet.view.>"]),
  );
  for (const [state, device] of Object.entries({ joining, waiting })) {
    await t.step(`can only read its answer while it is ${state}`, async () => {
      await using stack = new AsyncDisposableStack();
      const bus = stack.adopt(await device.openForAnswer(), (each) => each.close());
      const own = devicePermissions(device.id);
      const subjects = [...A_DEVICE_CANNOT.flatMap(([, ...patterns]) => patterns), ...own.publish.allow]
        .map((subject) => subject.replaceAll("<b>", BUCKETS.logins).replaceAll("<key>", "other"));
      await assertDenied(bus, expand(subjects).filter((subject) => subject !== USER_INFO_SUBJECT));
      const otherAnswers = [`_INBOX_${askerId(byKey.key.publicKey)}.>`, "fleet.join.>", "_INBOX_fleet.>"];
      await assertCannotListen(bus, [...NOBODY_LISTENS_TO, ...own.subscribe.allow, ...otherAnswers]);
    });
  }
  for (const [what, reason, alter] of A_KEY_IS_REFUSED_WITH) {
    await t.step(`is refused with ${what}`, async () => {
      for (const [device, connect] of [[byKey, "logIn"], [waiting, "openForAnswer"]] as const) {
        const login: DeviceKey["login"] = (...signed) =>
          alter({ key: device.key, other: joining.key, earlier: device.lastLogin }, ...signed);
        callout.lines.length = 0;
        await assertRejects(() => device[connect](login), FleetError, "Authorization Violation");
        await callout.logged(`"reason":"${reason}"`);
      }
    });
  }
  assertEquals(await allEntries(operator), before);
  await step("can do exactly what an agent needs with its own keys", async (me) => {
    for (const { name } of BUCKET_SPECS) assertEquals(await abilities(me, name), A_DEVICE_CAN[name] ?? [], name);
  });
  await t.step("is disconnected through a system login that can do nothing else", async () => {
    const password = { file: `${plane.dir}/callout/evictor-password` };
    const evictor = await plane.open({ auth: { kind: "password", user: EVICTOR_USER, password } });
    const server = `$SYS.REQ.SERVER.${evictor.core.connection.info?.server_id}`;
    const requests = ["RELOAD", "LDM", "VARZ", "ACCOUNTZ", "SUBSZ", "JSZ"].map((verb) => `${server}.${verb}`);
    await assertDenied(evictor, [
      ...requests,
      "$SYS.REQ.SERVER.PING",
      "$JS.API.ACCOUNT.PURGE.FLEET",
      "$KV.device-info.me",
    ]);
    await assertCannotListen(evictor, [">", "$SYS.>", "$SYS.ACCOUNT.*.CONNECT", "$SYS.REQ.SERVER.PING.CONNZ"]);
  });
  await t.step("keeps only a password's connection once it is revoked, and can only read that answer", async () => {
    for (const bus of logins) bus.withoutReconnect();
    await fails(`${asAdmin(plane)} device revoke me`, 10, "may STILL have access", "connected with a password");
    await waitUntil("the kicks", () => logins.map(({ connected }) => connected).join() === "false,false,true");
    for (const connect of [() => byKey.logIn(), () => plane.open({ deviceId: "me", auth: { kind: "token", token } })]) {
      await assertRejects(connect, FleetError, "Authorization Violation");
    }
    assertEquals(await byKey.ask(), { state: "refused", reason: "Revoked" });
    const [asking, own] = [await byKey.openForAnswer(), devicePermissions("me")];
    await assertDenied(asking, own.publish.allow.filter((subject) => subject !== USER_INFO_SUBJECT));
    await assertCannotListen(asking, [...NOBODY_LISTENS_TO, ...own.subscribe.allow]);
  });
});

Deno.test("the dashboard's login", async (t) => {
  await using plane = await startControlPlane();
  const operator = await seed(plane);
  const before = await allEntries(operator);
  const viewer = await plane.connect("dashboard");
  // The server's refusal names the mapped subject, so a request under the standard prefix would only time out.
  const isMapped = (subject: string) => subject.startsWith("$JS.API.");
  for (const [what, ...patterns] of CHANGES) {
    await t.step(
      `cannot ${what}`,
      () => assertDenied(viewer, expand(patterns).filter((subject) => !isMapped(subject))),
    );
  }
  await t.step("cannot listen to devices", () => assertCannotListen(viewer, NOBODY_LISTENS_TO));
  await t.step("cannot write through the mapped prefix or a reply subject", async () => {
    const { connection } = viewer.core;
    for (const target of expand(["$KV.<b>.other", "<api>.STREAM.PURGE.KV_<b>", "<api>.STREAM.DELETE.KV_<b>"])) {
      connection.publish(target);
      for (const key of ["other", "absent"]) {
        connection.publish(`$JS.API.DIRECT.GET.KV_device-info.$KV.device-info.${key}`, "", { reply: target });
      }
    }
    assertEquals(text(await (await viewer.bucket(BUCKETS.deviceInfo)).get("other")), "secret");
    assertEquals(await allEntries(operator), before);
  });
  const confidential = BUCKET_SPECS.filter((spec) => spec.confidential).map(({ name }) => name);
  await t.step("cannot read secrets or tokens", async () => {
    assertEquals(confidential, ["fleet-secrets", "device-secrets", "device-logins"]);
    const reads = [
      "DIRECT.GET.KV_<b>.$KV.<b>.other",
      "STREAM.MSG.GET.KV_<b>",
      "STREAM.INFO.KV_<b>",
      "CONSUMER.CREATE.KV_<b>.x",
    ];
    const subjects = confidential.flatMap((name) => reads.map((read) => `<api>.${read.split("<b>").join(name)}`));
    await assertDenied(viewer, expand(subjects).filter((subject) => !isMapped(subject)));
  });
  await t.step("can read, measure and watch every other bucket", async () => {
    const open = Object.values(BUCKETS).filter((name) => !confidential.includes(name));
    assertEquals(await allEntries(viewer, open), await allEntries(operator, open));
    assert((await viewer.space.usage(BUCKETS.resources)).usedBytes > 0);
    const watch = new WatchTaker(await viewer.bucket(BUCKETS.desiredState), "new");
    assertEquals(await watch.next(), "current");
    const desired = await operator.bucket(BUCKETS.desiredState);
    await desired.put("new", bytes("1"));
    assertEquals(await watch.next(), "new=1@3");
    await watch.end();
    // Enough for flow control.
    await Promise.all(Array.from({ length: 100 }, (_, index) => desired.put(`big.${index}`, new Uint8Array(65_536))));
    assertEquals((await snapshotMap(await viewer.bucket(BUCKETS.desiredState), "big.*")).size, 100);
  });
  await t.step("works with fleetctl, except for changes", async () => {
    const config = `--config ${plane.dir}/dashboard/fleetctl.json`;
    const device = {
      apiVersion: "fleet.nationtech.io/v1alpha1",
      kind: "Device",
      metadata: { name: "d" },
      spec: { groups: [] },
    };
    await Deno.writeTextFile(`${plane.dir}/d.json`, JSON.stringify(device));
    await succeeds(`${config} get devices`);
    await fails(`${config} apply -f ${plane.dir}/d.json`, 6, "denied");
  });
});
