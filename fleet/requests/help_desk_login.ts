/**
 * The NATS login with which a team's dashboard asks devices for logs and restarts.
 *
 * Devices send every answer and every stream to `fleet.answer.DEVICE.TOKEN`, and a NATS permission cannot match part of
 * a token. A login that could pick random tokens could therefore listen to the administrators' streams. This login gets
 * a fixed set of tokens instead, and uses them in turn.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { READ_FILTER } from "../../contracts/history/reads.ts";
import { restartFilter } from "../../contracts/history/restart.ts";
import {
  answerPrefix,
  ANSWERS_PROBE_SUBJECT,
  HELP_DESK_INBOX_PREFIX,
  keySubject,
  logsSubject,
  restartSubject,
  type SubjectPermissions,
  usageSubject,
  USER_INFO_SUBJECT,
} from "../../contracts/subjects.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { withDeadline } from "../../lib/deadline.ts";

/** The number of reply tokens, and so of the requests that can be open at once. */
export const HELP_DESK_REQUESTS_MAX = 64;
const TOKENS = Array.from({ length: HELP_DESK_REQUESTS_MAX }, (_, index) => `helpdesk-${index}`);
/** The status with which NATS says that nobody has subscribed to a request's subject. */
const NO_RESPONDERS = 503;

/**
 * The help desk's permissions. It may read no bucket: by naming a reply subject, it could have the server send a record
 * that it had written to the JetStream API, and so create a stream that captures the devices' answers.
 */
export function helpDeskPermissions(): SubjectPermissions {
  const records = [restartFilter({ deviceId: "*" }), READ_FILTER].map((keys) => keySubject(BUCKETS.taskHistory, keys));
  const requests = [logsSubject("*"), usageSubject("*"), restartSubject("*")];
  return {
    publish: { allow: [USER_INFO_SUBJECT, ANSWERS_PROBE_SUBJECT, ...requests, ...records] },
    subscribe: { allow: [`${HELP_DESK_INBOX_PREFIX}.>`, ...TOKENS.map((token) => `${answerPrefix("*")}.${token}`)] },
  };
}

/** Lends out the reply tokens. A token rests for as long as possible, so that a late answer finds no listener. */
export class ReplyTokens {
  readonly #free: string[];

  constructor() {
    // Start anywhere, so that a restarted dashboard is unlikely to get an answer that was meant for its predecessor.
    const start = randomInt(TOKENS.length);
    this.#free = [...TOKENS.slice(start), ...TOKENS.slice(0, start)];
  }

  /** @throws {FleetError} `E_NOT_READY` if all tokens are in use */
  borrow(what: string): { readonly token: string } & Disposable {
    const token = this.#free.shift();
    if (token !== undefined) return { token, [Symbol.dispose]: () => void this.#free.push(token) };
    throw new FleetError(`Cannot ${what}: ${TOKENS.length} other requests are open; try again`, {
      code: "E_NOT_READY",
    });
  }
}

/** The connections with which a help desk reaches devices. */
export interface HelpDeskLink {
  /** A connection with {@link helpDeskPermissions}. */
  readonly sender: BusCore;
  /** A connection that may read the devices' reports. */
  readonly reader: BusCore;
  readonly tokens: ReplyTokens;
}

interface Request {
  readonly device: string;
  readonly subject: string;
  readonly data: string;
  readonly timeoutMs: number;
  /** The action, for error messages. */
  readonly what: string;
}

/**
 * Sends a request to a device, and returns its answer, or null if the device is not connected.
 *
 * @throws {FleetError} `E_BUS_*`, `E_NOT_READY`
 */
export async function requestAsHelpDesk(
  { sender, tokens }: HelpDeskLink,
  { data, device, subject, timeoutMs, what }: Request,
): Promise<{ readonly data: Uint8Array; readonly subject: string; readonly reply?: string } | null> {
  using stack = new DisposableStack();
  const reply = `${answerPrefix(device)}.${stack.use(tokens.borrow(what)).token}`;
  async function exchange() {
    const answers = stack.adopt(sender.connection.subscribe(reply), (subscription) => subscription.unsubscribe());
    sender.connection.publish(subject, data, { reply });
    for await (const message of answers) {
      // The tokens are no secret, so another device can point a consumer at this subject. A consumer's entries keep
      // their own subject, and its other messages have a status.
      if (message.subject !== reply || message.reply) continue;
      if (message.headers?.code === NO_RESPONDERS) return null;
      if (!message.headers?.code) return message;
    }
    throw new Error("the connection to NATS has ended");
  }
  return await withDeadline(timeoutMs, what, () => sender.call(what, exchange), { code: "E_BUS_TIMEOUT" });
}
