/** Support streams on a real NATS server. `podman/exec_test.ts` covers commands in real containers. */
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { assert, assertEquals, assertMatch, assertRejects, unreachable } from "@std/assert";
import {
  FORWARDS_MAX,
  MONITOR_MINUTES,
  RECENT_COMMANDS_MAX,
  STREAMS_MAX,
} from "../../../agent/support/support_service.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { keySubject, READ_ONLY_USER, streamName, streamRoutes, supportSubject } from "../../../contracts/subjects.ts";
import { STREAM_SILENCE_MS, STREAM_TICK_MS } from "../../../contracts/support/frames.ts";
import { DeviceRequests } from "../../../fleet/requests/device_requests.ts";
import { SupportClient } from "../../../fleetctl/connection/support_client.ts";
import { aborted, forEachConcurrently } from "../../../lib/async.ts";
import type { BusBounds } from "../../../lib/bus/nats_settings.ts";
import { readToEnd, writeAll } from "../../../lib/byte_io.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { refusalFrame, Stream } from "../../../lib/bus/stream/stream.ts";
import { startSupportDevice } from "../../../testing/agent/support_device.ts";
import { bytes } from "../../../testing/bytes.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import type { TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** A device with an echo server on an allowed port. Its clock stands still, so no timer hides a missing frame. */
async function startEchoDevice(stack: AsyncDisposableStack, bounds: Partial<BusBounds> = {}) {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const echoes: Promise<void>[] = [];
  const echo = async (accepted: Deno.Conn) => {
    using socket = accepted;
    const buffer = new Uint8Array(65_536);
    for (let count; (count = await socket.read(buffer)) !== null;) await writeAll(socket, buffer.subarray(0, count));
  };
  const accepting = (async () => {
    for await (const socket of listener) echoes.push(echo(socket).catch(() => {}));
  })();
  stack.defer(async () => void await Promise.all([accepting, ...echoes]));
  stack.use(listener);
  const clock = new FakeClock();
  const device = await startSupportDevice(stack, null, { bounds, clock });
  const { port } = listener.addr;
  await device.writePermissions(`\ufeff{"ports": [${port}]}\r\n`);
  const request = (token: string) =>
    device.admin.core.connection.publish(supportSubject("d"), "{}", { reply: streamRoutes("d", token).up.subject });
  const open = async (token = crypto.randomUUID()) => {
    const { down, up } = streamRoutes("d", token);
    const stream = stack.use(
      new Stream((on) => device.admin.openChannel({ incoming: up, outgoing: down }, on), systemClock),
    );
    await device.admin.core.connection.request(supportSubject("d"), "{}", {
      reply: up.subject,
      noMux: true,
      timeout: 30_000,
    });
    stream.post("open", { schema: 1, port });
    await assertEchoes(stream);
    return stream;
  };
  return { ...device, clock, echoes, listener, open, port, request };
}

async function assertEchoes(stream: Stream): Promise<void> {
  await stream.write("data", bytes("hello"));
  assertEquals((await stream.read()).body, bytes("hello"));
}

Deno.test("port-forward carries both directions intact across reconnects, and outlives a failed connection", async () => {
  await using stack = new AsyncDisposableStack();
  const { fleetctl, link, listener, port } = await startEchoDevice(stack);
  const { exited, interrupt, terminal } = fleetctl(["port-forward", "d", `:${port}`]);
  const local = Number(await waitUntil("the address", () => /localhost:(\d+)/.exec(terminal.stdout)?.[1]));
  using socket = await Deno.connect({ hostname: "127.0.0.1", port: local });
  const sent = randomBytes(3_000_000);
  const echoed = readToEnd(socket, sent.length);
  const sending = writeAll(socket, sent).then(() => socket.closeWrite());
  for (const atBytes of [500_000, 2_500_000]) {
    await waitUntil("the time for a cut", () => link.receivedBytes > atBytes, 60_000, 1);
    link.cut();
  }
  await sending;
  assert(sent.equals(await echoed ?? Buffer.alloc(0)));
  assertEquals(terminal.stderr, "");

  listener.close();
  using refused = await Deno.connect({ hostname: "127.0.0.1", port: local });
  assertEquals(await refused.read(new Uint8Array(1)), null);
  assertMatch(terminal.stderr, /nothing listens on the device's/);
  interrupt();
  assertEquals(await exited, 0);
});

Deno.test("exec and port-forward say in one line why they cannot work", async () => {
  await using stack = new AsyncDisposableStack();
  const { admin, fleetctl, port, stopAgent, writePermissions } = await startEchoDevice(stack);
  const fails = async (line: string, code: number, says: RegExp, user?: string) => {
    const { exited, terminal } = fleetctl(line.split(" "), undefined, user);
    assertEquals(await exited, code, terminal.stderr);
    assertMatch(terminal.stderr, says);
    assertMatch(terminal.stderr, /^.*\n(Run with --help.*\n)?$/);
  };
  await fails("exec d web/app -- ls", 6, /as root on the device, run: install.sh --allow-exec/);
  await fails("exec other web/app -- ls", 1, /too old for that; upgrade it/);
  await fails("exec d web/app -- ls", 6, /read-only login/, READ_ONLY_USER);
  await fails("exec d web -- ls", 2, /such as web\/nginx/);
  await fails("exec d web/app ls -t", 2, /put -- between/);
  await fails("exec d web/app psql -c select", 2, /put -- between/);
  await fails("exec -w /tmp d web/app -- ls", 2, /unknown option '-w'/);
  await fails("exec --user a:b:c d web/app -- ls", 2, /--user: .*user:group/);
  await fails(`exec d web/app -- ${"x".repeat(16_384)}`, 2, /at most 16384/);
  for (const ports of ["0", "65536", "65536:1", "1:", "a"]) await fails(`port-forward d ${ports}`, 2, /1 to 65535/);
  await fails(`port-forward d ${port}`, 1, /to take any free port/);
  await writePermissions('{"exec": true}');
  await fails(`port-forward d :${port}`, 6, /install.sh --allow-port \d+/);
  await fails("exec d web/app -- ls -t --help -n", 3, /Podman is not enabled/);
  await writePermissions('{"exec": true, "port": [22]}');
  await fails("exec d web/app -- ls", 6, /must correct \/etc\/harmony-fleet\/support.json: port/);
  await stopAgent();
  await fails("exec d web/app -- ls", 5, /it is offline/);
  await (await admin.bucket(BUCKETS.deviceHeartbeat)).put("d", bytes("{}"));
  const { prototype } = DeviceRequests;
  stack.adopt(prototype.brokerNowMs, (original) => void (prototype.brokerNowMs = original));
  prototype.brokerNowMs = async () => Date.now() + 3_600_000;
  await fails("exec d web/app -- ls", 5, /last heartbeat came .* ago; check its power/);
});

Deno.test("a device bounds its streams", async (t) => {
  await using stack = new AsyncDisposableStack();
  const { clock, echoes, fleetctl, open, port, request, service, stopAgent, writePermissions } = await startEchoDevice(
    stack,
  );
  const assertEnds = async ({ ended }: Stream, why: RegExp) => {
    await aborted(ended);
    assertMatch(ended.reason.message, why);
  };
  await t.step("a repeated request runs once, during its stream and after it", async () => {
    const token = crypto.randomUUID();
    const stream = await open(token);
    request(token);
    await assertEchoes(stream);
    stream[Symbol.dispose]();
    await echoes[0];
    request(token);
    await open();
    assertEquals(echoes.length, 2);
  });
  await t.step("a stream ends after two minutes without its client", async () => {
    const stream = await open();
    await clock.advance(STREAM_SILENCE_MS + 5_000);
    // The client's last acknowledgement may arrive while the clock advances.
    await clock.advance(STREAM_SILENCE_MS);
    await assertEnds(stream, /lost for 120 s/);
    await Promise.all(echoes);
  });
  await t.step("one stream too many is refused, and all end when root withdraws the permission", async () => {
    await writePermissions(`{"exec": true, "ports": [${port}]}`);
    const streams = await Promise.all(Array.from({ length: FORWARDS_MAX }, () => open()));
    await assertRejects(() => open(), Error, "32 forwarded connections, which is its limit");
    // A command still gets as far as the search for its container.
    assertEquals(await fleetctl(["exec", "d", "web/app", "--", "ls"]).exited, 3);
    for (let count = FORWARDS_MAX; count < STREAMS_MAX; count++) request(crypto.randomUUID());
    const { exited, terminal } = fleetctl(["port-forward", "d", `:${port}`]);
    assertEquals(await exited, 4);
    assertMatch(terminal.stderr, /38 open commands and connections, which is its limit/);
    await writePermissions("{}");
    await service.enforcePermissions();
    for (const stream of streams) await assertEnds(stream, /does not allow/);
    await assertRejects(() => open(), Error, "does not allow");
  });
  await t.step("a stopping agent tells its clients", async () => {
    await writePermissions(`{"ports": [${port}]}`);
    const stream = await open();
    await stopAgent();
    await assertEnds(stream, /agent is stopping/);
  });
});

Deno.test("a stream makes a metered device notice soon that its connection has died silently", async () => {
  await using stack = new AsyncDisposableStack();
  const pingIntervalMs = 1_000;
  const { bus, clock, link, open } = await startEchoDevice(stack, { pingIntervalMs });
  bus.setMetered(true);
  const stream = await open();
  const statuses: string[] = [];
  stack.defer(bus.onStatus(({ kind }) => statuses.push(kind)));
  // At rest, the device would now stay silent for more than seven ping intervals.
  {
    using _ = link.fallSilent();
    await clock.advance(STREAM_TICK_MS);
    await waitUntil("the device to drop its connection", () => statuses.includes("disconnected"), 7 * pingIntervalMs);
  }
  link.cut();
  await waitUntil("a new connection", () => bus.connected);
  await assertEchoes(stream);
});

Deno.test("a device refuses commands while Podman still keeps the monitors of too many", async () => {
  await using stack = new AsyncDisposableStack();
  const clock = new FakeClock();
  const noContainers = { own: { open: async () => null }, exec: { start: () => unreachable() } };
  const { admin, writePermissions } = await startSupportDevice(stack, noContainers, { clock });
  await writePermissions('{"exec": true}');
  const client = new SupportClient(admin.core, { deviceId: "d", what: "run it", timeoutMs: 30_000 });
  const exec = { deployment: "web", container: "app", command: ["true"], stdin: false };
  const run = () => client.withStream({ exec }, (stream) => stream.read());
  const assertAdmitted = () => assertRejects(run, Error, "no such container");
  await forEachConcurrently(Array.from({ length: RECENT_COMMANDS_MAX }), STREAMS_MAX, assertAdmitted);
  await clock.advance(MONITOR_MINUTES * 60_000 - 1);
  await assertRejects(run, Error, "200 commands in 5 minutes");
  await clock.advance(1);
  await assertAdmitted();
});

for (const user of ["other", READ_ONLY_USER]) {
  const who = user === "other" ? "another device" : "a viewer";
  Deno.test(`${who} can neither open a stream, nor read or write one whose token it knows`, async () => {
    await using stack = new AsyncDisposableStack();
    const { admin, bus, clock, connect, open } = await startEchoDevice(stack);
    const intruder = await connect(user, user === "other" ? { deviceId: user } : {});
    const token = crypto.randomUUID();
    const stream = await open(token);
    const { down, up } = streamRoutes("d", token);
    // Either end would obey this frame, whatever the state of its stream.
    const forged = refusalFrame({ reason: "Failed", message: "forged" });
    await (await admin.bucket(BUCKETS.deploymentStatus)).put("other.x", forged);
    const request = { subject: supportSubject("d"), reply: streamRoutes("d", crypto.randomUUID()).up.subject };

    for (const [{ reply, subject }, receiver] of [[request, bus], [down, bus], [up, admin]] as const) {
      const { connection } = intruder.core;
      assertMatch(String(await connection.subscribe(subject).closed), /Permissions Violation/);
      const witness = receiver.core.connection.subscribe(subject, { callback: () => {} });
      // JetStream starts a consumer only for a subscription in its own account.
      const interest = admin.core.connection.subscribe(subject, { callback: () => {} });
      for (const one of [receiver, admin]) await one.flush(30_000);
      connection.publish(subject, forged, { reply });
      await deliverStored(intruder, subject);
      await waitUntil(`a delivery on ${subject}`, () => witness.getReceived() > 0);
      for (const subscription of [witness, interest]) subscription.unsubscribe();
      await assertEchoes(stream);
    }
    assertEquals(clock.sleeping, 1, "each open stream has one timer");
    admin.core.connection.publish(down.subject, forged, { reply: down.reply });
    await waitUntil("the same frame from an administrator to end the stream", () => clock.sleeping === 0);
  });
}

/** Asks the server to send a stored value to a subject: as the reply to a read, and through a consumer. */
async function deliverStored({ core }: TestBus, subject: string): Promise<void> {
  const api = await core.apiPrefix();
  const stream = streamName(BUCKETS.deploymentStatus);
  const key = keySubject(BUCKETS.deploymentStatus, "other.x");
  core.connection.publish(`${api}.DIRECT.GET.${stream}.${key}`, "", { reply: subject });
  const name = crypto.randomUUID();
  const config = { name, deliver_subject: subject, filter_subject: key, ack_policy: "none" };
  await core.apiCall(
    `${api}.CONSUMER.CREATE.${stream}.${name}.${key}`,
    { stream_name: stream, config },
    "create a consumer",
  );
}
