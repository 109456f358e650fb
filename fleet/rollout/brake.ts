/**
 * The brake stops a change that keeps failing, in the whole fleet or in one cohort.
 *
 * @module
 */
import type { RolloutRecord } from "../../contracts/rollout.ts";

/** Fewest failed devices that apply the brake: one or two may simply be broken. */
export const BRAKE_FAILURES_MIN = 3;
/** The brake applies when more than one in this many finished attempts has failed. */
const BRAKE_ONE_IN = 10;

/** Attempts that have ended, and those among them that the change is to blame for. */
export interface Results {
  readonly ended: number;
  readonly failed: number;
}

export function brakeApplies({ ended, failed }: Results): boolean {
  return failed >= BRAKE_FAILURES_MIN && failed * BRAKE_ONE_IN > ended;
}

export function totalOf(byCohort: ReadonlyMap<string, Results>): Results {
  const sum = (name: keyof Results) => byCohort.values().reduce((total, results) => total + results[name], 0);
  return { ended: sum("ended"), failed: sum("failed") };
}

/** What a record keeps of the results that applied the brake. */
type BrakeMark = Pick<RolloutRecord, "brakedAfter" | "brakedOn">;

export function brakeMark({ ended, failed }: Results, latestMs: number): BrakeMark {
  return { brakedAfter: ended, brakedOn: { succeeded: ended - failed, latest: new Date(latestMs).toISOString() } };
}

/**
 * Whether there are results that the brake has not judged: more of them, or failures that have turned into successes,
 * as those of containers can. An operator that lags behind sees neither, and nor does one whose reports were lost.
 */
export function hasNewResults(
  { brakedAfter, brakedOn }: BrakeMark,
  { ended, failed }: Results,
  latestMs: number,
): boolean {
  if (ended > (brakedAfter ?? Infinity)) return true;
  return brakedOn !== undefined && ended - failed > brakedOn.succeeded && latestMs > Date.parse(brakedOn.latest);
}

/** Why the brake applies, if it does. Successes on one architecture must not hide the failures on another. */
export function brakeProblem(
  byCohort: ReadonlyMap<string, Results>,
  { attemptNoun, title }: Readonly<Record<"attemptNoun" | "title", string>>,
): string | undefined {
  const text = ({ ended, failed }: Results, where: string) =>
    `${failed} of ${ended} finished ${attemptNoun}s${where} failed because of ${title}`;
  const total = totalOf(byCohort);
  if (brakeApplies(total)) return text(total, "");
  const [cohort, results] = byCohort.entries().find(([, results]) => brakeApplies(results)) ?? [];
  return results && text(results, ` on ${cohort}`);
}
