/**
 * Reads or prints a device's log, with a note on any lines that are left out.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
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
import { systemClock, withDeadline } from "../../lib/deadline.ts";
import { printableLogLine } from "../../lib/printable.ts";
import { age } from "../display/format.ts";
import { askForLogs, requireLogs } from "./device_logs.ts";
import { type DeviceLink, isHelpDesk, type RequestOutput } from "./device_requests.ts";
import { type LogsOptions, TAIL_DEFAULT } from "./log_options.ts";
import { type LogPages, type LogTime, readLogPages } from "./log_pages.ts";
import { recordRead } from "./request_records.ts";

/** Pause between the requests of `--follow`, in ms. */
const FOLLOW_PAUSE_MS = 1_000;
/**
 * If the device's clock differs from this machine's by at least this many ms, the command tells the user. It does so
 * only if `--since` or `--until` is an absolute time.
 */
const CLOCK_NOTE_MS = 60_000;
/** How long an administrator's lines wait for the record of the read, in ms. */
const RECORD_GRACE_MS = 1_000;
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
  /** Undefined for the log of the agent or the host. */
  readonly container: ContainerPath | undefined;
  /** Who reads, for the history. */
  readonly author: ChangeAuthor;
  /** How long the network may take for each answer. */
  readonly timeoutMs: number;
  /** Ends `follow`. */
  readonly signal?: AbortSignal;
}

/** Some lines of a log. */
export interface LogExcerpt {
  /** Oldest first. The texts are the device's, and may have control characters. */
  readonly lines: readonly LogLine[];
  /** Whether older lines that were asked for are left out. */
  readonly isCut: boolean;
  /** What people should know about the lines, such as why some are left out. */
  readonly notes: readonly string[];
}

/**
 * Asks a device for the lines that the options select, and records the read in the history.
 *
 * @throws {FleetError} like `requireLogs` and `askForLogs`; `E_NOT_RECORDED` for a help desk
 */
export async function readLogs(
  source: LogSource,
  options: Omit<LogsOptions, "follow" | "timestamps">,
): Promise<LogExcerpt> {
  const { failure, isCut, lines, notes } = await readExcerpt(source, options);
  if (failure !== undefined) throw failure;
  return { lines, isCut, notes };
}

function askerOf({ container, device, link, timeoutMs }: LogSource, { host, previous }: LogsOptions) {
  const waitMs = timeoutMs + (host === undefined ? 0 : HOST_LOG_TIMEOUT_MS);
  const schema = host === undefined ? LOGS_SCHEMA : HOST_LOGS_SCHEMA;
  return (request: Omit<LogRequest, "schema">, id?: string) =>
    askForLogs(link, device, defined({ schema, container, host, previous, ...request }), waitMs, id);
}

/** Runs `read` and records it. A help desk reads only once that is recorded. Others get a warning if that fails. */
async function recorded<T>({ author, device, link }: LogSource, notes: string[], read: () => Promise<T>): Promise<T> {
  const recording = recordRead(link, { device, author, what: "logs" });
  if (isHelpDesk(link)) return await recording.then(read);
  const failure = recording.then(() => undefined, errorText);
  try {
    return await read();
  } finally {
    const what = `record the request for the logs of ${device}`;
    const problem = await withDeadline(RECORD_GRACE_MS, what, () => failure).catch(errorText);
    if (problem !== undefined) notes.push(`warning: ${problem}`);
  }
}

async function readExcerpt(source: LogSource, options: LogsOptions): Promise<LogExcerpt & LogPages> {
  const { host, previous, since, tail, until } = options;
  await requireLogs(source.link, source.device);
  const notes: string[] = [];
  const query = { tail: tail ?? (since ? Infinity : TAIL_DEFAULT), since, until: toEndOfMillisecond(until) };
  const askedAtMs = systemClock.nowMs();
  const pages = await recorded(source, notes, () => readLogPages(source.device, askerOf(source, options), query));
  const { failure, lines, newest, oldest } = pages;
  if (newest.origin !== undefined) notes.push(`the last lines of ${newest.origin}`);
  const isAbsolute = [since, until].some((time) => time !== undefined && "atUs" in time);
  const skewMs = (newest.nowUs ?? 0) / 1_000 - askedAtMs;
  if (isAbsolute && Math.abs(skewMs) >= CLOCK_NOTE_MS) {
    const side = skewMs < 0 ? "behind" : "ahead of";
    notes.push(`times are by the device's clock, which is ${age(Math.abs(skewMs))} ${side} this machine's`);
  }
  const isCut = failure === undefined && lines.length < query.tail && Boolean(oldest.late || oldest.cut);
  if (isCut) notes.push(oldest.late ? SLOW_JOURNAL : omissionText(oldest));
  if (host !== undefined && newest.hostCursor === undefined && !newest.late) {
    notes.push(`the device's journal has no ${host} lines${previous ? " from the previous boot" : ""}`);
  }
  return { ...pages, isCut, notes };
}

/** Works like {@link readLogs}, but prints the lines, and can follow the log. */
export async function showLogs(source: LogSource, options: LogsOptions, output: RequestOutput): Promise<void> {
  const { container, signal } = source;
  const { follow, timestamps } = options;
  async function show(lines: readonly LogLine[]): Promise<void> {
    const time = (atUs: number) => timestamps || !container ? `${new Date(atUs / 1_000).toISOString()} ` : "";
    for (let start = 0; start < lines.length; start += LOG_LINES_MAX) {
      const part = lines.slice(start, start + LOG_LINES_MAX);
      await output.out(part.map(({ atUs, text }) => `${time(atUs)}${printableLogLine(text)}\n`).join(""));
    }
  }

  const { failure, lines, newest, notes } = await readExcerpt(source, options);
  for (const line of notes) await output.note(line);
  await show(lines);
  if (failure !== undefined) {
    await output.note("older lines are left out");
    throw failure;
  }
  const read = askerOf(source, options);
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
