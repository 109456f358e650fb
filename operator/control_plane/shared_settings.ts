/**
 * The settings on which a fleet's operators must agree, because each would undo the other's writes. NATS records the
 * ones in force, and an operator with others stands by (docs/design/control-plane.md).
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { type Decoded, integer, object } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { shortText } from "../../contracts/core/formats.ts";
import { RESOURCE_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { LivenessBounds } from "../../fleet/liveness/liveness.ts";
import { decodeEntry, reportedValue } from "../../fleet/ports/fleet_access.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { documentBytes } from "../runtime/documents.ts";

type Buckets = Pick<Bus, "bucket">;

export const SETTINGS_KEY = "operator.settings";
/**
 * A standby operator writes this key to ask whether any operator is active, and active operators reply by writing
 * {@link ANSWER_KEY}. Both keys are in the heartbeat bucket, like the alarms.
 */
const CALL_KEY = "_operator.call";
const ANSWER_KEY = "_operator.answer";
/**
 * How many times in a row a standby operator must ask for an active operator, and get no answer, before it takes over.
 * That takes about 20 s.
 */
export const UNANSWERED_CALLS_MIN = 10;

/** Decodes the recorded settings, which are named as in `operator.json`. */
export const sharedSettings = object({
  "groups.source": shortText,
  fleetSize: integer(1),
  replicas: integer(1),
  "bounds.heartbeatIntervalMs": integer(0),
  "bounds.staleAfterMs": integer(0),
  "bounds.lostAfterMs": integer(0),
});
export type SharedSettings = Decoded<typeof sharedSettings>;

export interface RecordedSettings {
  /** The settings in force, or undefined if there is no readable record. */
  readonly settings: SharedSettings | undefined;
  readonly revision: number | undefined;
}

export async function readSettings(bus: Buckets): Promise<RecordedSettings> {
  const entry = await bus.bucket(BUCKETS.resources).then(
    (bucket) => bucket.get(SETTINGS_KEY),
    (error) => isFleetError(error, "E_BUS_NO_BUCKET") ? null : Promise.reject(error),
  );
  return { settings: reportedValue(decodeEntry(entry, sharedSettings, RESOURCE_MAX_BYTES)), revision: entry?.revision };
}

/**
 * Decides whether this process may put its own settings in force for the fleet. A newly started operator takes
 * precedence, so one instance serves all connections: a reconnect must not count as a start.
 */
export class SettingsClaim {
  readonly own: SharedSettings;
  #isNew = true;
  /** Whether an operator with another group source has answered. */
  #isOverruled = false;
  #unanswered = 0;
  #seenCall: number | undefined;
  #seenAnswer: number | undefined;

  constructor(
    { bounds, fleetSize, groups, replicas }: Pick<SharedSettings, "fleetSize" | "replicas"> & {
      readonly bounds: LivenessBounds;
      readonly groups: { readonly source: string };
    },
  ) {
    this.own = {
      "groups.source": groups.source,
      fleetSize,
      replicas,
      "bounds.heartbeatIntervalMs": bounds.heartbeatIntervalMs,
      "bounds.staleAfterMs": bounds.staleAfterMs,
      "bounds.lostAfterMs": bounds.lostAfterMs,
    };
  }

  /** One phrase for each setting that differs from the recorded one. */
  differences({ settings = this.own }: RecordedSettings): string[] {
    const names = Object.keys(this.own) as (keyof SharedSettings)[];
    return names.filter((name) => settings[name] !== this.own[name])
      .map((name) => `its ${name} is ${this.own[name]}, but the fleet's is ${settings[name]}`);
  }

  /**
   * Whether this operator may work with its own settings.
   *
   * The operator that started last prevails, so that a rolling restart changes a setting. A different group source
   * would take deployments from devices, so an operator with one prevails only if no other operator has answered since
   * its start. Otherwise it stands by until it is restarted, so that the mistake cannot take effect later, when the
   * right operator fails.
   */
  prevails(recorded: RecordedSettings): boolean {
    if (this.differences(recorded).length === 0) return true;
    const isAlone = this.#unanswered >= UNANSWERED_CALLS_MIN;
    return this.hasOtherSource(recorded) ? isAlone && !this.#isOverruled : isAlone || this.#isNew;
  }

  hasOtherSource({ settings = this.own }: RecordedSettings): boolean {
    return settings["groups.source"] !== this.own["groups.source"];
  }

  /**
   * Puts this operator's settings in force.
   *
   * @returns false if another operator has changed the record meanwhile
   */
  async record(bus: Buckets, recorded: RecordedSettings): Promise<boolean> {
    const { revision, settings } = recorded;
    if (settings === undefined || this.differences(recorded).length > 0) {
      const bucket = await bus.bucket(BUCKETS.resources);
      const value = documentBytes(this.own);
      const writing = revision === undefined
        ? bucket.create(SETTINGS_KEY, value)
        : bucket.update(SETTINGS_KEY, value, revision);
      const { ok } = await writing.catch((error) => {
        // With no settings stored yet, carry on although the bucket is full: only an active operator can free space.
        if (settings === undefined && isFleetError(error, "E_BUS_FULL")) return { ok: true };
        throw error;
      });
      if (!ok) return false;
    }
    [this.#isNew, this.#isOverruled, this.#unanswered, this.#seenAnswer] = [false, false, 0, undefined];
    return true;
  }

  /** Asks whether any operator is active, and notes whether the previous call was answered. For standby operators. */
  async call(bus: Buckets, recorded: RecordedSettings): Promise<void> {
    const unanswered = this.#unanswered;
    // Reset the count first, so that it stays 0 if a request below throws. During a NATS outage, an active operator
    // could not have answered.
    this.#unanswered = 0;
    const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
    const answer = (await bucket.get(ANSWER_KEY))?.revision ?? 0;
    const isAnswered = answer !== 0 && answer !== (this.#seenAnswer ?? answer);
    this.#seenAnswer = answer;
    if (isAnswered && this.hasOtherSource(recorded)) this.#isOverruled = true;
    await bucket.put(CALL_KEY, documentBytes({}));
    if (!isAnswered) this.#unanswered = unanswered + 1;
  }

  /** Answers a new call from a standby operator, to show that this operator is active. */
  async answer(bus: Buckets): Promise<void> {
    const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
    const call = (await bucket.get(CALL_KEY))?.revision;
    if (call !== undefined && call !== this.#seenCall) await bucket.put(ANSWER_KEY, documentBytes({}));
    this.#seenCall = call;
  }
}
