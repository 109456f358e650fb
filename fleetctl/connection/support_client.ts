/**
 * Opens support streams to a device, for `exec`, `port-forward` and `volume`.
 *
 * @module
 */
import type { FleetError } from "../../contracts/core/errors.ts";
import { streamRoutes, supportSubject } from "../../contracts/subjects.ts";
import {
  type StreamEnding,
  SUPPORT_SCHEMA,
  SUPPORT_USER_SCHEMA,
  SUPPORT_VOLUMES_SCHEMA,
  type SupportRequest,
} from "../../contracts/support/documents.ts";
import { decodeFrame } from "../../contracts/support/frames.ts";
import { supportRefusal } from "../../contracts/support/permissions.ts";
import { DeviceRequests } from "../../fleet/requests/device_requests.ts";
import { onAbort, untilAborted } from "../../lib/async.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { openChannel } from "../../lib/bus/messaging/channel.ts";
import { systemClock } from "../../lib/deadline.ts";
import { endingOf, Stream, StreamEnded } from "../../lib/bus/stream/stream.ts";

/** How long an interrupted command waits for its last frames to reach the server, in ms. */
const FLUSH_MS = 2_000;

const ERROR_CODES: Readonly<Record<StreamEnding["reason"], string>> = {
  NotAllowed: "E_SUPPORT_OFF",
  NotFound: "E_NOT_FOUND",
  Busy: "E_STATE",
  Closed: "E_DEVICE_OFFLINE",
  Interrupted: "E_DEVICE_OFFLINE",
  Failed: "E_SUPPORT",
};

type Target = Omit<SupportRequest, "schema">;

interface SupportClientOptions {
  readonly deviceId: string;
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
  /** How long the device may take to accept a stream, in ms. */
  readonly timeoutMs: number;
}

/** Returns the schema of a request, and names the feature that an agent without that schema lacks. */
function needsOf({ exec, volumes }: Target): { readonly schema: number; readonly feature?: string } {
  if (volumes !== undefined) return { schema: SUPPORT_VOLUMES_SCHEMA, feature: "'fleetctl volume'" };
  if (exec?.user !== undefined) return { schema: SUPPORT_USER_SCHEMA, feature: "--user" };
  return { schema: SUPPORT_SCHEMA };
}

export class SupportClient {
  readonly #core: BusCore;
  readonly #options: SupportClientOptions;
  readonly #requests: DeviceRequests;
  readonly #closing = new AbortController();

  constructor(core: BusCore, options: SupportClientOptions) {
    this.#core = core;
    this.#options = options;
    this.#requests = new DeviceRequests(core, options.deviceId, options.what);
  }

  /** Checks that the device is online and allows the request. @throws {FleetError} with advice if not */
  async requireAllowed(target: Target): Promise<void> {
    const { agentVersion, support } = await this.#requests.info();
    if (support === undefined) {
      throw this.#requests.error("E_SUPPORT", `its agent ${agentVersion} is too old for that; upgrade it`);
    }
    await this.#requests.requireReachable("E_SUPPORT", "check its power and network, and try again");
    const { feature, schema } = needsOf(target);
    if (feature === undefined && supportRefusal(support, target) === null) return;
    // Ask the device itself, because root may have allowed the request since the device's last report. A dry run without
    // `volumes` ends as `Failed` only if the agent cannot decode it.
    const { volumes: _, ...probe } = target;
    await this.#run({ schema, ...probe, dryRun: true }, (stream) =>
      stream.read().catch((error) => {
        const isTooOld = feature !== undefined && error instanceof StreamEnded && error.reason === "Failed";
        if (!isTooOld) throw error;
        throw this.#requests.error("E_SUPPORT", `its agent ${agentVersion} is too old for ${feature}; upgrade it`);
      }));
  }

  /** Opens a stream, and closes it after `work`. @throws {FleetError} if the device refuses, or the stream is cut */
  withStream<T>(target: Target, work: (stream: Stream) => Promise<T>): Promise<T> {
    return this.#run({ schema: needsOf(target).schema, ...target }, work);
  }

  /** Closes all streams, so that the device need not wait for their silence. */
  async close(): Promise<void> {
    this.#closing.abort();
    await this.#core.flush(FLUSH_MS).catch(() => {});
  }

  async #run<T>(request: SupportRequest, work: (stream: Stream) => Promise<T>): Promise<T> {
    const token = this.#requestStream();
    await untilAborted(token, this.#closing.signal);
    const { down, up } = streamRoutes(this.#options.deviceId, await token);
    const routes = { incoming: up, outgoing: down };
    using stream = new Stream((listener) => openChannel(this.#core, routes, listener), systemClock);
    using _ = onAbort(this.#closing.signal, () => stream[Symbol.dispose]());
    stream.post("open", request);
    try {
      return await work(stream);
    } catch (error) {
      throw error instanceof StreamEnded ? this.#explain(error) : error;
    }
  }

  /** Asks the device to open its end of a stream, and returns the stream's token. */
  async #requestStream(): Promise<string> {
    const { deviceId, timeoutMs } = this.#options;
    const id = crypto.randomUUID();
    const ifSilent = "nothing was started; try again";
    const answer = await this.#requests.send({ subject: supportSubject(deviceId), body: {}, id, timeoutMs, ifSilent });
    if (answer === null) {
      throw this.#requests.error("E_DEVICE_OFFLINE", "it is offline, or its agent is still starting; try again later");
    }
    const first = decodeFrame(answer);
    if (first?.kind === "close") throw this.#explain(endingOf(first));
    return id;
  }

  #explain({ message, reason }: StreamEnded): FleetError {
    return this.#requests.error(ERROR_CODES[reason], message);
  }
}
