/**
 * Serves `fleetctl exec`, `port-forward` and `volume`, as far as root on the device allows them.
 *
 * A request only opens a stream, and the stream's first message says what to do. So a request that arrives late or
 * twice runs nothing: its client has gone, or has already sent that message.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { uuid } from "../../contracts/core/formats.ts";
import { answerPrefix, streamRoutes, supportSubject } from "../../contracts/subjects.ts";
import { decodeBody, type SupportRequest, supportRequest } from "../../contracts/support/documents.ts";
import { type SupportPermissions, supportRefusal } from "../../contracts/support/permissions.ts";
import { onAbort } from "../../lib/async.ts";
import type { Bus, IncomingRequest } from "../../lib/bus/port.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { relay } from "../../lib/bus/stream/relay.ts";
import { refusalFrame, Stream, StreamEnded } from "../../lib/bus/stream/stream.ts";
import { HANG_UP_MS } from "../podman/exec/port.ts";
import { readPermissions } from "./permissions_file.ts";
import { closeAfter, type CommandPorts, runCommand } from "./remote_command.ts";
import { serveTransfer, type Transfers } from "./volume_stream.ts";

/** Maximum number of forwarded connections. A browser's tab opens up to seven, and a database pool often ten. */
export const FORWARDS_MAX = 32;
/**
 * Maximum number of open streams, which leaves places that only commands can take. If all are busy on a link of
 * 64 kbit/s, a heartbeat waits for about seven seconds.
 */
export const STREAMS_MAX = FORWARDS_MAX + 6;
/** How long Podman keeps the monitor processes of a command that has ended, in minutes. They take about 0.5 MB. */
export const MONITOR_MINUTES = 5;
/** Maximum number of commands in that time. Without a limit, a script's loop could use up a small device's memory. */
export const RECENT_COMMANDS_MAX = 200;

const STOPPING = "the device's agent is stopping";
const NO_CONTAINERS = "it runs no containers, because Podman is not enabled (install.sh --podman)";
const FULL = `the device has ${STREAMS_MAX} open commands and connections, which is its limit; close one of them`;
const FORWARDS_FULL = `the device has ${FORWARDS_MAX} forwarded connections, which is its limit; close one of them`;
const TOO_OFTEN = `the device has run ${RECENT_COMMANDS_MAX} commands in ${MONITOR_MINUTES} minutes, ` +
  "which is its limit; wait, or run them in one shell";

interface SupportOptions {
  readonly deviceId: string;
  /** The prefix of the device's paths. */
  readonly root: string;
  /** Null if the agent manages no containers. */
  readonly containers: CommandPorts | null;
  readonly clock: Clock;
  readonly log: Logger;
}

export class SupportService {
  readonly #options: SupportOptions;
  /** The work on each open stream, by token. */
  readonly #sessions = new Map<string, Promise<void>>();
  readonly #requests = new Map<Stream, SupportRequest>();
  #sessionsEnded = Promise.resolve();
  #transfers: Transfers | undefined;
  #forwards = 0;
  #recentCommandsAtMs: number[] = [];

  constructor(options: SupportOptions) {
    this.#options = options;
  }

  /** Once the signal of {@link serve} has aborted, resolves when the commands have ended, or after {@link HANG_UP_MS}. */
  get sessionsEnded(): Promise<void> {
    return this.#sessionsEnded;
  }

  /** Reads the permissions again, and closes every stream that they do not allow. */
  async enforcePermissions(): Promise<SupportPermissions> {
    const allowed = await readPermissions(this.#options.root);
    for (const [stream, request] of this.#requests) {
      const refusal = supportRefusal(allowed, request);
      if (refusal !== null) stream.close("NotAllowed", refusal, { underWay: true });
    }
    return allowed;
  }

  /**
   * Serves requests until the signal aborts, and then ends the open commands. Never fails, because a device works
   * without this service.
   *
   * @param transfers Absent if the agent manages no containers
   */
  async serve(bus: Pick<Bus, "openChannel" | "serve">, signal: AbortSignal, transfers?: Transfers): Promise<void> {
    this.#transfers = transfers;
    const { clock, deviceId, log } = this.#options;
    const openChannel = bus.openChannel?.bind(bus);
    if (openChannel === undefined) return;
    onAbort(signal, () => this.#sessionsEnded = this.#awaitSessions());
    const prefix = `${answerPrefix(deviceId)}.`;
    const onRequest = ({ reply, respond }: IncomingRequest) => {
      // Others can make NATS deliver a message here, but only an administrator can give it such a reply subject.
      const token = reply.slice(prefix.length);
      if (!reply.startsWith(prefix) || !accepts(uuid, token) || this.#sessions.has(token)) return;
      if (signal.aborted) return respond(refusalFrame({ reason: "Interrupted", message: STOPPING }));
      if (this.#sessions.size >= STREAMS_MAX) return respond(refusalFrame({ reason: "Busy", message: FULL }));
      const { down, up } = streamRoutes(deviceId, token);
      const stream = new Stream((listener) => openChannel({ incoming: down, outgoing: up }, listener), clock);
      this.#sessions.set(token, this.#runSession(stream, signal).finally(() => this.#sessions.delete(token)));
    };
    await bus.serve?.({ subject: supportSubject(deviceId), onRequest }, signal)
      .catch((error) => log.warn("cannot take support requests", { error: errorText(error) }));
    await this.#sessionsEnded;
  }

  async #awaitSessions(): Promise<void> {
    const { clock, log } = this.#options;
    await withDeadline(HANG_UP_MS, "end the commands", () => Promise.all(this.#sessions.values()), { clock })
      .catch((error) => log.warn("a remote command may still run", { error: errorText(error) }));
  }

  async #runSession(stream: Stream, signal: AbortSignal): Promise<void> {
    using _ = onAbort(signal, () => stream.close("Interrupted", STOPPING));
    try {
      const request = decodeBody(supportRequest, (await stream.read()).body);
      const refusal = supportRefusal(await this.enforcePermissions(), request);
      if (refusal !== null) throw new StreamEnded("NotAllowed", refusal);
      stream.ended.throwIfAborted();
      this.#requests.set(stream, request);
      await this.#carryOut(request, stream);
    } catch (error) {
      closeAfter(error, stream);
    } finally {
      this.#requests.delete(stream);
      stream[Symbol.dispose]();
    }
  }

  async #carryOut({ dryRun = false, exec, port, volumes }: SupportRequest, stream: Stream): Promise<void> {
    const { containers, log } = this.#options;
    if (volumes !== undefined) {
      if (this.#transfers === undefined) throw new StreamEnded("NotFound", NO_CONTAINERS);
      return await serveTransfer(volumes, dryRun, stream, this.#transfers);
    }
    if (dryRun) return await stream.finish("end");
    if (exec !== undefined) {
      if (containers === null) throw new StreamEnded("NotFound", NO_CONTAINERS);
      this.#admitCommand();
      // The command is not logged, because its arguments may contain a password.
      log.info("running a remote command", { deployment: exec.deployment, container: exec.container });
      return await runCommand(exec, stream, containers);
    }
    if (port === undefined) throw new StreamEnded("Failed", "the request has neither a command nor a port");
    using _ = this.#admitForward();
    using socket = await connectLocally(port);
    socket.setNoDelay(true);
    await relay(socket, stream);
  }

  /** Counts a connection against {@link FORWARDS_MAX} until the result is disposed. @throws {StreamEnded} */
  #admitForward(): Disposable {
    if (this.#forwards >= FORWARDS_MAX) throw new StreamEnded("Busy", FORWARDS_FULL);
    this.#forwards++;
    return { [Symbol.dispose]: () => void this.#forwards-- };
  }

  /** Counts a command against {@link RECENT_COMMANDS_MAX}. @throws {StreamEnded} if it is one too many */
  #admitCommand(): void {
    const nowMs = this.#options.clock.monotonicMs();
    const recent = this.#recentCommandsAtMs.filter((atMs) => nowMs - atMs < MONITOR_MINUTES * 60_000);
    if (recent.length >= RECENT_COMMANDS_MAX) throw new StreamEnded("Busy", TOO_OFTEN);
    this.#recentCommandsAtMs = [...recent, nowMs];
  }
}

async function connectLocally(port: number): Promise<Deno.TcpConn> {
  try {
    return await Deno.connect({ hostname: "127.0.0.1", port });
  } catch (error) {
    if (!(error instanceof Deno.errors.ConnectionRefused)) throw error;
    throw new StreamEnded(
      "NotFound",
      `nothing listens on the device's 127.0.0.1:${port}; a container must publish its port`,
    );
  }
}
