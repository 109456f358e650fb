/**
 * `fleetctl logs`
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { HOST_LOG_TIMEOUT_MS } from "../../../contracts/updater/host_logs.ts";
import {
  type ContainerPath,
  HOST_LOGS,
  HOST_LOGS_SCHEMA,
  type HostLogName,
  LOG_LINES_MAX,
  type LogAnswer,
  type LogLine,
  type LogRequest,
  LOGS_SCHEMA,
} from "../../../contracts/containers/logs.ts";
import type { RestartTarget } from "../../../contracts/history/restart.ts";
import { writtenTime } from "../../../contracts/resources/spec_fields.ts";
import { age } from "../../../fleet/display/format.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { printableLogLine } from "../../../lib/printable.ts";
import { idOrHostName, parseSpanSeconds } from "../../arguments.ts";
import { askForLogs, requireLogs } from "../../connection/device_logs.ts";
import { type LogTime, readLogPages } from "../../connection/log_pages.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";
import { findLogSource, parseContainers } from "../device_lookup.ts";

const TAIL_DEFAULT = 100;
/** Pause between the requests of `--follow`, in ms. */
const FOLLOW_PAUSE_MS = 1_000;
/**
 * If the device's clock differs from this machine's by at least this many ms, the command tells the user. It does so
 * only if `--since` or `--until` is an absolute time.
 */
const CLOCK_NOTE_MS = 60_000;
const FULL_ANSWER = "the answer is full, so older lines are left out";
const SLOW_JOURNAL = "the device is reading its journal slowly, so older lines are left out";

const HELP = `
The device must be online. 'fleetctl describe device NAME' lists its deployments, and
'fleetctl describe deployment NAME' their containers.

--since and --until take an age such as 90s, 15m, 2h or 1d, or a time with its zone such as
2026-01-31T12:00:00Z or 2026-01-31T13:00+01:00. Times are by the device's clock.

--host reads the device's journal:
  agent            the agent, including earlier runs and why they ended
  updater          the updater, which installs agents and starts system upgrades
  system-upgrade   what apt and dpkg printed while they changed packages
  kernel           the kernel's messages since the device booted

Examples:
  fleetctl logs device-1                        the agent's recent lines
  fleetctl logs device-1 web/nginx --since 1h   a container's output
  fleetctl logs device-1 --since 3h --until 2h  the agent's lines of one hour
  fleetctl logs device-1 web/nginx --follow     keep printing its new lines
  fleetctl logs device-1 web/nginx --previous   the last lines of the container that was rolled back
  fleetctl logs device-1 --host updater         why an upgrade failed
  fleetctl logs device-1 --host kernel -p       the kernel's last lines before the reboot`;

interface LogsOptions {
  readonly host?: HostLogName;
  readonly tail?: number;
  readonly since?: LogTime;
  readonly until?: LogTime;
  readonly follow?: boolean;
  readonly previous?: boolean;
  readonly timestamps?: boolean;
}

export function addLogs(root: Command, runner: CommandRunner): void {
  const logs = root.command("logs").description("show the logs of a container, or of a device's agent or host")
    .argument("<device>", "device name, or the host name of one device", (name) => idOrHostName(root, name))
    .argument(
      "[deployment[/container]]",
      "the container to read, or a deployment that has only one (default: the agent's own log)",
      (text) => parseContainers(root, text),
    )
    .addOption(new Option("--host <log>", "read this log from the device's systemd journal").choices(HOST_LOGS))
    .option(
      "--tail <lines>",
      `show only this many of the last lines, or all (default: ${TAIL_DEFAULT}, or all with --since)`,
      parseTail,
    )
    .option("--since <time>", "show only lines from this age or time on, such as 15m or 2026-01-31T12:00Z", parseTime)
    .option("--until <time>", "show only lines up to this age or time", parseTime)
    .addOption(new Option("-f, --follow", "keep printing new lines").conflicts(["previous", "until"]))
    .option(
      "-p, --previous",
      "read the container that was last rolled back or replaced; with --host, read the previous boot",
    )
    .option("--timestamps", "start each line with the device's time, as is always done for the agent and the host")
    .addHelpText("after", HELP);
  logs.action((name: string, target: RestartTarget | undefined, options: LogsOptions) => {
    const isForHost = options.host !== undefined;
    if (isForHost && target !== undefined) logs.error("--host cannot be combined with a DEPLOYMENT/CONTAINER");
    if (options.previous && target === undefined && !isForHost) {
      logs.error("--previous needs a DEPLOYMENT/CONTAINER or --host");
    }
    if (options.since && options.until && isAfter(options.since, options.until)) {
      logs.error("--since must be earlier than --until, as in --since 2h --until 1h");
    }
    return runner.runOnServer(async (core, { timeoutMs }) => {
      const { container, device } = await findLogSource(name, target, core, runner);
      await requireLogs(core, device, isForHost);
      const waitMs = timeoutMs + (isForHost ? HOST_LOG_TIMEOUT_MS : 0);
      const ask = (request: LogRequest, id?: string) => askForLogs(core, device, request, waitMs, id);
      await showLogs(device, ask, container, options, runner.world);
    });
  });
}

function parseTail(text: string): number {
  if (text === "all") return Infinity;
  if (/^\d+$/.test(text)) return Number(text);
  throw new InvalidArgumentError("Expected a number from 0 up, or all.");
}

function parseTime(text: string): LogTime {
  const ageS = parseSpanSeconds(text);
  if (ageS !== null) return { ageS };
  try {
    const withSeconds = text.replace(
      /^(.{10})[T ](\d\d:\d\d)(:\d\d)?/,
      (_, day, time, s = ":00") => `${day}T${time}${s}`,
    );
    const atUs = 1_000 * Date.parse(writtenTime(withSeconds, ""));
    return { atUs: Math.min(Math.max(0, atUs), Number.MAX_SAFE_INTEGER - 999) };
  } catch {
    throw new InvalidArgumentError(
      "Expected an age such as 15m or 2h, or a time with its zone such as 2026-01-31T12:00Z.",
    );
  }
}

/**
 * Whether `one` is later than `other`. Returns false if one is relative ("5 minutes ago") and the other absolute,
 * because comparing those needs the device's clock.
 */
function isAfter(one: LogTime, other: LogTime): boolean {
  if ("ageS" in one) return "ageS" in other && one.ageS < other.ageS;
  return "atUs" in other && one.atUs > other.atUs;
}

/**
 * Moves an absolute time to the last microsecond of its millisecond. Log lines have times in microseconds, but are
 * printed with milliseconds. Without this, passing a line's printed time to `--until` could exclude that line.
 */
function toEndOfMillisecond(time: LogTime | undefined): LogTime | undefined {
  return time !== undefined && "atUs" in time ? { atUs: time.atUs + 999 } : time;
}

function omissionText({ earlier, hostCursor, nowUs }: LogAnswer): string {
  if (nowUs === undefined) return `${FULL_ANSWER}; a newer agent would send them`;
  if (earlier !== undefined) return "older lines are left out, because there are too many; read them with --until";
  if (hostCursor !== undefined) return "older lines are left out: the updater is too old, or the journal is damaged";
  return "older lines are left out, because the log was emptied or replaced meanwhile";
}

async function showLogs(
  device: string,
  ask: (request: LogRequest, id?: string) => Promise<LogAnswer>,
  container: ContainerPath | undefined,
  { follow, host, previous, since, tail, timestamps, until }: LogsOptions,
  { signal, terminal }: FleetctlWorld,
): Promise<void> {
  const schema = host === undefined ? LOGS_SCHEMA : HOST_LOGS_SCHEMA;
  const read = (request: Omit<LogRequest, "schema">, id?: string) =>
    ask(defined({ schema, container, host, previous, ...request }), id);
  async function show(lines: readonly LogLine[]): Promise<void> {
    const time = (atUs: number) => timestamps || !container ? `${new Date(atUs / 1_000).toISOString()} ` : "";
    for (let start = 0; start < lines.length; start += LOG_LINES_MAX) {
      const part = lines.slice(start, start + LOG_LINES_MAX);
      await terminal.out(part.map(({ atUs, text }) => `${time(atUs)}${printableLogLine(text)}\n`).join(""));
    }
  }

  const query = { tail: tail ?? (since ? Infinity : TAIL_DEFAULT), since, until: toEndOfMillisecond(until) };
  const askedAtMs = systemClock.nowMs();
  const { failure, lines, newest, oldest } = await readLogPages(device, read, query);
  if (newest.origin !== undefined) await note(terminal, `the last lines of ${newest.origin}`);
  const isAbsolute = [since, until].some((time) => time !== undefined && "atUs" in time);
  const skewMs = (newest.nowUs ?? 0) / 1_000 - askedAtMs;
  if (isAbsolute && Math.abs(skewMs) >= CLOCK_NOTE_MS) {
    const side = skewMs < 0 ? "behind" : "ahead of";
    await note(terminal, `times are by the device's clock, which is ${age(Math.abs(skewMs))} ${side} this machine's`);
  }
  if (failure === undefined && lines.length < query.tail) {
    if (oldest.late) await note(terminal, SLOW_JOURNAL);
    else if (oldest.cut) await note(terminal, omissionText(oldest));
  }
  await show(lines);
  if (failure !== undefined) {
    await note(terminal, "older lines are left out");
    throw failure;
  }
  if (host !== undefined && newest.hostCursor === undefined && !newest.late) {
    await note(terminal, `the device's journal has no ${host} lines${previous ? " from the previous boot" : ""}`);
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
      if (last.cut || last.lines.length === LOG_LINES_MAX) await note(terminal, FULL_ANSWER);
      if (last.late) await note(terminal, SLOW_JOURNAL);
      await show(last.lines);
      id = crypto.randomUUID();
      problem = undefined;
    } catch (error) {
      // Keep trying after most errors, because they are temporary. For example, the device is rebooting, or its
      // container is being replaced.
      if (!isFleetError(error) || error.code === "E_OUTPUT_CLOSED" || error.code === "E_BUS_CLOSED") throw error;
      if (error.message !== problem) await note(terminal, `${error.message}; still trying`);
      problem = error.message;
    }
  }
}
