/**
 * Publishes the operator process's alarms and heartbeat for `fleetctl status`. All operator processes write their
 * heartbeat to the same key. So a stale heartbeat shows that none is running, even in an idle fleet.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { OPERATOR_HEARTBEAT_KEY } from "../../contracts/history/history_records.ts";
import { OPERATOR_HEARTBEAT_MS } from "../../contracts/core/limits.ts";
import { ALARM_REPEAT_MS, alarmKey, type AlarmOf, type Alarms, type AlarmTopic } from "../../fleet/ports/alarms.ts";
import { pause, WakeUp } from "../../lib/async.ts";
import type { Bus } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { OperatorContext } from "../controller/context.ts";
import { documentBytes } from "../runtime/documents.ts";

/** Returns the alarm to raise, or undefined if all is well. If it throws a `FleetError`, the alarm stays as it was. */
export type Check<T extends AlarmTopic> = () => AlarmOf[T] | undefined | Promise<AlarmOf[T] | undefined>;

export interface AlarmContext {
  readonly bus: Pick<Bus, "bucket">;
  readonly clock: Clock;
  /** `maintainAlarm` stores the current alarms in this object, and the metrics read them from it. */
  readonly raised: Alarms;
}

/**
 * Runs a check periodically and publishes its alarm. When the signal aborts, the alarm is cleared. While all is well,
 * nothing is written.
 */
export async function maintainAlarm<T extends AlarmTopic>(
  { bus, clock, raised }: AlarmContext,
  topic: T,
  check: Check<T>,
  signal: AbortSignal,
): Promise<void> {
  const publish = async (alarm: Alarms[T]) => {
    if (alarm === undefined && raised[topic] === undefined) return;
    raised[topic] = alarm;
    const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
    await (alarm === undefined ? bucket.delete(alarmKey(topic)) : bucket.put(alarmKey(topic), documentBytes(alarm)));
  };
  while (!signal.aborted) {
    const alarm = await Promise.try(check).catch((error) => ignoreOutage(error) ?? raised[topic]);
    await publish(alarm as Alarms[T]).catch(ignoreOutage);
    await pause(clock, ALARM_REPEAT_MS, signal);
  }
  await publish(undefined).catch(ignoreOutage);
}

/** Ignores a `FleetError`, because NATS outages are already logged elsewhere. Rethrows any other error. */
export function ignoreOutage(error: unknown): undefined {
  if (!isFleetError(error)) throw error;
}

/**
 * Periodically writes the heartbeat that shows that an operator process is running. The first write is delayed, so that
 * a process in a crash loop does not look alive.
 */
export async function sendHeartbeats(
  { bucket, clock, log, time }: Pick<OperatorContext, "bucket" | "clock" | "log" | "time">,
  isCurrent: () => boolean,
  signal: AbortSignal,
): Promise<void> {
  const wakeUp = new WakeUp(clock);
  // A jump of the broker's clock can make the operator's last heartbeat look old, so write a new one at once.
  time.onStep(() => wakeUp.wake());
  while (!signal.aborted) {
    await wakeUp.pause(OPERATOR_HEARTBEAT_MS, signal);
    if (signal.aborted || !isCurrent()) continue;
    try {
      await (await bucket(BUCKETS.taskHistory)).put(OPERATOR_HEARTBEAT_KEY, documentBytes({}));
    } catch (error) {
      log.state("heartbeat", "cannot write the operator's heartbeat", { error: errorText(error) }, "warn");
    }
  }
}
