/**
 * Answers requests for logs. Between requests it does nothing, and it remembers nothing about whoever follows a log.
 *
 * With `--follow`, `fleetctl` asks again every second, and sends a cursor that says where it left off. New lines arrive
 * up to a second late. In return, a killed `fleetctl` leaves nothing behind, and following survives a reconnect or a
 * replaced container.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  LOG_LINES_MAX,
  LOG_REQUEST_MAX_BYTES,
  type LogAnswer,
  type LogLine,
  type LogRequest,
  logRequest,
  LOGS_SCHEMA,
} from "../../contracts/containers/logs.ts";
import { answerPrefix, logsSubject } from "../../contracts/subjects.ts";
import { untilAborted } from "../../lib/async.ts";
import type { Bus, IncomingRequest } from "../../lib/bus/port.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import { shell } from "../../lib/shell_command.ts";
import type { AgentLines } from "./agent_lines.ts";
import { type ContainerOutput, currentContainer } from "./container_output.ts";
import { firstAfter } from "./cursor.ts";
import { HOST_OUTPUT_TIMEOUT_MS, type HostOutput } from "./host_output.ts";
import type { LastWords } from "./last_words.ts";
import type { LogBounds, LogEnd } from "./log_file.ts";
import { hasTimeRange, pageOf, timeRangeOf } from "./log_page.ts";

/** Timeout for reading a log, in ms. It is shorter than `fleetctl`'s timeout, so that the client gets the error. */
const READ_TIMEOUT_MS = 10_000;
/** Timeout for sending an answer, in ms: twice as long as the largest answer needs at 32 kbit/s. */
const SEND_TIMEOUT_MS = 130_000;
/** How many requests may be pending. They are answered one by one, to limit the load on a small device. */
const REQUESTS_MAX = 8;

interface LogServiceOptions {
  readonly deviceId: string;
  readonly agent: Pick<AgentLines, "lines">;
  readonly host: HostOutput;
  /** The logs of current and removed containers. Null when the agent manages no workloads. */
  readonly containers: {
    readonly output: ContainerOutput;
    readonly lastWords: Pick<LastWords, "read" | "readFailedRerun">;
  } | null;
  readonly clock: Clock;
  readonly log: Logger;
}

interface Found extends LogEnd {
  readonly origin?: string;
  readonly hostCursor?: string | undefined;
  readonly late?: true | undefined;
}

export class LogService {
  readonly #options: LogServiceOptions;
  readonly #answers = new Mutex();
  /** The reply subjects of the requests whose answers have not reached the server yet. */
  readonly #unanswered = new Set<string>();

  constructor(options: LogServiceOptions) {
    this.#options = options;
  }

  /** Serves logs until the signal aborts. Never fails, because a device works without the log service. */
  async serve(bus: Pick<Bus, "flush" | "serve">, signal: AbortSignal): Promise<void> {
    const { deviceId, log } = this.#options;
    const onRequest = (request: IncomingRequest) => this.#handleRequest(request, bus, signal);
    await bus.serve?.({ subject: logsSubject(deviceId), onRequest }, signal)
      .catch((error) => log.warn("cannot serve logs", { error: errorText(error) }));
    await this.#answers.settled();
  }

  #handleRequest(request: IncomingRequest, bus: Pick<Bus, "flush">, signal: AbortSignal): void {
    const { deviceId, log } = this.#options;
    // Ignore forged requests. A real request has a reply subject under `fleet.answer.<device ID>`. Another device can
    // make NATS deliver a message here, by naming the log service's subject as the reply subject of its own request.
    // But it cannot give the delivered message a reply subject with that prefix.
    if (!request.reply.startsWith(`${answerPrefix(deviceId)}.`)) return;
    // Ignore a duplicate: `fleetctl` has resent a request that is still being answered.
    if (this.#unanswered.has(request.reply)) return;
    const respond = (answer: LogAnswer) => request.respond(Buffer.from(JSON.stringify(answer)));
    if (this.#unanswered.size >= REQUESTS_MAX) {
      return respond(refusal(`it is busy with ${REQUESTS_MAX} other requests`));
    }
    const send = async () => {
      respond(await this.answer(request.data, signal));
      // Wait until this answer is sent before starting the next. On a slow link, a heartbeat then queues behind one
      // answer at most. Ignore errors, because a lost connection is reported elsewhere.
      await untilAborted(bus.flush(SEND_TIMEOUT_MS), signal).catch(() => {});
    };
    this.#unanswered.add(request.reply);
    void this.#answers.runExclusive(() =>
      send()
        .catch((error) => log.warn("cannot send logs", { error: errorText(error) }))
        .finally(() => this.#unanswered.delete(request.reply))
    );
  }

  /** Answers one request for logs. If anything fails, the answer is a refusal that contains the error message. */
  async answer(request: Uint8Array, signal: AbortSignal): Promise<LogAnswer> {
    try {
      const wanted = decodeBytes(logRequest, request, LOG_REQUEST_MAX_BYTES);
      const options = { clock: this.#options.clock, signal };
      const timeoutMs = READ_TIMEOUT_MS + (wanted.host === undefined ? 0 : HOST_OUTPUT_TIMEOUT_MS);
      return await withDeadline(timeoutMs, "read the log", (limit) => this.#read(wanted, limit), options);
    } catch (error) {
      return refusal(errorText(error), isFleetError(error, "E_NOT_FOUND") ? "NotFound" : "Unavailable");
    }
  }

  async #read(request: LogRequest, signal: AbortSignal): Promise<LogAnswer> {
    const { afterUs, before, tail } = request;
    const nowUs = 1_000 * this.#options.clock.nowMs();
    const after = afterUs === undefined ? undefined : { afterUs, nowUs };
    const { cursorUs, hostCursor, late, origin, ...end } = await this.#find(request, { after, before }, signal);
    const { cut, earlier, lines } = pageOf(end, tail, timeRangeOf(request, nowUs));
    // A client that follows the log asks every second and never pages back, so it gets no paging fields.
    const forPaging = after === undefined && { earlier, nowUs };
    // An empty log must not reset the client's cursor. A rollback could bring back the previous container, and the
    // client should then continue where it left off.
    const cursors = { cursorUs: cursorUs || (afterUs ?? 0), hostCursor };
    return defined({ schema: LOGS_SCHEMA, lines, cut, late, origin, ...cursors, ...forPaging });
  }

  async #find(request: LogRequest, bounds: LogBounds, signal: AbortSignal): Promise<Found> {
    const { afterHostCursor: after, before, container, host, previous, tail } = request;
    const { agent, containers } = this.#options;
    // If the request has a time range, read as many lines as possible. The lines outside the range are dropped later,
    // so reading just `tail` lines could leave too few.
    const count = hasTimeRange(request) ? LOG_LINES_MAX : Math.max(1, tail);
    if (host !== undefined) {
      const everyBoot = hasTimeRange(request) || undefined;
      const query = defined({ log: host, previous, everyBoot, tail: count, after, before });
      const { cursor: hostCursor = after, cutBy, lines } = await this.#options.host(query, signal);
      const isFull = lines.length === count;
      const earlier = isFull || cutBy !== undefined ? lines[0]?.position : undefined;
      // Older updater versions return lines without positions, so the client cannot page back. If such a response has
      // the maximum number of lines, report the log as truncated.
      const isCut = cutBy === "size" || (count === LOG_LINES_MAX && isFull && earlier === undefined);
      return { lines, cursorUs: 0, hostCursor, earlier, isCut, late: cutBy === "time" || undefined };
    }
    if (container === undefined) return linesWithin(agent.lines, bounds);
    if (containers === null) throw notFound("it runs no containers, because Podman is not enabled");
    const path = `${container.deployment}/${container.name}`;
    if (previous) {
      const saved = await containers.lastWords.read(container);
      if (saved === null) throw notFound(`it has no lines of an earlier ${path}`);
      return { ...linesWithin(saved.lines, bounds), origin: saved.origin };
    }
    const slot = { deployment: container.deployment, container: container.name };
    const present = await currentContainer(containers.output, slot, signal);
    if (present === null) throw notFound(`it has no container ${path}`);
    const rerun = await containers.lastWords.readFailedRerun(present);
    if (rerun !== null) return { ...linesWithin(rerun.lines, bounds), origin: rerun.origin };
    const log = await present.read(count, bounds);
    if (log !== null) return log;
    const command = shell`journalctl CONTAINER_ID=${present.id.slice(0, 12)}`;
    const message = `${path} logs to the journal until it is next replaced; on the device, as root: ${command}`;
    throw new FleetError(message, { code: "E_LOGS_IN_JOURNAL" });
  }
}

/**
 * Selects the lines between `after` and `before` from a log that is in memory. Each line's timestamp becomes its
 * `position`, which a client sends back as `before` to get the previous page.
 */
function linesWithin(all: readonly LogLine[], { after, before }: LogBounds): LogEnd {
  const lines = all.map((line) => ({ ...line, position: `${line.atUs}` }));
  const end = before === undefined ? lines.length : Math.max(0, lines.findIndex(({ position }) => position === before));
  return { lines: lines.slice(firstAfter(lines, after), end), isCut: false, cursorUs: lines.at(-1)?.atUs ?? 0 };
}

function notFound(message: string): FleetError {
  return new FleetError(message, { code: "E_NOT_FOUND" });
}

function refusal(message: string, reason: "NotFound" | "Unavailable" = "Unavailable"): LogAnswer {
  return { schema: LOGS_SCHEMA, lines: [], cursorUs: 0, refusal: { reason, message: bounded(message) } };
}
