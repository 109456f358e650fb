/**
 * `fleetctl logs`
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { defined } from "../../contracts/defined.ts";
import { isFleetError } from "../../contracts/errors.ts";
import {
  type ContainerPath,
  LOG_LINES_MAX,
  type LogAnswer,
  type LogRequest,
  LOGS_SCHEMA,
} from "../../contracts/logs.ts";
import { containerName } from "../../contracts/podman_workload.ts";
import { systemClock } from "../../lib/deadline.ts";
import { printableLogLine } from "../../lib/printable.ts";
import { checked, checkedName, parseSpanSeconds } from "../arguments.ts";
import { askForLogs, requireLogs } from "../connection/device_logs.ts";
import { note } from "../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../runner.ts";

const TAIL_DEFAULT = 100;
/** Pause between the requests of `--follow`, in ms. */
const FOLLOW_PAUSE_MS = 1_000;

const HELP = `
The device must be online. 'fleetctl describe device NAME' lists its deployments, and
'fleetctl describe deployment NAME' their containers.

Examples:
  fleetctl logs device-1                        the agent's recent lines
  fleetctl logs device-1 web/nginx --since 1h   a container's output
  fleetctl logs device-1 web/nginx --follow     and what it prints from now on
  fleetctl logs device-1 web/nginx --previous   the last words of the one that was rolled back`;

interface LogsOptions {
  readonly tail?: number;
  /** In s. */
  readonly since?: number;
  readonly follow?: boolean;
  readonly previous?: boolean;
  readonly timestamps?: boolean;
}

export function addLogs(root: Command, runner: CommandRunner): void {
  const logs = root.command("logs").description("show the output of a container, or a device's agent")
    .argument("<device>", "device name", (name) => checkedName(root, "Device", name))
    .argument("[deployment/container]", "whose output (default: the agent's)", (text) => parseContainer(root, text))
    .option("--tail <lines>", `only the last lines (default: ${TAIL_DEFAULT}, or all with --since)`, parseTail)
    .option("--since <span>", "only lines of the last 90s, 15m, 2h or 1d", parseSince)
    .addOption(new Option("-f, --follow", "keep printing new lines").conflicts("previous"))
    .option("-p, --previous", "the container that was last rolled back or replaced")
    .option("--timestamps", "start each line with the device's time, as the agent's always do")
    .addHelpText("after", HELP);
  logs.action((device: string, container: ContainerPath | undefined, options: LogsOptions) => {
    if (options.previous && container === undefined) logs.error("--previous needs a DEPLOYMENT/CONTAINER");
    return runner.onServer(async (core, { timeoutMs }) => {
      await requireLogs(core, device);
      const ask = (request: LogRequest, id?: string) => askForLogs(core, device, request, timeoutMs, id);
      await showLogs(ask, container, options, runner.world);
    });
  });
}

function parseContainer(command: Command, text: string): ContainerPath {
  const [deployment = "", name, ...more] = text.split("/");
  if (name === undefined || more.length > 0) throw new InvalidArgumentError("Expected two names, such as web/nginx.");
  return {
    deployment: checkedName(command, "FleetDeployment", deployment),
    name: checked(command, () => containerName(name, JSON.stringify(name))),
  };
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
  { follow, previous, since: sinceS, tail, timestamps }: LogsOptions,
  { signal, terminal }: FleetctlWorld,
): Promise<void> {
  async function show(request: Omit<LogRequest, "schema">, id?: string): Promise<number> {
    const { cursorUs, cut, lines, origin } = await ask(defined({ schema: LOGS_SCHEMA, container, ...request }), id);
    if (origin !== undefined) await note(terminal, `the last lines of ${origin}`);
    if (cut || lines.length === LOG_LINES_MAX) await note(terminal, "the answer is full, so older lines are left out");
    const time = (atUs: number) => timestamps || !container ? `${new Date(atUs / 1_000).toISOString()} ` : "";
    await terminal.out(lines.map(({ atUs, text }) => `${time(atUs)}${printableLogLine(text)}\n`).join(""));
    return cursorUs;
  }

  const lines = tail ?? (sinceS === undefined ? TAIL_DEFAULT : LOG_LINES_MAX);
  let afterUs = await show(defined({ tail: lines, sinceS, previous }));
  let problem: string | undefined;
  let id = crypto.randomUUID();
  let askAtMs = systemClock.monotonicMs() + FOLLOW_PAUSE_MS;
  while (follow) {
    await systemClock.sleep(askAtMs - systemClock.monotonicMs(), signal);
    // After a timeout, the same request follows without a pause: on a slow link its answer may arrive at any moment.
    askAtMs = systemClock.monotonicMs() + FOLLOW_PAUSE_MS;
    try {
      afterUs = await show({ tail: LOG_LINES_MAX, afterUs }, id);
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
