/**
 * Lets a Raspberry Pi try versions that have failed a trial apart from all other patches. Any other patch could change
 * the boot partition. That would end the trial before it begins, and nothing could then undo the bad version.
 *
 * @module
 */
import { isAmong, isOwn, type PackageVersion, without } from "./upgrade_plan.ts";

type Versions = readonly PackageVersion[];

interface Retry {
  /** The versions that must be tried alone. */
  readonly lone: Versions;
  /** The versions that the task holds back anyway. */
  readonly held: Versions;
  /** What apt would install without any pin. */
  readonly planned: Versions;
  readonly installed: Versions;
  /** Returns what apt would install without these versions, which is nothing if it fails. */
  planWithout(pins: Versions): Promise<Versions>;
}

/** The versions in a plan that could cost the lone ones their trial. The fleet's own packages write no boot files. */
export function othersIn(planned: Versions, lone: Versions): Versions {
  return without(planned, lone).filter((one) => !isOwn(one));
}

/** Returns all versions that a run of patches must hold back. It plans again only if `planned` has one of them. */
export async function pinsForRetry({ held, installed, lone, planned, planWithout }: Retry): Promise<Versions> {
  if (without(lone, held).length === 0) return held;
  let plan = planned.some(isAmong(held)) ? await planWithout(held) : planned;
  // The task's settings may have installed a lone version already.
  const retried = [...plan, ...installed].filter(isAmong(lone));
  if (retried.length === 0) return held;

  let pins = held;
  // For a pinned version, apt may find an older one in another suite.
  for (;;) {
    const others = othersIn(plan, [...retried, ...installed, ...pins]);
    if (others.length === 0) break;
    pins = [...pins, ...others];
    plan = await planWithout(pins);
  }
  // Lone versions that depend on other patches wait for those. Otherwise no task would install anything again.
  return [...plan, ...installed].some(isAmong(retried)) ? pins : [...held, ...without(lone, held)];
}
