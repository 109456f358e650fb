/**
 * Runs the two commands of a help desk, `logs` and `restart`, with the same code as `fleetctl`. It knows only the options
 * that the pages offer, so it neither follows a log nor recreates a container.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { type ContainerPath, HOST_LOGS } from "../../contracts/containers/logs.ts";
import { containerName } from "../../contracts/containers/podman_workload.ts";
import { oneOf } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { deviceId, resourceName } from "../../contracts/core/formats.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
import type { RequestOutput } from "../../fleet/requests/device_requests.ts";
import { requestRestart } from "../../fleet/requests/device_restart.ts";
import { type HelpDeskLink, ReplyTokens } from "../../fleet/requests/help_desk_login.ts";
import { logsOptionsProblem, parseTail, parseTime } from "../../fleet/requests/log_options.ts";
import { showLogs } from "../../fleet/requests/show_logs.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { printable } from "../../lib/printable.ts";
import { inputError } from "../../lib/program.ts";
import { RESTART, type RunCommand } from "./actions.ts";

/** How long the network may take for a device's answer, in ms. It allows for a slow link, as no page can raise it. */
const ANSWER_TIMEOUT_MS = 45_000;

const TEXT = { type: "string" } as const;
const FLAG = { type: "boolean" } as const;
const LOGS_OPTIONS = { host: TEXT, since: TEXT, until: TEXT, tail: TEXT, previous: FLAG, timestamps: FLAG };

/**
 * Returns a function that gives each person a command runner.
 *
 * @param login The help desk's NATS user, for the history
 * @param connect Opens a connection. Each command has its own, so a refused login leaves the other pages working
 */
export function helpDeskCommands(
  login: string,
  connect: (role: "reader" | "sender") => Promise<BusCore>,
): (person: string) => RunCommand {
  const tokens = new ReplyTokens();
  return (name) => ({ argv: [command, ...args] }) =>
    collectOutput(async (output) => {
      await using open = new AsyncDisposableStack();
      const reader = open.adopt(await connect("reader"), (core) => core.close());
      const sender = open.adopt(await connect("sender"), (core) => core.close());
      const link = { reader, sender, tokens };
      if (command === "logs") await logs(args, link, output);
      else if (command === RESTART.command) await restart(args, { name, login, command: "dashboard" }, link, output);
      else throw new Error(`A help desk has no command ${command}`);
    });
}

async function collectOutput(command: (output: RequestOutput) => Promise<void>): ReturnType<RunCommand> {
  const printed = { output: "", notes: "", text: "" };
  async function print(stream: "output" | "notes", text: string): Promise<void> {
    printed[stream] += text;
    printed.text += text;
  }
  const note = (line: string) => print("notes", `${printable(line)}\n`);
  try {
    await command({ out: (text) => print("output", text), note });
    return { ok: true, ...printed };
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(errorText(error));
    return { ok: false, ...printed };
  }
}

function parseContainer(text: string): ContainerPath {
  const [deployment, name, ...more] = text.split("/");
  if (name === undefined || more.length > 0) throw inputError("Container: must be two names, such as web/nginx");
  return { deployment: resourceName(deployment, "Deployment"), name: containerName(name, "Container") };
}

function parseField<T>(label: string, text: string | undefined, parse: (text: string) => T): T | undefined {
  try {
    return text === undefined ? undefined : parse(text);
  } catch (error) {
    throw inputError(`${label}: ${errorText(error)}`);
  }
}

async function logs(args: string[], link: HelpDeskLink, output: RequestOutput): Promise<void> {
  const { positionals: [name, path], values } = parseArgs({ args, options: LOGS_OPTIONS, allowPositionals: true });
  const container = path === undefined ? undefined : parseContainer(path);
  const options = defined({
    ...values,
    host: values.host === undefined ? undefined : oneOf(HOST_LOGS)(values.host, "Host"),
    since: parseField("Since", values.since, parseTime),
    until: parseField("Until", values.until, parseTime),
    tail: parseField("Last lines", values.tail, parseTail),
  });
  const problem = logsOptionsProblem(options, container !== undefined);
  if (problem !== undefined) throw inputError(problem);
  await showLogs({ link, device: deviceId(name, "Device"), container, timeoutMs: ANSWER_TIMEOUT_MS }, options, output);
}

async function restart(args: string[], author: ChangeAuthor, link: HelpDeskLink, output: RequestOutput): Promise<void> {
  const [name, path = ""] = parseArgs({ args, allowPositionals: true }).positionals;
  const { deployment, name: container } = parseContainer(path);
  const request = {
    deviceId: deviceId(name, "Device"),
    target: { deployment, container },
    author,
    timeoutMs: ANSWER_TIMEOUT_MS,
  };
  await requestRestart(request, link, { ...output, withProgress: (_what, work) => work() });
}
