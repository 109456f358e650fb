import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { LOG_ANSWER_MAX_BYTES, logAnswer, type LogRequest } from "../../contracts/containers/logs.ts";
import type { Service } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { engineError } from "../podman/engine_error.ts";
import { rerunOf } from "../workloads/container_labels.ts";
import { AgentLines } from "./agent_lines.ts";
import type { ContainerOutput, OwnContainer } from "./container_output.ts";
import { LastWords } from "./last_words.ts";
import { LogService } from "./log_service.ts";

const APP = { deployment: "web", name: "app" };
const NO_HOST = () => Promise.resolve({ lines: [] });
const NEVER = new AbortController().signal;

function device() {
  const clock = { ...systemClock, nowMs: () => time.ms };
  const time = { ms: 1_000_000 };
  const agent = new AgentLines(clock);
  const log = agent.wrapLogger(silentLogger, "info");
  const containers = new Map<string, OwnContainer>();
  const output: ContainerOutput = { open: (name) => Promise.resolve(containers.get(name) ?? null) };
  const fileSystem = new MemoryFileSystem();
  const lastWords = new LastWords({ directory: "/words", output, fileSystem, clock, log });
  const service = new LogService({
    deviceId: "d",
    host: NO_HOST,
    agent,
    containers: { output, lastWords },
    clock,
    log,
  });
  function add(name: string, texts: readonly string[], changes: Partial<OwnContainer> = {}): void {
    const [deployment = "", container = ""] = name.split(/[._]/);
    containers.set(name, {
      id: "0123456789abcdef",
      owner: { deviceId: "d", deploymentId: "", deployment, container, generation: 2, specs: {} },
      hasRun: true,
      exitCode: 3,
      read: async (tail) => ({
        lines: texts.map((text, at) => ({ atUs: at + 1, text })).slice(-tail),
        isCut: false,
        cursorUs: texts.length,
      }),
      ...changes,
    });
  }
  /** Through the wire's decoder, which enforces the limits. */
  async function ask(request: Partial<LogRequest> = {}) {
    const sent = await service.answer(bytesOf({ schema: 1, tail: 100, ...request }), NEVER);
    const answer = decodeBytes(logAnswer, bytesOf(sent), LOG_ANSWER_MAX_BYTES);
    return { ...answer, texts: answer.lines.map(({ text }) => text) };
  }
  return { add, ask, containers, fileSystem, lastWords, log, service, time };
}

Deno.test("LogService selects the agent's lines by number, age and cursor", async () => {
  const { ask, log, time } = device();
  log.info("old");
  time.ms += 60_000;
  log.debug("below the level");
  log.child({ step: "nats" }).warn("new", { password: "hunter2" });
  assertEquals((await ask()).texts, ["INFO  old", "WARN  new step=nats password=[redacted]"]);
  assertEquals((await ask({ tail: 1 })).texts, (await ask({ sinceS: 59 })).texts);
  const { cursorUs, texts } = await ask({ tail: 0 });
  assertEquals(texts, []);
  log.info("in the same millisecond");
  assertEquals((await ask({ afterUs: cursorUs })).texts, ["INFO  in the same millisecond"]);
});

Deno.test("LogService follows the agent's lines through a step of the clock in either direction", async () => {
  const { ask, log, time } = device();
  let { cursorUs } = await ask();
  for (const byMs of [0, -600_000, 1, 3_600_000]) {
    time.ms += byMs;
    log.info(`after ${byMs}`);
    const answer = await ask({ afterUs: cursorUs });
    assertEquals(answer.texts, [`INFO  after ${byMs}`]);
    cursorUs = answer.cursorUs;
  }
});

Deno.test("LogService sends the end of a long line that is still being written", async () => {
  const { add, ask } = device();
  const lines = [{ atUs: 1, text: `${"😀".repeat(9_000)}\rcopying 99%`, isPartial: true }];
  add("web.app", [], { read: () => Promise.resolve({ lines, isCut: false, cursorUs: 1 }) });
  const [text = ""] = (await ask({ container: APP })).texts;
  assert(text.startsWith("…😀") && text.endsWith("copying 99%") && text.isWellFormed(), text);
});

Deno.test("LogService sends the newest lines that fit, as printable text", async () => {
  const { add, ask } = device();
  add("web.app", [...Array(200).fill("\0€".repeat(5_000)), "\x1b[31mred\x1b[0m\tbell\x07 https://u:p@host/"]);
  const { cut, texts } = await ask({ container: APP, tail: 2_000 });
  assertEquals([cut, texts.at(-1)], [true, "red\tbell\\u0007 https://[redacted]@host/"]);
  assertEquals([texts[0]?.length, texts[0]?.at(-1)], [4_096, "…"]);
  assertEquals((await ask({ container: APP, tail: 2 })).cut, undefined);
});

Deno.test("LogService reads a replacement once it has started", async () => {
  const { add, ask } = device();
  add("web.app", ["old"]);
  for (const hasRun of [false, true]) {
    add("web.app_next", ["new"], { hasRun });
    assertEquals((await ask({ container: APP })).texts, [hasRun ? "new" : "old"]);
  }
});

Deno.test("LogService refuses a path, too many lines and an unknown container", async () => {
  const { ask } = device();
  const refusals = [
    [{ container: { ...APP, name: "../x" } }, "Unavailable", "container.name"],
    [{ tail: 2_001 }, "Unavailable", "tail"],
    [{ container: APP }, "NotFound", "no container web/app"],
    [{ container: APP, previous: true }, "NotFound", "no lines of an earlier web/app"],
  ] as const;
  for (const [request, reason, message] of refusals) {
    const { refusal } = await ask(request);
    assertEquals(refusal?.reason, reason);
    assertStringIncludes(refusal?.message ?? "", message);
  }
});

Deno.test("LogService points to the journal for a container that logs there", async () => {
  const { add, ask, lastWords } = device();
  add("web.app", [], { read: () => Promise.resolve(null) });
  assertStringIncludes((await ask({ container: APP })).refusal?.message ?? "", "journalctl CONTAINER_ID=0123456789ab");
  await lastWords.save("web.app");
  assertStringIncludes((await ask({ container: APP, previous: true })).origin ?? "", "logged to the device's journal");
});

Deno.test("LogService ignores a foreign reply subject, and turns away a ninth request", async () => {
  const answers: string[] = [];
  const serve = async ({ onRequest }: Service) => {
    for (
      const reply of [
        "",
        "$JS.ACK.x",
        "fleet.answer.d2.x",
        ...Array.from({ length: 9 }, (_, id) => `fleet.answer.d.${id}`),
      ]
    ) {
      const respond = (data: Uint8Array) => answers.push(decodeBytes(logAnswer, data, 1_024).refusal?.message ?? "ok");
      onRequest({ data: bytesOf({ schema: 1, tail: 1 }), reply, header: () => "", respond });
    }
  };
  await device().service.serve({ serve, flush: () => Promise.resolve() }, NEVER);
  assertEquals(answers, ["it is busy with 8 other requests", ...Array(8).fill("ok")]);
});

Deno.test("LogService ignores a repeated request until its answer has left, and sends one answer at a time", async () => {
  const events: string[] = [];
  let ask = (_id: string) => {};
  const flush = async () => {
    if (events.length === 1) ask("first");
    await null;
    events.push("left");
  };
  const serve = async ({ onRequest }: Service) => {
    const data = bytesOf({ schema: 1, tail: 1 });
    ask = (id) => onRequest({ data, reply: `fleet.answer.d.${id}`, header: () => "", respond: () => events.push(id) });
    for (const id of ["first", "first", "second"]) ask(id);
  };
  await device().service.serve({ serve, flush }, NEVER);
  assertEquals(events, ["first", "left", "second", "left"]);
});

Deno.test("LastWords keeps the last container of each name that has run, for 64 names", async () => {
  const { add, ask, fileSystem, lastWords } = device();
  for (const [text, hasRun] of [["healthy", true], ["fatal", true], ["rehearsal", false]] as const) {
    add("web.app_next", [text], { hasRun });
    await lastWords.save("web.app_next");
  }
  for (let others = 0; others < 64; others++) {
    const { origin, texts } = await ask({ container: APP, previous: true });
    assertEquals(texts, ["fatal"]);
    assert(origin?.startsWith("generation 2, which exited with code 3"), origin);
    add(`web.other${others}`, ["x"]);
    await lastWords.save(`web.other${others}`);
  }
  assertEquals([await lastWords.read(APP), (await fileSystem.list("/words")).length], [null, 64]);
});

Deno.test("a job's log is that of its failed rerun until it runs again, and --previous keeps the failed change", async () => {
  const { add, ask, containers, lastWords } = device();
  const owner = rerunOf({
    deviceId: "d",
    deploymentId: "",
    ...APP,
    container: APP.name,
    generation: 1,
    specs: { v1: "" },
  });
  async function runAndRemove(text: string, changes: Partial<OwnContainer> = {}): Promise<void> {
    add("web.app_next", [text], changes);
    await lastWords.save("web.app_next");
    containers.delete("web.app_next");
  }
  add("web.app", ["migrated"], { startedAt: "2026-06-01T00:00:00Z" });
  await runAndRemove("fatal");
  await runAndRemove("unknown revision", { owner });
  const { origin, texts } = await ask({ container: APP });
  assertEquals(texts, ["unknown revision"]);
  assert(origin?.startsWith("the failed rerun of generation 1, which exited with code 3"), origin);

  await runAndRemove("restored", { owner, exitCode: 0 });
  assertEquals((await ask({ container: APP })).texts, ["migrated"]);

  await runAndRemove("unknown revision", { owner });
  add("web.app", ["restarted"], { startedAt: "2026-06-02T00:00:00Z" });
  assertEquals((await ask({ container: APP })).texts, ["restarted"]);
  assertEquals((await ask({ container: APP, previous: true })).texts, ["fatal"]);
});

Deno.test("LastWords claims no clean exit, since a restart resets the code", async () => {
  const { add, ask, lastWords } = device();
  add("web.app", ["fatal"], { exitCode: 0 });
  await lastWords.save("web.app");
  const { origin } = await ask({ container: APP, previous: true });
  assert(origin?.startsWith("generation 2, which was removed at"), origin);
});

Deno.test("LastWords names the exit code of an earlier run if a restart has reset the code", async () => {
  const { add, ask, lastWords } = device();
  add("web.app", ["fatal"], { exitCode: 0 });
  await lastWords.save("web.app", { failedWith: 7 });
  const { origin } = await ask({ container: APP, previous: true });
  assert(origin?.startsWith("generation 2, which last failed with exit code 7 and was removed at"), origin);
});

Deno.test("LastWords does not report the agent's own stop as the container's failure", async () => {
  const { add, ask, lastWords } = device();
  for (
    const [exitCode, ending, text] of [
      [137, { failedWith: 3, wasStopped: true }, "last failed with exit code 3 and was removed"],
      [143, { wasStopped: true }, "was removed"],
      [3, { wasStopped: true }, "exited with code 3 and"],
      [137, { failedWith: 3 }, "exited with code 137 and"],
    ] as const
  ) {
    add("web.app", ["fatal"], { exitCode });
    await lastWords.save("web.app", ending);
    const { origin } = await ask({ container: APP, previous: true });
    assert(origin?.startsWith(`generation 2, which ${text}`), origin);
  }
});

Deno.test("LastWords only warns if it cannot save", async () => {
  const { add, ask, lastWords } = device();
  add("web.app", [], { read: () => Promise.reject(engineError("E_ENGINE_UNREACHABLE", "gone")) });
  await lastWords.save("web.app");
  assertEquals((await ask()).texts, ["WARN  cannot keep a container's last lines id=web.app error=gone"]);
});
