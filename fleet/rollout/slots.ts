/**
 * Chooses the devices that install a change at the same time, up to `maxInFlight`. Each chosen device is said to have a
 * slot. The slots are spread over as many sites as possible.
 *
 * @module
 */
import { IN_FLIGHT_MAX } from "../../contracts/core/limits.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { someNames } from "../display/format.ts";
import { isLate } from "./attempt.ts";
import type { RolloutFacts } from "./change.ts";
import { gateOf, listedIn } from "./gate.ts";
import type { Problem } from "./holds.ts";
import { spreadOverSites } from "./sites.ts";
import { SITE_LABEL, type Target } from "./target.ts";

/** How many device ids of the maximum length fit in a rollout's stored record, counting both slots and waves. */
const LISTED_MAX = 6_500;
/** A canary's state takes about as much space in the rollout's record as this many device ids. */
const IDS_PER_CANARY = 3;

/**
 * Returns `uses` if a device counts toward `maxInFlight`, or `wants` if it is waiting for its turn.
 *
 * A device needs no slot if it had already stalled when a user ran `proceed`. That command tells the rollout to stop
 * waiting for stalled devices.
 */
function slotNeed({ proceededAt }: RolloutRecord, target: Target | undefined): Target["slot"] {
  if (target === undefined) return undefined;
  const isAccepted = proceededAt !== undefined && isLate(target, Date.parse(proceededAt));
  return isAccepted ? undefined : target.slot;
}

export function assignSlots(record: RolloutRecord, { change: { settings }, targets }: RolloutFacts): string[] {
  const { maxInFlight } = settings;
  if (maxInFlight === undefined) return [];
  const slotOf = (id: string) => slotNeed(record, targets.get(id));
  const gateIfWanting = (id: string) => {
    const target = targets.get(id);
    return target !== undefined && slotOf(id) === "wants" ? gateOf(record, settings, id, target) : undefined;
  };
  // A device keeps its `maxInFlight` slot while the rollout is stopped, because the device might have just begun to
  // download.
  const keepsSlot = (id: string) =>
    slotOf(id) === "uses" || record.awaitsOverdue && slotOf(id) === "wants" ||
    ["open", "ReleaseHeld", "undecided"].includes(gateIfWanting(id) ?? "");
  const slots = new Set(record.inFlight.filter(keepsSlot));
  const room = LISTED_MAX - listedIn(record).admitted.size - IDS_PER_CANARY * record.members.length;

  // A device that comes back online in the middle of its install is already using the network. It gets a slot even if
  // that exceeds `maxInFlight`.
  for (const [id, { stage }] of targets) {
    if (stage === "underWay" && slotOf(id) === "uses" && slots.size < Math.min(IN_FLIGHT_MAX, room)) slots.add(id);
  }
  // Yields the devices that could start next, beginning with those chosen for a wave. This order lets a preview name
  // the devices that go first.
  function* candidates() {
    for (const { offered } of record.cohorts ?? []) yield* offered;
    yield* targets.keys();
  }
  const seen = new Set(slots);
  const next = spreadOverSites(candidates(), Math.min(maxInFlight, room) - slots.size, {
    siteOf: (id) => targets.get(id)?.labels[SITE_LABEL],
    busy: slots,
    isEligible(id) {
      const isNext = !seen.has(id) && (slotOf(id) === "uses" || gateIfWanting(id) === "Queued");
      if (isNext) seen.add(id);
      return isNext;
    },
  });
  return [...slots, ...next];
}

/**
 * Returns a `WaveStuck` problem if all `maxInFlight` slots are taken by devices that have made no progress for an hour,
 * while other devices wait for a slot.
 */
export function slotProblem(
  record: RolloutRecord,
  { change: { settings }, nowMs, targets }: RolloutFacts,
): Problem | undefined {
  const { inFlight: devices } = record;
  const isStuck = (id: string) => {
    const target = targets.get(id);
    return target !== undefined && slotNeed(record, target) !== undefined && isLate(target, nowMs);
  };
  if (devices.length < (settings.maxInFlight ?? Infinity) || !devices.every(isStuck)) return undefined;
  const { inFlight } = listedIn(record);
  if (!targets.entries().some(([id, { slot }]) => slot === "wants" && !inFlight.has(id))) return undefined;
  const message = `every device that maxInFlight admits has made no progress for an hour (${someNames(devices)})`;
  return { reason: "WaveStuck", message, devices };
}
