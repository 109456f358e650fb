/** fleetctl's reading of many answers, against the agent's log service and real files. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { ContainerOutput, OwnContainer } from "../../../agent/logs/container_output.ts";
import type { HostOutput } from "../../../agent/logs/host_output.ts";
import { readLogFile } from "../../../agent/logs/log_file.ts";
import { LogService } from "../../../agent/logs/log_service.ts";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { LOG_ANSWER_MAX_BYTES, type LogAnswer, logAnswer } from "../../../contracts/containers/logs.ts";
import { type LogQuery, readLogPages } from "../../../fleet/requests/log_pages.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { inTempDir } from "../../../testing/temp_files.ts";
import { HostLogService } from "../../../updater/host_logs/host_log_service.ts";
import type { SystemJournal } from "../../../updater/host_logs/system_journal.ts";

const LINES = 7_000;
/** The device's clock is decades behind. Line N was written at second N of that day. */
const START_S = 86_400;
const NEVER = new AbortController().signal;
const SOURCES = { container: { container: { deployment: "web", name: "app" } }, journal: { host: "agent" } };

const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, index) => from + index);
const at = (line: number) => ({ atUs: 1e6 * (START_S + line) });
/** Lines 5,100 to 5,109 are from a boot without a clock. */
const ENTRIES = range(1, LINES).map((n) => (
  { cursor: `i=${n}`, bootId: "b", atUs: n >= 5_100 && n < 5_110 ? 1 : at(n).atUs, message: `${n} ${"x".repeat(200)}` }
));

async function device(directory: string, changeHost = (host: HostOutput) => host) {
  const path = `${directory}/ctr.log`;
  const records = ENTRIES.map(({ atUs, message }) => `${new Date(atUs / 1_000).toISOString()} stdout F ${message}\n`);
  await Deno.writeTextFile(path, records.join(""));
  const container = { hasRun: true, read: (tail, bounds) => readLogFile(path, tail, bounds) } as OwnContainer;
  const output: ContainerOutput = { open: () => Promise.resolve(container) };
  const journal: SystemJournal = {
    read: async ({ count, from = `i=${LINES}` }) => ({
      entries: ENTRIES.slice(0, +from.slice(2)).slice(-count).reverse(),
    }),
  };
  const updater = new HostLogService({ journal, passwords: [], clock: systemClock });
  let nowMs = at(LINES).atUs / 1_000;
  const service = new LogService({
    deviceId: "d",
    agent: { lines: [] },
    containers: { output, lastWords: { read: async () => null, readFailedRerun: async () => null } },
    host: changeHost(async (query) => {
      const answer = await updater.answer({ protocol: 1, request: "logs", ...query }, NEVER);
      assert(answer.ok && answer.log);
      return answer.log;
    }),
    clock: { ...systemClock, nowMs: () => nowMs },
    log: silentLogger,
  });
  return async (source: object, query: LogQuery, change = (answer: LogAnswer) => answer) => {
    nowMs = at(LINES).atUs / 1_000;
    const pages = await readLogPages("d", async (request) => {
      const sent = await service.answer(bytesOf({ schema: 2, ...source, ...request }), NEVER);
      // The link is slow.
      nowMs += 30_000;
      return change(decodeBytes(logAnswer, bytesOf(sent), LOG_ANSWER_MAX_BYTES));
    }, query);
    return { ...pages, numbers: pages.lines.map(({ text }) => parseInt(text)) };
  };
}

for (const [name, source] of Object.entries(SOURCES)) {
  Deno.test(`readLogPages() reaches any line of a ${name} by number, age or time, although the clock is wrong`, () =>
    inTempDir(async (directory) => {
      const read = await device(directory);
      const all = await read(source, { tail: Infinity });
      assertEquals([all.numbers, all.oldest.cut], [range(1, LINES), undefined]);
      const numbers = async (query: Partial<LogQuery>) => (await read(source, { tail: Infinity, ...query })).numbers;
      for (const tail of [1_999, 2_000, 2_001]) assertEquals(await numbers({ tail }), range(LINES - tail + 1, LINES));
      assertEquals(await numbers({ since: at(100), until: at(2_500) }), range(100, 2_500));
      assertEquals(await numbers({ since: { ageS: 6_000 }, until: { ageS: 5_990 } }), range(1_000, 1_010));
      assertEquals(await numbers({ since: at(2), until: at(50), tail: 3 }), [48, 49, 50]);
      const recent = await read(source, { tail: Infinity, since: { ageS: 2 } });
      assertEquals([recent.numbers, recent.oldest.cut], [range(LINES - 2, LINES), undefined]);
    }));
}

Deno.test("readLogPages() keeps the lines that it has when the device goes offline", () =>
  inTempDir(async (directory) => {
    let answers = 0;
    const { failure, numbers } = await (await device(directory))(SOURCES.container, { tail: Infinity }, (answer) => {
      if (++answers > 1) throw new FleetError("it is offline", { code: "E_DEVICE_OFFLINE" });
      return answer;
    });
    assertEquals([failure?.code, numbers.at(-1)], ["E_DEVICE_OFFLINE", LINES]);
  }));

Deno.test("readLogPages() says that an older agent or updater has left lines out", () =>
  inTempDir(async (directory) => {
    const read = await device(directory, (host) => async ({ log, tail }, signal) => {
      const found = await host({ log, tail }, signal);
      return { ...found, lines: found.lines.map(({ atUs, text }) => ({ atUs, text })) };
    });
    const { numbers, oldest } = await read(SOURCES.journal, { tail: 100, since: at(1), until: at(50) });
    assertEquals([numbers, oldest.cut], [[], true]);
    const older = ({ earlier: _earlier, nowUs: _nowUs, ...answer }: LogAnswer) => answer;
    await assertRejects(() => read(SOURCES.container, { tail: 1 }, older), Error, "its agent is too old");
  }));
