/**
 * Prints a device's log, with a note on any lines that are left out.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { HOST_LOG_TIMEOUT_MS } from "../../contracts/updater/host_logs.ts";
import {
  type ContainerPath,
  HOST_LOGS_SCHEMA,
  LOG_LINES_MAX,
  type LogAnswer,
  type LogLine,
  type LogRequest,
  LOGS_SCHEMA,
} from "../../contracts/containers/logs.ts";
import { systemClock } from "../../lib/deadline.ts";
import { printableLogLine } from "../../lib/printable.ts";
import { age } from "../display/format.ts";
import { askForLogs, requireLogs } from "./device_logs.ts";
import type { DeviceLink, RequestOutput } from "./device_requests.ts";
import { type LogsOptions, TAIL_DEFAULT } from "./log_options.ts";
import { type LogTime, readLogPages } from "./log_pages.ts";

/** Pause between the requests of `--follow`, in ms. */
const FOLLOW_PAUSE_MS = 1_000;
/**
 * If the device's clock differs from this machine's by at least this many ms, the command tells the user. It does so
 * only if `--since` or `--until` is an absolute time.
 */
const CLOCK_NOTE_MS = 60_000;
const FULL_ANSWER = "the answer is full, so older lines are left out";
const SLOW_JOURNAL = "the device is reading its journal slowly, so older lines are left out";

/**
 * Moves an absolute time to the last microsecond of its millisecond. Log lines have times in microseconds, but are
 * printed with milliseconds. Without this, passing a line's printed time to `--until` could exclude that line.
 */
function toEndOfMillisecond(time: LogTime | undefined): LogTime | undefined {
  return time !== undefined && "atUs" in time ? { atUs: time.atUs + 999 } : time;
}

function omissionText({ earlier, hostCursor }: LogAnswer): string {
  if (earlier !== undefined) return "older lines are left out, because there are too many; read them with --until";
  if (hostCursor !== undefined) return "older lines are left out: the updater is too old, or the journal is damaged";
  return "older lines are left out, because the log was emptied or replaced meanwhile";
}

interface LogSource {
  readonly link: DeviceLink;
  readonly device: string;
  readonly container: ContainerPath | undefined;
  /** How long the network may take for each answer. */
  readonly timeoutMs: number;
  /** Ends `follow`. */
  readonly signal?: AbortSignal;
}

/** Asks a device for the lines that the options select, and prints them. */
export async function showLogs(
  { container, device, link, signal, timeoutMs }: LogSource,
  { follow, host, previous, since, tail, timestamps, until }: LogsOptions,
  output: RequestOutput,
): Promise<void> {
  await requireLogs(link, device);
  const waitMs = timeoutMs + (host === undefined ? 0 : HOST_LOG_TIMEOUT_MS);
  const schema = host === undefined ? LOGS_SCHEMA : HOST_LOGS_SCHEMA;
  const read = (request: Omit<LogRequest, "schema">, id?: string) =>
    askForLogs(link, device, defined({ schema, container, host, previous, ...request }), waitMs, id);
  async function show(lines: readonly LogLine[]): Promise<void> {
    const time = (atUs: number) => timestamps || !container ? `${new Date(atUs / 1_000).toISOString()} ` : "";
    for (let start = 0; start < lines.length; start += LOG_LINES_MAX) {
      const part = lines.slice(start, start + LOG_LINES_MAX);
      await output.out(part.map(({ atUs, text }) => `${time(atUs)}${printableLogLine(text)}\n`).join(""));
    }
  }

  const query = { tail: tail ?? (since ? Infinity : TAIL_DEFAULT), since, until: toEndOfMillisecond(until) };
  const askedAtMs = systemClock.nowMs();
  const { failure, lines, newest, oldest } = await readLogPages(device, read, query);
  if (newest.origin !== undefined) await output.note(`the last lines of ${newest.origin}`);
  const isAbsolute = [since, until].some((time) => time !== undefined && "atUs" in time);
  const skewMs = (newest.nowUs ?? 0) / 1_000 - askedAtMs;
  if (isAbsolute && Math.abs(skewMs) >= CLOCK_NOTE_MS) {
    const side = skewMs < 0 ? "behind" : "ahead of";
    await output.note(`times are by the device's clock, which is ${age(Math.abs(skewMs))} ${side} this machine's`);
  }
  if (failure === undefined && lines.length < query.tail) {
    if (oldest.late) await output.note(SLOW_JOURNAL);
    else if (oldest.cut) await output.note(omissionText(oldest));
  }
  await show(lines);
  if (failure !== undefined) {
    await output.note("older lines are left out");
    throw failure;
  }
  if (host !== undefined && newest.hostCursor === undefined && !newest.late) {
    await output.note(`the device's journal has no ${host} lines${previous ? " from the previous boot" : ""}`);
  }
  let last = newest;
  let problem: string | undefined;
  let id = crypto.randomUUID();
  let askAtMs = systemClock.monotonicMs() + FOLLOW_PAUSE_MS;
  while (follow) {
    await systemClock.sleep(askAtMs - systemClock.monotonicMs(), signal);
    // Measure the pause from the start of the request, so that a request that times out is repeated at once. This keeps
    // the command listening. On a slow link, a late answer could otherwise arrive during the pause and be lost.
    askAtMs = systemClock.monotonicMs() + FOLLOW_PAUSE_MS;
    try {
      last = await read(defined({ tail: LOG_LINES_MAX, afterUs: last.cursorUs, afterHostCursor: last.hostCursor }), id);
      if (last.cut || last.lines.length === LOG_LINES_MAX) await output.note(FULL_ANSWER);
      if (last.late) await output.note(SLOW_JOURNAL);
      await show(last.lines);
      id = crypto.randomUUID();
      problem = undefined;
    } catch (error) {
      // Keep trying after most errors, because they are temporary. For example, the device is rebooting, or its
      // container is being replaced.
      if (!isFleetError(error) || error.code === "E_OUTPUT_CLOSED" || error.code === "E_BUS_CLOSED") throw error;
      if (error.message !== problem) await output.note(`${error.message}; still trying`);
      problem = error.message;
    }
  }
}
