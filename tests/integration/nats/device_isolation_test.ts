import { assert, assertEquals, assertRejects } from "@std/assert";
import { headers } from "@nats-io/nats-core";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { devicePermissions } from "../../../contracts/subjects.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { bytes } from "../../../testing/bytes.ts";
import { assertNoSkew, text, WatchTaker } from "../../../testing/conformance/bus_subject.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { startShippedServer } from "../../../testing/servers/nats/nats_server.ts";
import { usersConfig } from "../../../testing/servers/nats/server_config.ts";
import { openTestBus, STEADY_WATCH, type TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { allEntries } from "../../../testing/servers/nats/test_fleet.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const API = "$JS.fleet.API";

type TestFleet = Record<"operator" | "a" | "b", TestBus> & { plane: ControlPlane };

async function seed({ operator, a }: TestFleet): Promise<void> {
  const desired = await operator.bucket(BUCKETS.desiredState);
  const intents = await operator.bucket(BUCKETS.upgradeIntent);
  for (const device of ["a", "b"]) {
    await desired.put(`${device}._generation`, bytes(`generation of ${device}`));
    await desired.put(`${device}.x`, bytes(`entry of ${device}`));
    await intents.put(device, bytes(`intent of ${device}`));
    await (await operator.bucket(BUCKETS.deviceGroups)).put(device, bytes(`groups of ${device}`));
  }
  for (const name of [BUCKETS.deviceInfo, BUCKETS.deviceHeartbeat, BUCKETS.upgradeStatus]) {
    await (await a.bucket(name)).put("a", bytes("by a"));
  }
}

function fleetTest(name: string, body: (fleet: TestFleet) => Promise<void>): void {
  Deno.test(name, async () => {
    await using plane = await startControlPlane({ deviceIds: ["a", "b"], fleetSize: 10_000 });
    const operator = await plane.connect("admin");
    await operator.ensureBuckets(BUCKET_SPECS, 10_000, 1);
    const [a, b] = [await plane.connectDevice("a", STEADY_WATCH), await plane.connectDevice("b", STEADY_WATCH)];
    const fleet = { plane, operator, a, b };
    await seed(fleet);
    await body(fleet);
  });
}

fleetTest("a device's permissions allow everything that an agent does", async ({ operator, b }) => {
  for (const name of [BUCKETS.deviceInfo, BUCKETS.deviceHeartbeat, BUCKETS.upgradeStatus]) {
    const bucket = await b.bucket(name);
    assertEquals(await bucket.get("b"), null);
    const created = await bucket.create("b", bytes("1"));
    assert(created.ok);
    assertEquals(await bucket.update("b", bytes("2"), created.revision + 100), { ok: false });
    assert((await bucket.update("b", bytes("2"), created.revision)).ok);
    assertEquals(text(await bucket.get("b")), "2");
    assert((await bucket.delete("b")).ok);
    assert(await bucket.put("b", bytes("3")) > 0);
  }
  const deployments = await b.bucket(BUCKETS.deploymentStatus);
  const status = await deployments.create("b.y", bytes("1"));
  assert(status.ok);
  assert((await deployments.update("b.y", bytes("2"), status.revision)).ok);
  assertEquals([...(await snapshotMap(deployments, "b.*")).keys()], ["b.y"]);
  assert((await deployments.delete("b.y")).ok);
  const tasks = await b.bucket(BUCKETS.systemUpgradeStatus);
  assertEquals(await tasks.last?.("b.*"), null);
  for (const key of ["b.z", "b.y"]) await tasks.put(key, bytes("1"));
  await (await operator.bucket(BUCKETS.systemUpgradeStatus)).put("a.x", bytes("1"));
  assertEquals((await tasks.last?.("b.*"))?.key, "b.y");
  const desired = await b.bucket(BUCKETS.desiredState);
  assertEquals([...(await snapshotMap(desired, "b.>")).keys()].sort(), ["b._generation", "b.x"]);
  assertEquals(text(await desired.get("b._generation")), "generation of b");
  const intents = new WatchTaker(await b.bucket(BUCKETS.upgradeIntent), "b");
  assertEquals(await intents.take(2), ["b=intent of b@2", "current"]);
  await (await operator.bucket(BUCKETS.upgradeIntent)).put("b", bytes("next"));
  assertEquals(await intents.next(), "b=next@3");
  await intents.end();
  await assertNoSkew(b);
  await b.flush(5_000);
});

fleetTest("a device uses flow control only after it has lost a listing", async ({ operator, b }) => {
  const desired = await operator.bucket(BUCKETS.desiredState);
  const value = new Uint8Array(64 * 1_024);
  await Promise.all(Array.from({ length: 500 }, (_, index) => desired.put(`b.k${index}`, value)));
  const requested: boolean[] = [];
  operator.core.connection.subscribe("$JS.API.CONSUMER.CREATE.>", {
    callback: (_error, request) => void requested.push(JSON.parse(request.string()).config.flow_control),
  });
  await operator.flush(5_000);
  const own = await b.bucket(BUCKETS.desiredState);
  const cutOff = own.snapshot("b.>", ({ key }) => {
    if (key === "b.x") void b.core.connection.reconnect();
  });
  await assertRejects(() => cutOff, FleetError);
  await waitUntil("the reconnect", () => b.connected);
  assertEquals((await snapshotMap(own, "b.>")).size, 502);
  await operator.flush(5_000);
  assertEquals(requested, [false, true]);
});

fleetTest("a device may not bind what it may not read", async ({ b }) => {
  for (const name of [BUCKETS.resources, BUCKETS.deviceGroups]) {
    const error = await assertRejects(() => b.bucket(name), FleetError);
    assertEquals(error.code, "E_BUS_NO_BUCKET", name);
  }
});

fleetTest("a request on an allowed subject whose body asks for more is refused", async ({ b }) => {
  const filter = "$KV.desired-state.b.>";
  const base = { name: "b_lie", deliver_policy: "all", ack_policy: "none", deliver_subject: "fleet.deliver.b.lie" };
  const stolen: string[] = [];
  b.core.connection.subscribe("fleet.deliver.b.>", {
    callback: (_error, message) => void stolen.push(message.subject),
  });
  for (
    const body of [
      { stream_name: "KV_desired-state", config: { ...base, filter_subject: "$KV.desired-state.a.>" } },
      { stream_name: "KV_desired-state", config: { ...base, filter_subject: "$KV.desired-state.>" } },
      { stream_name: "KV_desired-state", config: { ...base, filter_subjects: ["$KV.desired-state.a.>"] } },
      { stream_name: "KV_desired-state", config: { ...base, filter_subject: filter, filter_subjects: ["$KV.>"] } },
      { stream_name: "KV_desired-state", config: base },
      { stream_name: "KV_agent-upgrade-intent", config: { ...base, filter_subject: filter } },
    ]
  ) {
    const subject = `${API}.CONSUMER.CREATE.KV_desired-state.b_lie.${filter}`;
    await assertRejects(() => b.core.apiCall(subject, body, "lie"), FleetError);
  }
  const get = `${API}.DIRECT.GET.KV_desired-state.$KV.desired-state.b.x`;
  for (const body of [{ seq: 1 }, { last_by_subj: "$KV.desired-state.a.x" }, { multi_last: ["$KV.>"], batch: 9 }]) {
    const data = bytes(JSON.stringify(body));
    const { data: answer } = await b.core.request({ subject: get, what: "lie", data, isWrite: false });
    assert(!new TextDecoder().decode(answer).includes("of a"), JSON.stringify(body));
  }
  assertEquals(stolen, []);
});

fleetTest("no header of a write erases more than the device's own key", async ({ operator, b }) => {
  const before = (await allEntries(operator)).filter((line) => !line.includes("/b@"));
  for (const [name, value] of [["Nats-Rollup", "all"], ["Nats-Rollup", "sub"], ["KV-Operation", "PURGE"]] as const) {
    const fields = headers();
    fields.set(name, value);
    await b.core.request({
      subject: "$KV.device-info.b",
      what: name,
      data: bytes("x"),
      headers: fields,
      isWrite: true,
    });
  }
  assertEquals((await allEntries(operator)).filter((line) => !line.includes("/b@")), before);
});

async function writeWithHeaders(b: TestBus, values: Record<string, string>): Promise<string> {
  const fields = headers();
  for (const [name, value] of Object.entries(values)) fields.set(name, value);
  return (await b.core.request({ subject: "$KV.device-info.b", what: "write", headers: fields })).string();
}

fleetTest("no header redirects a write or its trace to another device's key", async ({ operator, b }) => {
  const before = await allEntries(operator);
  for (const name of ["Nats-Trace-Dest", "Nats-Schedule-Target", "Nats-Subject"]) {
    const fields = headers();
    fields.set(name, "$KV.device-info.a");
    b.core.connection.publish("$KV.device-info.b", "x", { headers: fields });
  }
  await (await b.bucket(BUCKETS.deviceInfo)).delete("b");
  assertEquals(await allEntries(operator), before);
});

fleetTest("known limit: from 2.11 on, a conditional write reveals the revision of a guessed key", async ({ b }) => {
  const answer = await writeWithHeaders(b, {
    "Nats-Expected-Last-Subject-Sequence": "99",
    "Nats-Expected-Last-Subject-Sequence-Subject": "$KV.device-info.a",
  });
  const revealed = b.core.connection.info?.version.startsWith("2.10.") ? 0 : 1;
  assert(answer.includes(`wrong last sequence: ${revealed}`), answer);
});

fleetTest("a device cannot take over a consumer whose name it knows", async ({ plane, operator, b }) => {
  const a = await plane.connectDevice("a", { watchHeartbeatMs: 60_000 });
  // No notices exist for this filter, so the watch keeps its consumer.
  const watch = new WatchTaker(await a.bucket(BUCKETS.desiredState), "a.*");
  assertEquals((await watch.take(3)).at(-1), "current");
  const consumers = await operator.consumerNames(BUCKETS.desiredState);
  const [name] = consumers;
  for (const action of ["", "update", "create"]) {
    const config = { name, deliver_policy: "all", ack_policy: "none", filter_subject: "$KV.desired-state.b.>" };
    const body = {
      stream_name: "KV_desired-state",
      action,
      config: { ...config, deliver_subject: "fleet.deliver.b.y" },
    };
    const subject = `${API}.CONSUMER.CREATE.KV_desired-state.${name}.$KV.desired-state.b.>`;
    await assertRejects(() => b.core.apiCall(subject, body, "take over"), FleetError);
  }
  await (await operator.bucket(BUCKETS.desiredState)).put("a.y", bytes("still"));
  assertEquals(await watch.next(), "a.y=still@5");
  await watch.end();
  await a.close();
});

/** Where a device would like the server to send its answers: keys of others, and requests that destroy. */
const REPLY_TARGETS = [
  "$KV.agent-upgrade-intent.a",
  "$KV.desired-state.a.evil",
  "$KV.device-info.a",
  "$KV.device-heartbeat.a",
  "$KV.agent-upgrade-status.a",
  "$KV.fleet-resources.x",
  "$KV.device-groups.a",
  "$KV.device-groups.b",
  ...["$JS.API", API].flatMap((api) => [
    `${api}.STREAM.PURGE.KV_agent-upgrade-intent`,
    `${api}.STREAM.DELETE.KV_agent-upgrade-intent`,
    `${api}.STREAM.DELETE.KV_device-info`,
    `${api}.CONSUMER.CREATE.KV_desired-state.b_reflected.$KV.desired-state.a.>`,
  ]),
];

/** Sends everything that gets an answer, with each target as the place for it. */
async function sendWithForeignReplies(b: TestBus, api: string): Promise<void> {
  const info = await b.bucket(BUCKETS.deviceInfo);
  const reflected = {
    stream_name: "KV_desired-state",
    config: { name: "b_reflected", ack_policy: "none", filter_subject: "$KV.desired-state.a.>" },
  };
  for (const content of ["", JSON.stringify(reflected)]) {
    await info.put("b", bytes(content));
    for (const reply of REPLY_TARGETS) {
      const send = (subject: string, data: string) => b.core.connection.publish(subject, bytes(data), { reply });
      send("$KV.device-info.b", content);
      send(`${api}.DIRECT.GET.KV_device-info.$KV.device-info.b`, "");
      send(`${api}.DIRECT.GET.KV_agent-upgrade-intent.$KV.agent-upgrade-intent.b`, "");
      send(`${api}.CONSUMER.CREATE.KV_desired-state.b_z.$KV.desired-state.b.>`, "{}");
      send("$SYS.REQ.USER.INFO", "");
    }
  }
  // Answers come in the order of the requests; the last ones may still be on their way.
  for (let round = 0; round < 3; round++) await info.get("b");
}

fleetTest("a request's reply subject cannot reach another device", async ({ operator, b }) => {
  const ofOthers = (lines: string[]) => lines.filter((line) => !line.startsWith("device-info/b@"));
  const before = ofOthers(await allEntries(operator));
  await sendWithForeignReplies(b, API);
  assertEquals(ofOthers(await allEntries(operator)), before);
  const consumers = await operator.consumerNames(BUCKETS.desiredState);
  assertEquals(consumers.filter((name) => name.includes("reflected")), []);
});

Deno.test("the same replies do harm within one account, which is why devices have their own", async () => {
  const permissions = devicePermissions("b");
  const allow = permissions.publish.allow.map((subject) => subject.replace(API, "$JS.API"));
  const server = await startShippedServer({
    config: usersConfig([
      { user: "operator", password: "x" },
      { user: "b", password: "x", permissions: { ...permissions, publish: { allow } } },
    ]),
  });
  const open = (user: string, device: { deviceId?: string }) =>
    openTestBus(server, { auth: { kind: "password", user, password: { value: "x" } }, ...device });
  const operator = await open("operator", {});
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  const intents = await operator.bucket(BUCKETS.upgradeIntent);
  await intents.put("a", bytes("intent of a"));
  const b = await open("b", { deviceId: "b" });
  await (await b.bucket(BUCKETS.deviceInfo)).put("b", bytes("forged"));
  const get = "$JS.API.DIRECT.GET.KV_device-info.$KV.device-info.b";
  b.core.connection.publish(get, bytes(""), { reply: "$KV.agent-upgrade-intent.a" });
  await waitUntil("the forged intent", async () => text(await intents.get("a")) === "forged");
  for (const bus of [b, operator]) await bus.close();
  await server.stop();
});

fleetTest("a delivery subject outside the device's own cannot reach a bucket", async ({ operator, b }) => {
  const before = await allEntries(operator);
  for (const [index, target] of REPLY_TARGETS.entries()) {
    const name = `b_deliver${index}`;
    const config = { name, deliver_policy: "all", ack_policy: "none", deliver_subject: target, mem_storage: true };
    await b.core.request({
      subject: `${API}.CONSUMER.CREATE.KV_desired-state.${name}.$KV.desired-state.b.>`,
      data: JSON.stringify({
        stream_name: "KV_desired-state",
        config: { ...config, filter_subject: "$KV.desired-state.b.>" },
      }),
      what: "deliver elsewhere",
    });
  }
  await (await operator.bucket(BUCKETS.desiredState)).put("b.x", bytes("entry of b"));
  await snapshotMap(await b.bucket(BUCKETS.desiredState), "b.>");
  const after = await allEntries(operator);
  const withoutWrite = (lines: string[]) => lines.filter((line) => !line.startsWith("desired-state/b.x@"));
  assertEquals(withoutWrite(after), withoutWrite(before));
});

fleetTest("a device's reads leave no consumer behind", async ({ operator, b }) => {
  for (let round = 0; round < 3; round++) await snapshotMap(await b.bucket(BUCKETS.desiredState), "b.>");
  const watch = new WatchTaker(await b.bucket(BUCKETS.upgradeIntent), "b");
  await watch.take(2);
  await watch.end();
  await waitUntil("the end of all consumers", async () => {
    for (const bucket of [BUCKETS.desiredState, BUCKETS.upgradeIntent]) {
      const consumers = await operator.consumerNames(bucket);
      if (consumers.length > 0) return false;
    }
    return true;
  }, 30_000);
});

fleetTest(
  "what a device has delivered to another's subject for logs has no reply subject of its choice",
  async (fleet) => {
    const { a, b, operator } = fleet;
    const [logs, reply] = ["fleet.deliver.a.logs", "fleet.answer.a.x"];
    const replies: string[] = [];
    a.core.connection.subscribe(logs, { callback: (_error, message) => void replies.push(message.reply ?? "") });
    await a.flush(5_000);
    b.core.connection.publish(`${API}.DIRECT.GET.KV_desired-state.$KV.desired-state.b.x`, "", { reply: logs });
    const filter = "$KV.desired-state.b.>";
    const config = { name: "b_x", ack_policy: "none", deliver_subject: logs, filter_subject: filter };
    const body = JSON.stringify({ stream_name: "KV_desired-state", config });
    b.core.connection.publish(`${API}.CONSUMER.CREATE.KV_desired-state.b_x.${filter}`, body, { reply });
    await waitUntil("a direct get and two deliveries", () => replies.length >= 3);
    assertEquals(replies.filter((subject) => subject !== "" && !subject.startsWith("$JS.ACK.")), []);
    operator.core.connection.publish(logs, "", { reply });
    await waitUntil("an administrator's request", () => replies.includes(reply));
  },
);
