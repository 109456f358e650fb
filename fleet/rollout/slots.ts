/**
 * Hands out the slots of `maxInFlight`, to as many sites as possible.
 *
 * @module
 */
import { IN_FLIGHT_MAX } from "../../contracts/limits.ts";
import type { RolloutRecord } from "../../contracts/rollout.ts";
import type { RolloutFacts } from "./change.ts";
import { gateOf, listedIn } from "./gate.ts";
import { spreadOverSites } from "./sites.ts";
import { SITE_LABEL } from "./target.ts";

/** How many slots and places fit in a record together, with the longest ids. */
const LISTED_MAX = 6_500;
/** A canary with its soak takes the room of about this many ids. */
const IDS_PER_CANARY = 3;

export function assignSlots(record: RolloutRecord, { change: { settings }, targets }: RolloutFacts): string[] {
  const { maxInFlight } = settings;
  if (maxInFlight === undefined) return [];
  const gateIfWanting = (id: string) => {
    const target = targets.get(id);
    return target?.slot === "wants" ? gateOf(record, settings, id, target) : undefined;
  };
  // A hold takes no slot away, because the device may just have picked its attempt up.
  const keepsSlot = (id: string) =>
    targets.get(id)?.slot === "uses" || ["open", "ReleaseHeld", "undecided"].includes(gateIfWanting(id) ?? "");
  const slots = new Set(record.inFlight.filter(keepsSlot));
  const room = LISTED_MAX - listedIn(record).admitted.size - IDS_PER_CANARY * record.members.length;

  // A device that was silent may come back in the middle of its attempt, and then exceeds the limit.
  for (const [id, { slot, stage }] of targets) {
    if (slot === "uses" && stage === "underWay" && slots.size < Math.min(IN_FLIGHT_MAX, room)) slots.add(id);
  }
  // In the order of the waves, so that a preview can name the devices that go first.
  function* candidates() {
    for (const { offered } of record.cohorts ?? []) yield* offered;
    yield* targets.keys();
  }
  const seen = new Set(slots);
  const next = spreadOverSites(candidates(), Math.min(maxInFlight, room) - slots.size, {
    siteOf: (id) => targets.get(id)?.labels[SITE_LABEL],
    busy: slots,
    isEligible(id) {
      const isNext = !seen.has(id) && (targets.get(id)?.slot === "uses" || gateIfWanting(id) === "Queued");
      if (isNext) seen.add(id);
      return isNext;
    },
  });
  return [...slots, ...next];
}
