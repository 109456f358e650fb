/**
 * Some settings must be the same in all operator processes, or the processes would undo each other's writes. NATS
 * stores the settings in use. An operator whose settings differ stays on standby.
 *
 * Normally the operator that started last wins, which keeps rolling restarts working. The source of groups is the
 * exception, because a wrong source removes containers.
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
  /** The settings that all operator processes must share, as stored in NATS. Undefined if missing or unreadable. */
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
 * Decides whether this operator's settings replace the ones that the fleet is using. A newly started operator usually
 * takes precedence. Keep one instance for the life of the process, so that a reconnect is not mistaken for a new start.
 */
export class SettingsClaim {
  readonly own: SharedSettings;
  #isNew = true;
  /**
   * True once this process has heard from an active operator whose `groups.source` setting differs from its own. This
   * process then cannot take over.
   */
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

  /** Describes each setting in which this operator differs from the fleet's stored settings, one phrase per setting. */
  differences({ settings = this.own }: RecordedSettings): string[] {
    const names = Object.keys(this.own) as (keyof SharedSettings)[];
    return names.filter((name) => settings[name] !== this.own[name])
      .map((name) => `its ${name} is ${this.own[name]}, but the fleet's is ${settings[name]}`);
  }

  /**
   * Whether this operator process is allowed to become active with its own settings.
   *
   * Normally the most recently started operator wins, so that a rolling restart can change a setting.
   *
   * `groups.source` is the exception, because a wrong value would remove deployments from devices. An operator with a
   * different value wins only if it has never seen another active operator. Once it has seen one, it stays on standby
   * until restarted. Otherwise the wrong value would take effect as soon as the other operator failed.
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
   * Stores this operator's settings in NATS as the ones that the fleet uses.
   *
   * @returns false if another operator has changed the stored settings since `recorded` was read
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
        // If no settings are stored yet, become active although the bucket is too full to store them. Only an active
        // operator cleans up the bucket, so waiting for space would never end.
        if (settings === undefined && isFleetError(error, "E_BUS_FULL")) return { ok: true };
        throw error;
      });
      if (!ok) return false;
    }
    [this.#isNew, this.#isOverruled, this.#unanswered, this.#seenAnswer] = [false, false, 0, undefined];
    return true;
  }

  /**
   * Asks through NATS whether any operator is active, after checking whether the previous question was answered. A
   * standby operator calls this.
   */
  async call(bus: Buckets, recorded: RecordedSettings): Promise<void> {
    const unanswered = this.#unanswered;
    // Reset the count of unanswered calls now, so that it stays 0 if a request below throws. While NATS is down, a
    // missing answer does not prove that the other operators are gone.
    this.#unanswered = 0;
    const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
    const answer = (await bucket.get(ANSWER_KEY))?.revision ?? 0;
    const isAnswered = answer !== 0 && answer !== (this.#seenAnswer ?? answer);
    this.#seenAnswer = answer;
    if (isAnswered && this.hasOtherSource(recorded)) this.#isOverruled = true;
    await bucket.put(CALL_KEY, documentBytes({}));
    if (!isAnswered) this.#unanswered = unanswered + 1;
  }

  /** Tells standby operators that this operator is active, if one has asked since the last check. */
  async answer(bus: Buckets): Promise<void> {
    const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
    const call = (await bucket.get(CALL_KEY))?.revision;
    if (call !== undefined && call !== this.#seenCall) await bucket.put(ANSWER_KEY, documentBytes({}));
    this.#seenCall = call;
  }
}
