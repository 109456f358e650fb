/**
 * Joins the fleet with a token, and from then on logs in with the device's key.
 *
 * NATS gives no reason when it refuses a login. After repeated refusals, the device asks for the reason on a second
 * connection, and backs off. Whatever the answer, the device keeps its key and its id.
 *
 * @module
 */
import { errorText, type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import type { Credential, JoinAnswer, JoinRefusal } from "../../contracts/membership/joining.ts";
import { aborted } from "../../lib/async.ts";
import { BusConnectError } from "../../lib/bus/bus_error.ts";
import type { DeviceKey } from "../../lib/bus/device_key.ts";
import type { KeyAuth, LoginHooks } from "../../lib/bus/nats_settings.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { shell } from "../../lib/shell_command.ts";
import type { AgentBounds } from "../config.ts";
import type { JoiningFiles, LoginPause, Member } from "./joining_files.ts";

/** Multiplies `natsReconnectMinMs` to give the first pause between requests to join, which is 5 s by default. */
const FIRST_PAUSE_FACTOR = 10;
const PAUSE_GROWTH = 1.5;
/**
 * Longest pause between requests to join while the device awaits approval, in ms. At this interval, the requests cause
 * about as much traffic as an approved device's heartbeats.
 */
export const WAITING_PAUSE_MAX_MS = 2 * 60_000;
/** Longest pause between the requests of a device that the server has refused, in ms. */
const REFUSED_PAUSE_MAX_MS = 3_600_000;
/**
 * How many logins must be refused before a device asks why. One refusal means nothing, because the server refuses every
 * login in progress when it reloads.
 */
const REFUSALS_BEFORE_ASKING = 2;

const NEW_TOKEN = "run install.sh --join with a new token";
const REFUSALS: Readonly<Record<string, string>> = {
  Revoked: "this device is revoked",
  TokenRevoked: `its token is revoked; ${NEW_TOKEN}`,
  TokenExpired: `its token has expired; run 'fleetctl token extend', or ${NEW_TOKEN}`,
  TokenUsedUp: `its token is used up; run 'fleetctl token extend', or ${NEW_TOKEN}`,
  TooManyWaiting: "too many devices are waiting for approval",
} satisfies Record<JoinRefusal, string>;

/** Why a request to join the fleet did not succeed, and the longest pause before the device asks again. */
interface JoinFailure {
  readonly error: FleetError;
  readonly pauseMaxMs: number;
}

function notAdmittedError(message: string): BusConnectError {
  return new BusConnectError("nats", message, { code: "E_BUS_AUTH" });
}

/**
 * Turns the server's "waiting" or "refused" answer to a request to join into a {@link JoinFailure}. install.sh
 * recognises the error messages by their first words.
 */
function joinFailureOf(answer: Exclude<JoinAnswer, { state: "admitted" }>): JoinFailure {
  if (answer.state === "waiting") {
    const error = notAdmittedError(`Cannot join yet: run '${shell`fleetctl device approve ${answer.deviceId}`}'`);
    return { error, pauseMaxMs: WAITING_PAUSE_MAX_MS };
  }
  const pauseMaxMs = answer.reason === "TooManyWaiting" ? WAITING_PAUSE_MAX_MS : REFUSED_PAUSE_MAX_MS;
  return { error: notAdmittedError(`Cannot join: ${REFUSALS[answer.reason] ?? answer.reason}`), pauseMaxMs };
}

/** The login of a device that has joined, which gives access to the device's own data. */
export function memberAuth({ fleetId, key, receipt }: Member): KeyAuth {
  return { kind: "key", key, fleetId, credential: { purpose: "device", receipt } };
}

interface JoiningOptions {
  readonly fleetId: string;
  readonly files: JoiningFiles;
  /**
   * Asks the server whether the device is admitted.
   *
   * @throws {FleetError} if no answer arrives
   */
  readonly ask: (auth: KeyAuth, signal: AbortSignal) => Promise<JoinAnswer>;
  /** Called with the reason when the server refuses a device that has already joined. */
  readonly onKeptOut: (problem: string) => void;
  /**
   * The ID of the current boot. The backoff after a refused login applies only to this boot, so a person on site can
   * force a retry by rebooting.
   */
  readonly bootId: string;
  readonly bounds: Pick<AgentBounds, "natsReconnectMinMs" | "natsReconnectMaxMs">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly random: () => number;
}

export class Joining implements LoginHooks, Disposable {
  readonly #options: JoiningOptions;
  readonly #closing = new AbortController();
  readonly #renamed = Promise.withResolvers<FleetError>();
  #member: Member | null = null;
  #refusalsLeft = REFUSALS_BEFORE_ASKING;
  #asking: Promise<void> | null = null;
  /** The length of the last pause between requests to the server, before random jitter was applied. */
  #pauseMs = 0;
  /**
   * The current pause after a refused login. No login is tried before the monotonic time `untilMs`, and `problem` gives
   * the reason.
   */
  #quiet = { untilMs: -Infinity, problem: "" };

  constructor(options: JoiningOptions) {
    this.#options = options;
  }

  get member(): Member {
    if (this.#member === null) throw new Error("the device has not joined yet");
    return this.#member;
  }

  /**
   * Joins the fleet and resolves with the device's id, at once if the device has joined before. Retries after any fault
   * of the network, the server or the disk.
   *
   * @param onWait Awaited before each pause
   */
  async join(onWait: (problem: FleetError) => Promise<void>, signal: AbortSignal): Promise<string> {
    const { clock, files } = this.#options;
    while (true) {
      signal.throwIfAborted();
      const outcome = await this.#tryToJoin(signal).catch((error) => this.#joinFailureFrom(error));
      if ("key" in outcome) {
        this.#member = outcome;
        this.#pauseMs = 0;
        await files.removeToken().catch((error) => this.#warn("cannot delete the join token", error));
        this.#resume(await files.readPause().catch(() => null));
        return outcome.deviceId;
      }
      await onWait(outcome.error);
      await clock.sleep(this.#nextPauseMs(outcome), signal);
    }
  }

  /**
   * Waits until the signal aborts. Throws when an administrator has approved the device under another id, because the
   * agent must then restart.
   */
  async run(signal: AbortSignal): Promise<void> {
    const renamed = await Promise.race([aborted(signal), this.#renamed.promise]);
    if (renamed !== undefined) throw renamed;
  }

  async beforeLogin(): Promise<void> {
    if (this.#refusalsLeft <= 0) await (this.#asking ??= this.#askWhy().finally(() => this.#asking = null));
    if (this.#options.clock.monotonicMs() < this.#quiet.untilMs) throw notAdmittedError(this.#quiet.problem);
  }

  onRefusal(): void {
    this.#refusalsLeft--;
  }

  [Symbol.dispose](): void {
    this.#closing.abort();
  }

  async #tryToJoin(signal: AbortSignal): Promise<Member | JoinFailure> {
    const { files, fleetId, log } = this.#options;
    const known = await files.readMember(fleetId);
    if (known !== null) return known;
    const key = await files.durableKey();
    const answer = await this.#askToJoin(key, await files.readToken(), signal);
    if (answer.state !== "admitted") return joinFailureOf(answer);
    const member = { key, fleetId, deviceId: answer.deviceId, receipt: answer.receipt };
    await files.writeMembership(member);
    log.info("joined the fleet", { deviceId: member.deviceId });
    return member;
  }

  /**
   * Sends a request to join the fleet. A device without a join token asks instead whether the server already knows its
   * key. A device deletes its token after joining, so this question is how it recovers a lost id.
   */
  async #askToJoin(key: DeviceKey, token: string | null, signal: AbortSignal): Promise<JoinAnswer> {
    const { ask, fleetId } = this.#options;
    const credential: Credential = token === null ? { purpose: "ask", receipt: "none" } : { purpose: "join", token };
    try {
      return await ask({ kind: "key", key, fleetId, credential }, signal);
    } catch (error) {
      if (token !== null || !isFleetError(error, "E_BUS_AUTH")) throw error;
      throw notAdmittedError("Cannot join: this device has no token; run install.sh --join");
    }
  }

  #joinFailureFrom(error: unknown): JoinFailure {
    if (!isFleetError(error)) throw error;
    const isRefused = error.code === "E_BUS_AUTH";
    return { error, pauseMaxMs: isRefused ? WAITING_PAUSE_MAX_MS : this.#options.bounds.natsReconnectMaxMs };
  }

  #nextPauseMs({ pauseMaxMs }: JoinFailure): number {
    const { bounds, random } = this.#options;
    const grownMs = Math.max(FIRST_PAUSE_FACTOR * bounds.natsReconnectMinMs, this.#pauseMs * PAUSE_GROWTH);
    this.#pauseMs = Math.ceil(Math.min(grownMs, pauseMaxMs));
    return Math.ceil(this.#pauseMs * (1 + random()) / 2);
  }

  async #askWhy(): Promise<void> {
    const { member } = this;
    const question: KeyAuth = { ...memberAuth(member), credential: { purpose: "ask", receipt: member.receipt } };
    try {
      const answer = await this.#options.ask(question, this.#closing.signal);
      this.#refusalsLeft = answer.state === "admitted" ? REFUSALS_BEFORE_ASKING : 1;
      if (answer.state !== "admitted") return await this.#pause(joinFailureOf(answer));
      this.#pauseMs = 0;
      if (answer.deviceId !== member.deviceId) await this.#rename({ ...member, ...answer });
    } catch (error) {
      // The service that checks logins (the auth callout) might be down or overloaded. Go back to ordinary login
      // retries. After several more refusals, ask again why the login is refused.
      this.#refusalsLeft = REFUSALS_BEFORE_ASKING;
      if (!this.#closing.signal.aborted) this.#warn("cannot learn why the login is refused", error);
    }
  }

  async #pause(failure: JoinFailure): Promise<void> {
    const { bootId, clock, files, onKeptOut } = this.#options;
    const [waitMs, problem] = [this.#nextPauseMs(failure), bounded(failure.error.message)];
    this.#quiet = { untilMs: clock.monotonicMs() + waitMs, problem };
    onKeptOut(problem);
    await files.writePause({ bootId, problem, lengthMs: this.#pauseMs, endMs: Math.ceil(clock.nowMs() + waitMs) })
      .catch((error) => this.#warn("cannot store the pause between logins", error));
  }

  #resume(pause: LoginPause | null): void {
    const { bootId, clock } = this.#options;
    if (pause?.bootId !== bootId) return;
    // Cap the wait at the pause's full length, in case the clock has been set back since the pause was stored.
    const leftMs = Math.min(pause.endMs - clock.nowMs(), pause.lengthMs);
    // The saved backoff expired long ago. Ignore it, so that the next refused login starts with the shortest pause.
    if (leftMs < -REFUSED_PAUSE_MAX_MS) return;
    this.#pauseMs = pause.lengthMs;
    this.#refusalsLeft = 1;
    this.#quiet = { untilMs: clock.monotonicMs() + leftMs, problem: pause.problem };
  }

  async #rename(member: Member): Promise<void> {
    await this.#options.files.writeMembership(member);
    const problem = `Cannot continue as ${this.member.deviceId}: the device was approved as ${member.deviceId}`;
    this.#quiet = { untilMs: Infinity, problem };
    this.#renamed.resolve(notAdmittedError(problem));
  }

  #warn(message: string, error: unknown): void {
    this.#options.log.state("joining", message, { error: errorText(error) }, "warn");
  }
}
