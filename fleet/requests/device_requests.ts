/**
 * Sends a request to a device. It first checks that the device can answer, so that the user need not wait for a
 * timeout.
 *
 * @module
 */
import { BUCKETS, deviceKey, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { type DeviceInfo, deviceInfo } from "../../contracts/devices/device.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { answerPrefix, ANSWERS_PROBE_SUBJECT, USER_INFO_SUBJECT } from "../../contracts/subjects.ts";
import { decodeHeartbeatTime } from "../access/read_buckets.ts";
import { CLOCK_STEP_KEY } from "../liveness/clock_step.ts";
import { hostNameHint } from "../devices/listing/search.ts";
import { age, withDetail } from "../display/format.ts";
import { getHeartbeat } from "../access/heartbeat_copies.ts";
import { staleAtMs } from "../liveness/liveness.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { readBrokerTimeMs } from "../../lib/bus/client/nats_bus.ts";
import { ReadOnlyError, readOnlyUser } from "../../lib/bus/read_only.ts";
import { FLEET_ACCOUNT } from "../logins/callout_settings.ts";
import { type HelpDeskLink, requestAsHelpDesk } from "./help_desk_login.ts";

/** The way to the devices: an administrator's connection, or a help desk's pair of connections. */
export type DeviceLink = BusCore | HelpDeskLink;

/** Where the result of a request is printed. */
export interface RequestOutput {
  out(text: string): Promise<void>;
  /** Prints one line that is not part of the result, such as a warning. */
  note(line: string): Promise<void>;
}

/** Whether a link is a help desk's, whose staff cannot follow advice that needs `fleetctl`. */
export function isHelpDesk(link: DeviceLink): link is HelpDeskLink {
  return "sender" in link;
}

/** Returns the connection that sends a link's requests. */
export function senderOf(link: DeviceLink): BusCore {
  return isHelpDesk(link) ? link.sender : link;
}

interface DeviceRequest {
  readonly subject: string;
  readonly body: unknown;
  /** The last part of the NATS subject on which the device replies. A help desk uses one of its own tokens instead. */
  readonly id: string;
  readonly timeoutMs: number;
  /** What to tell the user if no answer comes. */
  readonly ifSilent: string | (() => Promise<string>);
}

export class DeviceRequests {
  readonly #core: BusCore;
  readonly #reader: BusCore;
  readonly #helpDesk: HelpDeskLink | undefined;
  readonly #device: string;
  readonly #what: string;

  /**
   * Prepares requests to one device.
   *
   * @param what The action, for error messages. Completes "Cannot …"
   */
  constructor(link: DeviceLink, device: string, what: string) {
    this.#core = senderOf(link);
    this.#helpDesk = isHelpDesk(link) ? link : undefined;
    this.#reader = this.#helpDesk?.reader ?? this.#core;
    this.#device = device;
    this.#what = what;
  }

  error(code: string, problem: string): FleetError {
    return new FleetError(`Cannot ${this.#what}: ${problem}`, { code, failureClass: "environment" });
  }

  /**
   * Reads what the device has reported about itself, including the features that it supports.
   *
   * @throws {FleetError} for a read-only login, and for an unknown device
   */
  async info(): Promise<DeviceInfo> {
    const viewer = readOnlyUser(this.#core.options.auth);
    if (viewer !== undefined) throw new ReadOnlyError(this.#what, viewer);
    const entry = await new NatsBucket(this.#reader, BUCKETS.deviceInfo).get(deviceKey(this.#device));
    if (entry === null) {
      const hint = this.#helpDesk ? "" : hostNameHint(this.#device);
      throw this.error("E_NOT_FOUND", `no agent has reported under this name${hint}`);
    }
    return decodeBytes(deviceInfo, entry.value, documentMaxBytes(BUCKETS.deviceInfo));
  }

  /**
   * Checks that the server can route the device's answer, and that the device's heartbeat is not stale.
   *
   * @param ifOffline What to tell the user to do if the device is offline
   * @throws {FleetError} `E_DEVICE_OFFLINE`, or `code` if the server cannot carry an answer
   */
  async requireReachable(code: string, ifOffline?: string): Promise<void> {
    if (!await this.#carriesAnswers()) {
      throw this.error(code, "an earlier version configured the NATS server; run 'install.sh --control-plane' again");
    }
    // The heartbeat is checked because NATS takes minutes to notice that a device has lost power. Until then, a request
    // to that device would just time out.
    const heartbeat = await this.#heartbeat(deviceKey(this.#device)).catch(ignoreNoResponder);
    // Without a heartbeat, assume that the device is reachable. A restart of NATS can erase the heartbeat of an online
    // device.
    if (heartbeat === null) return;
    const nowMs = await this.brokerNowMs();
    if (nowMs <= staleAtMs(decodeHeartbeatTime(heartbeat, await this.#heartbeat(CLOCK_STEP_KEY)))) return;
    const problem = `it is offline; its last heartbeat came ${age(nowMs - heartbeat.receivedAtMs)} ago`;
    throw this.error("E_DEVICE_OFFLINE", ifOffline === undefined ? problem : `${problem}; ${ifOffline}`);
  }

  /** The likeliest cause of a timeout: a dead device counts as online until its heartbeat is stale. */
  async mayBeOffline(): Promise<string> {
    const reads = [this.#heartbeat(deviceKey(this.#device)), this.brokerNowMs()] as const;
    // A failure of these reads must not hide the timeout.
    const [heartbeat, nowMs] = await Promise.all(reads).catch(() => [null, 0] as const);
    const last = heartbeat ? `its last heartbeat came ${age(nowMs - heartbeat.receivedAtMs)} ago` : undefined;
    return withDetail("it may have just gone offline", last);
  }

  brokerNowMs(): Promise<number> {
    return readBrokerTimeMs(this.#core);
  }

  #heartbeat(key: string) {
    return getHeartbeat(new NatsBucket(this.#reader, BUCKETS.deviceHeartbeat), key);
  }

  async #carriesAnswers(): Promise<boolean> {
    const what = this.#what;
    if (await this.#core.request({ subject: ANSWERS_PROBE_SUBJECT, what }).catch(ignoreNoResponder)) return true;
    // The probe got no reply, so the server does not forward answers between NATS accounts. That is fine on a
    // development server, which has no separate accounts for the fleet and its devices.
    const user = await this.#core.apiCall(USER_INFO_SUBJECT, null, what).catch(ignoreNoResponder);
    return (user?.data as { account?: string } | undefined)?.account !== FLEET_ACCOUNT;
  }

  /**
   * Sends the request once.
   *
   * @returns null if the device is not connected, and so has not got it
   * @throws {FleetError} `E_DEVICE_OFFLINE` if no answer comes; `E_BUS_*`
   */
  async send({ body, id, ifSilent, subject, timeoutMs }: DeviceRequest): Promise<Uint8Array | null> {
    const options = { timeout: timeoutMs, noMux: true, reply: `${answerPrefix(this.#device)}.${id}` };
    const data = JSON.stringify(body);
    const answering = this.#helpDesk
      ? requestAsHelpDesk(this.#helpDesk, { device: this.#device, subject, data, timeoutMs, what: this.#what })
      : this.#core.call(this.#what, () => this.#core.connection.request(subject, data, options));
    const message = await answering.catch(async (error) => {
      if (!isFleetError(error, "E_BUS_TIMEOUT")) return ignoreNoResponder(error);
      const advice = typeof ifSilent === "string" ? ifSilent : await ifSilent();
      throw this.error("E_DEVICE_OFFLINE", `no answer in ${timeoutMs / 1_000} s; ${advice}`);
    });
    // Others can make a JetStream consumer deliver here, but such a message keeps the subject of its stored key.
    if (message !== null && (message.reply || !message.subject.startsWith(`${answerPrefix(this.#device)}.`))) {
      throw this.error("E_BUS_REJECTED", "the answer did not come from the device");
    }
    return message?.data ?? null;
  }
}

/** Returns null if a request failed because nobody was listening. The bus reports that as `E_BUS_NO_BUCKET`. */
function ignoreNoResponder(error: unknown): null {
  if (isFleetError(error, "E_BUS_NO_BUCKET")) return null;
  throw error;
}
