/** `fleetctl logs` against a real server. `podman/agent_podman_test.ts` covers the output of containers. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { agentConfig } from "../../../agent/config.ts";
import { deviceLogs } from "../../../agent/logs/device_logs.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { fleetAccounts } from "../../../fleetctl/nats/accounts.ts";
import { runFleetctl } from "../../../fleetctl/run_fleetctl.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { memoryWorld } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";
import { type Link, startSlowLink } from "../../../testing/servers/slow_link.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const INFO = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));
const ACCOUNTS = fleetAccounts({
  programs: [{ user: "admin", password: "x" }],
  devices: [{ deviceId: "d", password: "x" }],
});

/** A server, and the log service of the device `d`. Without accounts, it is a development server. */
async function startFleet(accounts?: string, link?: Link) {
  await using stack = new AsyncDisposableStack();
  const config = accounts === undefined ? "" : `accounts: ${accounts}\n`;
  const server = stack.adopt(await startNatsServer({ config }), (started) => started.stop());
  const auth = (user: string) => ({ kind: "password", user, password: { value: "x" } } as const);
  const admin = stack.adopt(await openTestBus(server, { auth: auth("admin") }), (bus) => bus.close());
  await admin.ensureBuckets(BUCKET_SPECS, 1, 1);
  const report = async (logs?: boolean, hostLogs?: boolean) =>
    await (await admin.bucket(BUCKETS.deviceInfo)).put("d", bytesOf({ ...INFO, logs, hostLogs }));
  await report(true);
  const { port } = link === undefined ? server : stack.use(await startSlowLink(server.port, link));
  const url = `nats://127.0.0.1:${port}`;
  const bus = stack.adopt(await openTestBus({ url }, { auth: auth("d"), deviceId: "d" }), (opened) => opened.close());
  const statuses: unknown[] = [];
  bus.onStatus((status) => statuses.push(status));
  const root = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path));
  const settings = agentConfig({ deviceId: "d", root, nats: { servers: [server.url] } }, "");
  const { log, service } = deviceLogs(settings, null, {
    clock: systemClock,
    fileSystem: osFileSystem,
    log: silentLogger,
  });
  async function serve(): Promise<AsyncDisposable> {
    const ending = new AbortController();
    const serving = service?.serve(bus, ending.signal);
    await bus.flush(30_000);
    return { [Symbol.asyncDispose]: async () => await (ending.abort(), serving) };
  }
  const file = stack.adopt(await Deno.makeTempFile(), (path) => Deno.remove(path));
  await Deno.writeTextFile(file, "x");
  const owned = stack.move();
  return {
    logs: `--server ${server.url} --user admin --password-file ${file} logs`,
    connection: { servers: [server.url], serversFrom: "--server", auth: auth("admin"), timeoutMs: 30_000 } as const,
    admin,
    log,
    report,
    serve,
    statuses,
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

Deno.test("fleetctl logs", async (t) => {
  await using fleet = await startFleet(JSON.stringify(ACCOUNTS));
  const { log, logs } = fleet;
  log.info("first");
  log.warn("second");

  await t.step("prints the agent's lines with their times", async () => {
    await using _ = await fleet.serve();
    assertMatch(await succeeds(`${logs} d`), /^\S+Z INFO {2}first\n\S+Z WARN {2}second\n$/);
    assertMatch(await succeeds(`${logs} d --tail 1 --since 1h`), /^\S+Z WARN {2}second\n$/);
    const [first = ""] = (await succeeds(`${logs} d`)).split(" ");
    assertMatch(await succeeds(`${logs} d --since ${first} --until ${first}`), /^\S+Z INFO {2}first\n/);
    assertMatch(await succeeds(`${logs} d --since 2020-01-31T13:00+01:00 --tail all`), /first\n.*second\n$/);
    assertEquals(await succeeds(`${logs} d --until 1h`), "");
    await fails(`${logs} d web/app`, 3, "Podman is not enabled");
  });
  await t.step("takes a host name, and a deployment that has one container", async () => {
    await using _ = await fleet.serve();
    const store = new EmbeddedStore(await fleet.admin.bucket(BUCKETS.resources));
    const created = await store.create("Device", { name: "d", labels: {}, spec: { groups: [] } });
    assert(created.ok);
    const status = sampleDeviceStatus({ inventory: { hostName: "till-1" } });
    await store.replaceStatus("Device", "d", status, created.resource.metadata.resourceVersion);
    await store.create("FleetDeployment", { name: "pos", labels: {}, spec: deployment({ name: "pos" }).spec });
    assertEquals(await succeeds(`${logs} till-1`), await succeeds(`${logs} d`));
    await fails(`${logs} TILL-1 pos`, 3, "showing d,", "Podman is not enabled");
  });
  await t.step("follows a log through an outage, and repeats no line", async () => {
    const [terminal, ending] = [new MemoryTerminal(), new AbortController()];
    const changes = { signal: ending.signal, resolveConnection: () => Promise.resolve(fleet.connection) };
    const online = await fleet.serve();
    const following = runFleetctl(["logs", "d", "-f"], memoryWorld(await MemoryFleet.open(), terminal, changes));
    await waitUntil("the first lines", () => terminal.stdout !== "");
    await online[Symbol.asyncDispose]();
    log.info("third");
    await waitUntil("the outage", () => terminal.stderr.includes("it is offline; still trying"));
    await using _ = await fleet.serve();
    await waitUntil("the new line", () => terminal.stdout.includes("third"));
    ending.abort();
    assert(await following.catch((error) => error === ending.signal.reason));
    assertEquals(terminal.stdout.match(/\w+$/gm), ["first", "second", "third"]);
  });
  await t.step("asks the updater for a log of the host", async () => {
    await using _ = await fleet.serve();
    await fleet.report(true, true);
    await fails(`${logs} d --host kernel --previous`, 1, "its updater does not answer");
  });
  await t.step("says why a device cannot answer", async () => {
    await fails(`${logs} d`, 5, "Cannot read the logs of d: it is offline\n");
    await fails(`${logs} other`, 3, "no agent has reported", "fleetctl get devices --search other");
    await fleet.report(false);
    await fails(`${logs} d`, 6, "switched off");
    await fails(`${logs} d --host kernel`, 6, "switched off");
    await fleet.report();
    await fails(`${logs} d`, 1, "too old");
  });
  await t.step("refuses a wrong command line", async () => {
    for (
      const words of [
        "web",
        "web/a/b",
        "web/A",
        "--previous",
        "web/a -p -f",
        "--tail many",
        "--until 1h -f",
        "--since 1h --until 2h",
        "--until 2026-01-31T12:00",
        "--until 2026-02-30T12:00Z",
        "--since today",
        "--host ssh",
        "web/a --host agent",
      ]
    ) {
      await fails(`${logs} d ${words}`, 2);
    }
  });
});

Deno.test("fleetctl logs --follow takes an answer that needs longer than its timeout", async () => {
  await using fleet = await startFleet(JSON.stringify(ACCOUNTS), { bytesPerMs: 10, roundTripMs: 0 });
  await using _ = await fleet.serve();
  fleet.log.info("first");
  const [terminal, ending] = [new MemoryTerminal(), new AbortController()];
  const resolveConnection = () => Promise.resolve({ ...fleet.connection, timeoutMs: 3_000 });
  const world = memoryWorld(await MemoryFleet.open(), terminal, { signal: ending.signal, resolveConnection });
  const following = runFleetctl(["logs", "d", "-f"], world);
  await waitUntil("the first line", () => terminal.stdout !== "");
  for (let line = 1; line <= 100; line++) fleet.log.info(`${"x".repeat(350)} ${line}`);
  await waitUntil("the last line", () => terminal.stdout.includes("x 100"), 60_000);
  ending.abort();
  await following.catch(() => {});
  assertMatch(terminal.stderr, /no answer in 3 s/);
  assertEquals(terminal.stdout.match(/ \d+$/gm)?.length, 100);
});

Deno.test("fleetctl logs names a server with earlier accounts, on which the agent meets no error", async () => {
  const earlier = JSON.stringify(ACCOUNTS, (key, value) => {
    if (key === "fleet.probe.answers") return undefined;
    const isList = ["allow", "imports", "exports"].includes(key);
    return isList ? value.filter((item: unknown) => !JSON.stringify(item).includes("fleet.answer")) : value;
  });
  await using fleet = await startFleet(earlier);
  await using _ = await fleet.serve();
  await fails(`${fleet.logs} d`, 1, "an earlier version configured the NATS server");
  assertEquals(fleet.statuses, []);
});

Deno.test("fleetctl logs works on a server without accounts", async () => {
  await using fleet = await startFleet();
  await using _ = await fleet.serve();
  fleet.log.info("ready");
  assertMatch(await succeeds(`${fleet.logs} d`), /INFO {2}ready\n$/);
});
