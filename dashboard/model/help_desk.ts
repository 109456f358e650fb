/**
 * Asks devices for logs, usage and restarts on behalf of a help desk, with the same code as `fleetctl`. It knows only the
 * options that the pages and the API offer, so it neither follows a log nor recreates a container.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { type ContainerPath, HOST_LOGS } from "../../contracts/containers/logs.ts";
import { containerName } from "../../contracts/containers/podman_workload.ts";
import { oneOf } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { bounded, deviceId, resourceName } from "../../contracts/core/formats.ts";
import { SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { UsageAnswer } from "../../contracts/devices/usage.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
import type { RequestOutput } from "../../fleet/requests/device_requests.ts";
import { requestRestart, restartContainers, type RestartResult } from "../../fleet/requests/device_restart.ts";
import { requestUsage } from "../../fleet/requests/device_usage.ts";
import { type HelpDeskLink, ReplyTokens } from "../../fleet/requests/help_desk_login.ts";
import { type LogsOptions, logsOptionsProblem, parseTail, parseTime } from "../../fleet/requests/log_options.ts";
import { recordRead } from "../../fleet/requests/request_records.ts";
import { type LogExcerpt, readLogs, showLogs } from "../../fleet/requests/show_logs.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { printable } from "../../lib/printable.ts";
import { inputError } from "../../lib/program.ts";
import { RESTART, type RunCommand } from "./actions.ts";
import { DEVICE_OPEN_REQUESTS_MAX, RULE_OPEN_REQUESTS_MAX } from "./rate_limit.ts";

/** How long the network may take for a device's answer, in ms. It allows for a slow link, as no page can raise it. */
const ANSWER_TIMEOUT_MS = 45_000;

const TEXT = { type: "string" } as const;
const FLAG = { type: "boolean" } as const;
const LOGS_OPTIONS = { host: TEXT, since: TEXT, until: TEXT, tail: TEXT, previous: FLAG, timestamps: FLAG };

/** Who asks a device. */
export interface Caller {
  readonly name: string;
  readonly command: "dashboard" | "api";
  /** Whether the name is an access rule's, whose open requests are limited. */
  readonly hasRule?: boolean;
}

/** One caller's way to one device. The history records each request under the caller's name. */
export interface DeviceSupport {
  /** @param container Undefined for the log of the agent or the host */
  logs(container: ContainerPath | undefined, options: LogsOptions): Promise<LogExcerpt>;
  usage(): Promise<UsageAnswer>;
  restart(container: ContainerPath): Promise<RestartResult>;
  /** Runs a page's `logs`, `top` or `restart` on this device, whichever device the command line names. */
  readonly run: RunCommand;
}

/** What every request to a device needs. */
interface Errand {
  readonly link: HelpDeskLink;
  readonly device: string;
  readonly author: ChangeAuthor;
  readonly timeoutMs: number;
}

/** A connection that is opened when it is first needed, and again once it is lost. */
class KeptConnection {
  readonly #connect: () => Promise<BusCore>;
  #opening: Promise<BusCore> | undefined;

  constructor(connect: () => Promise<BusCore>) {
    this.#connect = connect;
  }

  async get(): Promise<BusCore> {
    const opening = this.#opening;
    const kept = await opening?.catch(() => undefined);
    if (kept?.connected) return kept;
    // Of several requests that find the connection lost, only the first replaces it.
    if (this.#opening === undefined || this.#opening === opening) {
      this.#opening = Promise.resolve(kept?.close()).then(this.#connect);
    }
    return await this.#opening;
  }

  async close(): Promise<void> {
    await (await this.#opening?.catch(() => undefined))?.close();
  }
}

export class HelpDesk implements AsyncDisposable {
  readonly #login: string;
  readonly #reader: KeptConnection;
  readonly #sender: KeptConnection;
  readonly #tokens = new ReplyTokens();
  /** The open requests of access rules. */
  readonly #open = new Set<{ readonly name: string; readonly device: string }>();

  /**
   * Prepares the help desk. It connects only when it is asked, so a refused login leaves the other pages working.
   *
   * @param login The help desk's NATS user, for the history
   */
  constructor(login: string, connect: (role: "reader" | "sender") => Promise<BusCore>) {
    this.#login = login;
    this.#reader = new KeptConnection(() => connect("reader"));
    this.#sender = new KeptConnection(() => connect("sender"));
  }

  supportOf(caller: Caller, device: string): DeviceSupport {
    const ask = <T>(work: (errand: Errand) => Promise<T>) => this.#ask(caller, device, work);
    return {
      logs: (container, options) => ask((errand) => readLogs({ ...errand, container }, options)),
      usage: () => ask(readUsage),
      restart: (container) => ask((errand) => restartContainers(restartOf(errand, container), errand.link)),
      run: ({ argv }) => collectOutput((output) => ask((errand) => runCommand(argv, errand, output))),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#reader.close(), this.#sender.close()]);
  }

  async #ask<T>({ command, hasRule, name }: Caller, device: string, work: (errand: Errand) => Promise<T>): Promise<T> {
    if (hasRule) this.#requireRoom(name, device);
    const request = { name, device };
    if (hasRule) this.#open.add(request);
    try {
      const link = { reader: await this.#reader.get(), sender: await this.#sender.get(), tokens: this.#tokens };
      const author = { name: bounded(printable(name), SHORT_TEXT_MAX_CHARS), login: this.#login, command };
      return await work({ link, author, device: deviceId(device, "Device"), timeoutMs: ANSWER_TIMEOUT_MS });
    } finally {
      this.#open.delete(request);
    }
  }

  #requireRoom(name: string, device: string): void {
    const ofRule = [...this.#open].filter((other) => other.name === name);
    const toDevice = ofRule.filter((other) => other.device === device);
    const tooMany = (requests: string) =>
      new FleetError(`Cannot ask ${device}: ${name} has ${requests} open already; wait a minute, and try again`, {
        code: "E_RATE_LIMIT",
      });
    if (toDevice.length >= DEVICE_OPEN_REQUESTS_MAX) throw tooMany(`${toDevice.length} requests to this device`);
    if (ofRule.length >= RULE_OPEN_REQUESTS_MAX) throw tooMany(`${ofRule.length} requests to devices`);
  }
}

async function readUsage({ author, device, link, timeoutMs }: Errand): Promise<UsageAnswer> {
  await recordRead(link, { device, author, what: "usage" });
  return await requestUsage(link, device, timeoutMs);
}

function restartOf({ author, device, timeoutMs }: Errand, { deployment, name }: ContainerPath) {
  return { deviceId: device, target: { deployment, container: name }, author, timeoutMs };
}

async function runCommand([command, ...args]: readonly string[], errand: Errand, output: RequestOutput): Promise<void> {
  if (command === "logs") return await logs(args, errand, output);
  if (command === "top") return await output.out(JSON.stringify(await readUsage(errand)));
  if (command !== RESTART.command) throw new Error(`A help desk has no command ${command}`);
  const [, path = ""] = parseArgs({ args, allowPositionals: true }).positionals;
  const watcher = { ...output, withProgress: <T>(_what: string, work: () => Promise<T>) => work() };
  await requestRestart(restartOf(errand, parseContainer(path)), errand.link, watcher);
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

async function logs(args: string[], errand: Errand, output: RequestOutput): Promise<void> {
  const { positionals: [, path], values } = parseArgs({ args, options: LOGS_OPTIONS, allowPositionals: true });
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
  await showLogs({ ...errand, container }, options, output);
}
