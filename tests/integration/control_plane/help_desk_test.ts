/** What a real server allows the help desk's login. `tests/e2e/dashboard/containers_test.ts` covers its pages. */
import { assert, assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import {
  ANSWERS_PROBE_SUBJECT,
  DEVICE_API_PREFIX,
  HELP_DESK_USER,
  keySubject,
  logsSubject,
  streamName,
  streamRoutes,
  supportSubject,
} from "../../../contracts/subjects.ts";
import { HELP_DESK_REQUESTS_MAX, ReplyTokens, requestAsHelpDesk } from "../../../fleet/requests/help_desk_login.ts";
import { loadDashboardConfig } from "../../../operator/dashboard.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const WAIT_MS = 30_000;

Deno.test("the help desk's login", async (t) => {
  await using plane = await startControlPlane({ deviceIds: ["till", "other"], helpDesk: true });
  await (await plane.connect("operator")).ensureBuckets(BUCKET_SPECS, 10, 1);
  const password = { file: `${plane.dir}/dashboard/help-desk-password` };
  const { core: desk } = await plane.open({ auth: { kind: "password", user: HELP_DESK_USER, password } });
  const { core: admin } = await plane.connect("admin");
  const { core: till } = await plane.connectDevice("till");
  const received = till.connection.subscribe("fleet.deliver.till.>")[Symbol.asyncIterator]();
  const nextRequest = async () => (await received.next()).value;
  await till.flush(WAIT_MS);
  const link = { sender: desk, reader: desk, tokens: new ReplyTokens() };
  const ask = (device: string, timeoutMs = WAIT_MS) =>
    requestAsHelpDesk(link, { device, subject: logsSubject(device), data: "", timeoutMs, what: "ask" });
  const textOf = async (answer: ReturnType<typeof ask>) => new TextDecoder().decode((await answer)?.data);
  const { reply, subject: toDevice } = streamRoutes("till", crypto.randomUUID()).down;

  await t.step("can neither ask for a stream nor write into one, and has no access to buckets", async () => {
    const ofStream = [supportSubject("till"), toDevice, reply];
    const ofBuckets = [
      keySubject(BUCKETS.resources, "a"),
      keySubject(BUCKETS.taskHistory, "device.1.other.a"),
      `$JS.API.DIRECT.GET.${streamName(BUCKETS.taskHistory)}.a`,
      "$JS.API.STREAM.CREATE.copy",
    ];
    for (const subject of [...ofStream, ...ofBuckets]) {
      await assertRejects(() => desk.request({ subject, what: subject }), Error, "denied permission");
    }
    admin.connection.publish(supportSubject("till"), "from an administrator", { reply });
    assertEquals((await nextRequest()).string(), "from an administrator");
  });

  await t.step("cannot give a reply of the server the reply subject that a request for a stream needs", async () => {
    desk.connection.publish(keySubject(BUCKETS.taskHistory, "restart.a.till.a"), "{}", {
      reply: supportSubject("till"),
    });
    assert(!(await nextRequest()).reply);
  });

  await t.step("cannot read a stream in either direction", async () => {
    const subjects = [reply, toDevice, supportSubject("till")];
    const wildcards = [
      ">",
      "fleet.>",
      "fleet.answer.>",
      "fleet.answer.*.*",
      "fleet.answer.till.*",
      "fleet.answer.till.>",
    ];
    for (const subject of [...subjects, ...wildcards, "fleet.deliver.>"]) {
      for (const options of [{}, { queue: "q" }]) {
        assertStringIncludes(String(await desk.connection.subscribe(subject, options).closed), "Permissions Violation");
      }
    }
  });

  await t.step("gets the server's replies to itself, and not those to an administrator", async () => {
    await desk.request({ subject: ANSWERS_PROBE_SUBJECT, what: "probe" });
    const replies = desk.connection.subscribe(`${admin.options.inboxPrefix}.>`);
    await desk.flush(WAIT_MS);
    assert(replies.isClosed());
  });

  await t.step("gets each request's own answer, not a late one, and learns that a device is offline", async () => {
    await assertRejects(() => ask("till", 1));
    const late = await nextRequest();
    const answers = [ask("till"), ask("till")];
    const [first, second] = [await nextRequest(), await nextRequest()];
    late.respond("late");
    second.respond("second");
    first.respond("first");
    assertEquals(await Promise.all(answers.map(textOf)), ["first", "second"]);
    assertEquals(await ask("other"), null);
  });

  await t.step("ignores what another device has the server deliver as an answer", async () => {
    const other = await plane.connectDevice("other");
    await (await other.bucket(BUCKETS.deploymentStatus)).put("other.a", bytesOf("forged"));
    const answer = ask("till");
    const request = await nextRequest();
    const beside = desk.connection.subscribe(request.reply, { callback: () => {} });
    await desk.flush(WAIT_MS);
    const [stream, filter] = [streamName(BUCKETS.deploymentStatus), keySubject(BUCKETS.deploymentStatus, "other.a")];
    other.core.connection.publish(`${DEVICE_API_PREFIX}.DIRECT.GET.${stream}.${filter}`, "", { reply: request.reply });
    const config = { name: "c", filter_subject: filter, deliver_subject: request.reply, ack_policy: "none" };
    const create = `${DEVICE_API_PREFIX}.CONSUMER.CREATE.${stream}.c.${filter}`;
    await other.core.apiCall(create, { stream_name: stream, config }, "create a consumer");
    await waitUntil("the delivery", () => beside.getReceived() > 0);
    request.respond("real");
    assertEquals(await textOf(answer), "real");
  });

  await t.step("refuses a request while all reply tokens are in use", () => {
    for (let count = 0; count < HELP_DESK_REQUESTS_MAX; count++) link.tokens.borrow("ask");
    assertThrows(() => link.tokens.borrow("ask"), Error, "64 other requests are open");
  });

  const load = () => loadDashboardConfig(`${plane.dir}/dashboard/dashboard.json`);
  await t.step("needs a proxy's secret of 32 characters", async () => {
    const save = (chars: number) =>
      Deno.writeTextFile(`${plane.dir}/dashboard/proxy-secret`, `\ufeff${"a".repeat(chars)}\r\n`);
    await save(31);
    await assertRejects(load, Error, "helpDesk.proxySecretFile: must be one line of at least 32");
    await save(32);
    await load();
  });

  await t.step("is checked and remembered, and removed with its secrets", async () => {
    await succeeds(`nats check --dir ${plane.dir}`);
    await succeeds(`nats init --dir ${plane.dir}`);
    assertEquals((await load()).helpDesk?.user, HELP_DESK_USER);
    assertStringIncludes(await succeeds(`nats init --dir ${plane.dir} --no-help-desk`), `+ remove ${password.file}\n`);
    await succeeds(`nats init --dir ${plane.dir}`);
    assertEquals((await load()).helpDesk, undefined);
    assert(!(await Deno.readTextFile(`${plane.dir}/nats-1/nats.conf`)).includes(HELP_DESK_USER));
  });
});
