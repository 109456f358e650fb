/**
 * The way from the agent through the updater's socket to the real journalctl, which reads a sample journal of two boots.
 * To change the sample, print it with `journalctl --file F -o export`, and give the edited text to systemd-journal-remote.
 */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { dirname } from "node:path";
import { gunzipSync } from "node:zlib";
import { agentConfig } from "../../../agent/config.ts";
import { deviceLogs } from "../../../agent/logs/device_logs.ts";
import { withoutSecrets } from "../../../agent/logs/without_secrets.ts";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import {
  LOG_ANSWER_MAX_BYTES,
  LOG_LINE_MAX_CHARS,
  logAnswer,
  type LogRequest,
} from "../../../contracts/containers/logs.ts";
import { SimulatedJournal } from "../../../demo/simulation/simulated_journal.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { updaterStateOf } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { proxyPasswords } from "../../../updater/host_logs/entry_lines.ts";
import { HostLogService } from "../../../updater/host_logs/host_log_service.ts";
import { journalctl } from "../../../updater/host_logs/journalctl.ts";
import type { JournalEntry, SystemJournal } from "../../../updater/host_logs/system_journal.ts";
import { refuse } from "../../../updater/machine/refusal.ts";
import { systemTool } from "../../../updater/services/systemd/system_tool.ts";
import { serveUpdaterSocket, type UpdaterHandlers } from "../../../updater/socket/server.ts";
import { codeOf, rawExchange } from "../updater/raw_client.ts";

const [FIRST_BOOT, SECOND_BOOT] = ["a".repeat(32), "b".repeat(32)];
const SAMPLE = new URL("../../../testing/samples/journal/two_boots.journal.gz", import.meta.url);
const STATE = updaterStateOf({ transaction: null, history: [] }, { updaterVersion: "1.0.0", capabilities: [] });

/** An agent's log service and an updater's socket. The test sets `updater.logs` to what the updater reads. */
async function startDevice() {
  const root = await Deno.makeTempDir();
  const config = agentConfig({ deviceId: "d", root, nats: { servers: ["nats://127.0.0.1:1"] } }, "");
  const path = config.paths.updaterSocket;
  const secrets = `${root}/.local/share/containers/storage/secrets/filedriver/secretsdata.json`;
  for (const file of [path, secrets]) await Deno.mkdir(dirname(file), { recursive: true });
  await Deno.writeTextFile(secrets, JSON.stringify({ id: btoa("s3cret-value") }));
  const passwords = proxyPasswords((name) => name === "https_proxy" ? "http://shop:p%40ss%2Fword@proxy:3128" : "");
  const serviceOf = (journal: SystemJournal | null) => new HostLogService({ journal, passwords, clock: systemClock });
  const updater: { logs: Pick<HostLogService, "answer"> } = { logs: serviceOf(null) };
  const stop = new AbortController();
  const { finished } = serveUpdaterSocket({
    path,
    mode: 0o600,
    handlers: { status: () => Promise.resolve(STATE) } as UpdaterHandlers,
    hostLogs: { answer: (...args) => updater.logs.answer(...args) },
    log: silentLogger,
    signal: stop.signal,
  });
  const ports = { clock: systemClock, fileSystem: osFileSystem, log: silentLogger };
  const { service } = deviceLogs(config, `${root}/no-podman.sock`, ports, undefined, root);
  async function ask(request: Partial<LogRequest>) {
    const sent = await service?.answer(bytesOf({ schema: 2, tail: 100, ...request }), new AbortController().signal);
    const answer = decodeBytes(logAnswer, bytesOf(sent ?? {}), LOG_ANSWER_MAX_BYTES);
    return { ...answer, texts: answer.lines.map(({ text }) => text) };
  }
  const stopUpdater = async () => await (stop.abort(), finished);
  return {
    ask,
    path,
    root,
    secrets,
    updater,
    stopUpdater,
    use: (journal: SystemJournal) => updater.logs = serviceOf(journal),
    [Symbol.asyncDispose]: () => stopUpdater().then(() => Deno.remove(root, { recursive: true })),
  };
}

const lacksJournalctl = findProgram("journalctl", "/usr/bin:/bin") === null;

Deno.test({
  name: `the updater reads each host log with journalctl${lacksJournalctl ? " (skipped: no journalctl here)" : ""}`,
  ignore: lacksJournalctl,
}, async () => {
  await using device = await startDevice();
  const file = `${device.root}/sample.journal`;
  await Deno.writeFile(file, gunzipSync(await Deno.readFile(SAMPLE)));
  const tool = systemTool(systemClock);
  const boot = (id: string) =>
    device.use(journalctl((program, args, ...limits) => tool(program, [`--file=${file}`, ...args], ...limits), id));
  const texts = async (request: Partial<LogRequest>) => (await device.ask(request)).texts;
  boot(SECOND_BOOT);
  const firstRun = ["INFO  ready version=1.0.0", "fleet-agent.service: Failed with result 'oom-kill'."];
  const secondRun = ["-- the device booted --", "Error: key [redacted]", "    at main"];
  assertEquals(await texts({ host: "agent" }), [...firstRun, ...secondRun]);
  const earlier = await device.ask({ host: "agent", previous: true });
  assertEquals(earlier.texts, firstRun);
  assertEquals(await texts({ host: "agent", afterHostCursor: earlier.hostCursor ?? "" }), secondRun);
  assertEquals(await texts({ host: "kernel" }), ["Linux version 6.1.0-2"]);
  assertEquals(await texts({ host: "kernel", previous: true, tail: 1 }), ["Out of memory: Killed process 812 (till)"]);
  assertEquals(await texts({ host: "updater" }), ["trying 2.0.0", `${"x".repeat(LOG_LINE_MAX_CHARS - 1)}…`]);
  assertEquals(await texts({ host: "system-upgrade" }), [
    "(Reading database ... 100%",
    "Err:1 http://[redacted]@proxy:3128 refused [redacted]",
    "Proxy-Authorization: [redacted]",
  ]);
  const backwards = async (request: Partial<LogRequest>): Promise<string[]> => {
    const { earlier: before, texts } = await device.ask(request);
    return before === undefined ? texts : [...await backwards({ ...request, before }), ...texts];
  };
  for (const tail of [1, 2, 3]) assertEquals(await backwards({ host: "agent", tail }), [...firstRun, ...secondRun]);
  assertEquals(await backwards({ host: "agent", previous: true, tail: 1 }), firstRun);
  assertEquals(await backwards({ host: "kernel", tail: 1 }), ["Linux version 6.1.0-2"]);
  const untilUs = (await device.ask({ host: "kernel", previous: true })).lines.at(-1)?.atUs ?? 0;
  assertEquals(await texts({ host: "kernel", untilUs, tail: 1 }), ["Out of memory: Killed process 812 (till)"]);
  assertMatch((await device.ask({ host: "agent", before: "1/--merge" })).refusal?.message ?? "", /not a position/);
  for (const empty of [{ host: "updater", previous: true }, { host: "kernel", sinceS: 0 }] as const) {
    const { lines, refusal } = await device.ask(empty);
    assertEquals([lines, refusal], [[], undefined]);
  }
  boot(FIRST_BOOT);
  assertEquals((await device.ask({ host: "kernel", previous: true })).refusal?.reason, "NotFound");
  await Deno.remove(file);
  assertMatch((await device.ask({ host: "kernel" })).refusal?.message ?? "", /journalctl failed/);
});

Deno.test("a device says why it cannot send a host log", async () => {
  await using device = await startDevice();
  const why = async () => (await device.ask({ host: "kernel", previous: true })).refusal?.message ?? "";
  assertMatch(await why(), /without systemd/);
  // With a journal in memory, journalctl prints nothing and succeeds.
  const silent = { end: "exit", exitCode: 0, stdout: new Uint8Array(), message: "" } as const;
  device.use(journalctl(() => Promise.resolve(silent), SECOND_BOOT));
  assertMatch(await why(), /no previous boot.*in memory/);
  device.updater.logs = { answer: () => Promise.resolve({ ok: false, error: refuse("E_REQUEST_INVALID", "request") }) };
  assertMatch(await why(), /updater is too old/);
  const unit = JSON.stringify({ protocol: 1, request: "logs", log: "ssh.service", tail: 1 });
  device.use(journalctl(() => Promise.resolve(silent), SECOND_BOOT));
  assertEquals(codeOf(await rawExchange(device.path, unit)), "E_REQUEST_INVALID");
  await device.stopUpdater();
  assertMatch(await why(), /updater does not answer/);
});

Deno.test("a device sends its host logs without a secret although Podman's secrets cannot be read", async () => {
  await using device = await startDevice();
  const logged = JSON.stringify({ time: "2026-01-01T00:00:00.000Z", level: "warn", message: "disk error" });
  const use = (...messages: string[]) => {
    const entries = messages.map((message, index) => ({ cursor: `${index}`, bootId: "b", atUs: 1, message }));
    device.use({ read: () => Promise.resolve({ entries: entries.toReversed() }) });
  };
  const damages = {
    zeroed: () => Deno.writeFile(device.secrets, new Uint8Array(64)),
    empty: () => Deno.writeTextFile(device.secrets, ""),
    unreadable: () => Deno.remove(device.secrets).then(() => Deno.mkdir(device.secrets)),
  };
  await Deno.truncate(device.secrets, (await Deno.stat(device.secrets)).size - 2);
  use("Killed process 812 (s3cret-value)");
  assertEquals((await device.ask({ host: "kernel" })).texts, ["Killed process 812 ([redacted])"]);
  for (const [name, damage] of Object.entries(damages)) {
    await damage();
    use("I/O error, dev mmcblk0");
    for (const host of ["kernel", "updater", "system-upgrade"] as const) {
      assertEquals((await device.ask({ host })).texts, ["I/O error, dev mmcblk0"], name);
    }
    use(logged, "fleet-agent.service: Failed with result 'exit-code'.", "Error: key s3cret-value");
    const { texts } = await device.ask({ host: "agent" });
    assertEquals(texts.slice(0, 2), ["WARN  disk error", "fleet-agent.service: Failed with result 'exit-code'."], name);
    assertMatch(texts[2] ?? "", /^\[redacted\] \(this line cannot be checked for secrets: .*secretsdata\.json/);
    await assertRejects(
      () => withoutSecrets([{ text: "a container's line" }], dirname(dirname(dirname(device.secrets))), osFileSystem),
      Error,
      "Cannot hide the values of secrets",
    );
  }
});

Deno.test("a slow read of the journal holds up no other request, and returns its newest lines", async () => {
  await using device = await startDevice();
  const [begun, late] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const entry = { __CURSOR: "c", __REALTIME_TIMESTAMP: "1", _BOOT_ID: SECOND_BOOT, MESSAGE: "newest" };
  device.use(journalctl(async () => {
    begun.resolve();
    await late.promise;
    const stdout = new TextEncoder().encode(`${JSON.stringify(entry)}\n{"__CURS`);
    return { end: "late", exitCode: -1, stdout, message: "" };
  }, SECOND_BOOT));
  const reading = device.ask({ host: "kernel" });
  await begun.promise;
  assertEquals(codeOf(await rawExchange(device.path, JSON.stringify({ protocol: 1, request: "status" }))), "ok");
  assertMatch((await device.ask({ host: "agent" })).refusal?.message ?? "", /still reading another log/);
  late.resolve();
  const answer = await reading;
  assertEquals([answer.texts, answer.late], [["newest"], true]);
});

Deno.test("a follower gets each line once although all have the same time, and a full answer says so", async () => {
  await using device = await startDevice();
  const entries: JournalEntry[] = [];
  device.use({ read: ({ count }) => Promise.resolve({ entries: entries.slice(0, count) }) });
  const add = (message: string) => entries.unshift({ cursor: `${entries.length}`, bootId: "b", atUs: 1, message });
  let cursor = {};
  for (const count of [1, 0, 19, 20, 21, 300]) {
    const added = Array.from({ length: count }, (_, index) => `${count} ${index}`);
    added.forEach(add);
    const { hostCursor, texts } = await device.ask({ host: "kernel", tail: 2_000, ...cursor });
    assertEquals(texts, added);
    cursor = { afterHostCursor: hostCursor };
  }
  for (let line = 0; line < 1_000; line++) add("x".repeat(2_000));
  add("last");
  const { cut, texts } = await device.ask({ host: "kernel", tail: 2_000 });
  assertEquals([cut, texts.at(-1)], [true, "last"]);
});

Deno.test("the demo's journal has a previous boot only after a reboot", async () => {
  await using device = await startDevice();
  device.use(await SimulatedJournal.open(device.root, FIRST_BOOT, "1"));
  assertEquals((await device.ask({ host: "kernel", previous: true })).refusal?.reason, "NotFound");
  device.use(await SimulatedJournal.open(device.root, SECOND_BOOT, "2"));
  assertEquals((await device.ask({ host: "kernel" })).texts[0], "Linux version 2");
  assertEquals((await device.ask({ host: "kernel", previous: true })).texts[0], "Linux version 1");
  await Deno.writeTextFile(`${device.root}/updater.log`, "started\n");
  assertEquals((await device.ask({ host: "updater" })).texts, ["started"]);
});
