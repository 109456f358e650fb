/**
 * `fleetctl logs`
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { defined } from "../../contracts/defined.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { HOST_LOG_TIMEOUT_MS } from "../../contracts/host_logs.ts";
import {
  type ContainerPath,
  HOST_LOGS,
  HOST_LOGS_SCHEMA,
  type HostLogName,
  LOG_LINES_MAX,
  type LogAnswer,
  type LogRequest,
  LOGS_SCHEMA,
} from "../../contracts/logs.ts";
import type { RestartTarget } from "../../contracts/restart.ts";
import { systemClock } from "../../lib/deadline.ts";
import { printableLogLine } from "../../lib/printable.ts";
import { idOrHostName, parseSpanSeconds } from "../arguments.ts";
import { askForLogs, requireLogs } from "../connection/device_logs.ts";
import { note } from "../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../runner.ts";
import { findLogSource, parseContainers } from "./device_lookup.ts";

const TAIL_DEFAULT = 100;
/** Pause between the requests of `--follow`, in ms. */
const FOLLOW_PAUSE_MS = 1_000;

const HELP = `
The device must be online. 'fleetctl describe device NAME' lists its deployments, and
'fleetctl describe deployment NAME' their containers.

--host reads the device's journal:
  agent            the agent, including earlier runs and why they ended
  updater          the updater, which installs agents and starts system upgrades
  system-upgrade   what apt and dpkg printed while they changed packages
  kernel           the kernel's messages since the device booted

Examples:
  fleetctl logs device-1                        the agent's recent lines
  fleetctl logs device-1 web/nginx --since 1h   a container's output
  fleetctl logs device-1 web/nginx --follow     keep printing its new lines
  fleetctl logs device-1 web/nginx --previous   the last lines of the container that was rolled back
  fleetctl logs device-1 --host updater         why an upgrade failed
  fleetctl logs device-1 --host kernel -p       the kernel's last lines before the reboot`;

interface LogsOptions {
  readonly host?: HostLogName;
  readonly tail?: number;
  /** In s. */
  readonly since?: number;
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
      `show only this many of the last lines (default: ${TAIL_DEFAULT}, or all with --since)`,
      parseTail,
    )
    .option("--since <span>", "show only lines newer than this, such as 90s, 15m, 2h or 1d", parseSince)
    .addOption(new Option("-f, --follow", "keep printing new lines").conflicts("previous"))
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
    return runner.onServer(async (core, { timeoutMs }) => {
      const { container, device } = await findLogSource(name, target, core, runner);
      await requireLogs(core, device, isForHost);
      const waitMs = timeoutMs + (isForHost ? HOST_LOG_TIMEOUT_MS : 0);
      const ask = (request: LogRequest, id?: string) => askForLogs(core, device, request, waitMs, id);
      await showLogs(ask, container, options, runner.world);
    });
  });
}

function parseTail(text: string): number {
  if (/^\d+$/.test(text) && Number(text) <= LOG_LINES_MAX) return Number(text);
  throw new InvalidArgumentError(`Expected a number from 0 to ${LOG_LINES_MAX}.`);
}

function parseSince(text: string): number {
  const seconds = parseSpanSeconds(text);
  if (seconds === null) throw new InvalidArgumentError("Expected a span such as 90s, 15m, 2h or 1d.");
  return seconds;
}

async function showLogs(
  ask: (request: LogRequest, id?: string) => Promise<LogAnswer>,
  container: ContainerPath | undefined,
  { follow, host, previous, since: sinceS, tail, timestamps }: LogsOptions,
  { signal, terminal }: FleetctlWorld,
): Promise<void> {
  async function show(request: Omit<LogRequest, "schema">, id?: string): Promise<LogAnswer> {
    const schema = host === undefined ? LOGS_SCHEMA : HOST_LOGS_SCHEMA;
    const answer = await ask(defined({ schema, container, host, ...request }), id);
    const { cut, late, lines, origin } = answer;
    if (origin !== undefined) await note(terminal, `the last lines of ${origin}`);
    if (cut || lines.length === LOG_LINES_MAX) await note(terminal, "the answer is full, so older lines are left out");
    if (late) await note(terminal, "the device is reading its journal slowly, so older lines are left out");
    const time = (atUs: number) => timestamps || !container ? `${new Date(atUs / 1_000).toISOString()} ` : "";
    await terminal.out(lines.map(({ atUs, text }) => `${time(atUs)}${printableLogLine(text)}\n`).join(""));
    return answer;
  }

  const lines = tail ?? (sinceS === undefined ? TAIL_DEFAULT : LOG_LINES_MAX);
  let last = await show(defined({ tail: lines, sinceS, previous }));
  if (host !== undefined && last.hostCursor === undefined && !last.late) {
    await note(terminal, `the device's journal has no ${host} lines${previous ? " from the previous boot" : ""}`);
  }
  let problem: string | undefined;
  let id = crypto.randomUUID();
  let askAtMs = systemClock.monotonicMs() + FOLLOW_PAUSE_MS;
  while (follow) {
    await systemClock.sleep(askAtMs - systemClock.monotonicMs(), signal);
    // After a timeout, the same request follows without a pause: on a slow link its answer may arrive at any moment.
    askAtMs = systemClock.monotonicMs() + FOLLOW_PAUSE_MS;
    try {
      last = await show(defined({ tail: LOG_LINES_MAX, afterUs: last.cursorUs, afterHostCursor: last.hostCursor }), id);
      id = crypto.randomUUID();
      problem = undefined;
    } catch (error) {
      // A device reboots, and a container is missing while it is replaced.
      if (!isFleetError(error) || error.code === "E_OUTPUT_CLOSED" || error.code === "E_BUS_CLOSED") throw error;
      if (error.message !== problem) await note(terminal, `${error.message}; still trying`);
      problem = error.message;
    }
  }
}
