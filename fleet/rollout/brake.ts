/**
 * The brake stops a change that keeps failing, in the whole fleet or in one cohort.
 *
 * @module
 */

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

/** Why the brake applies, if it does. Successes on one architecture must not hide the failures on another. */
export function brakeProblem(byCohort: ReadonlyMap<string, Results>, title: string): string | undefined {
  const text = ({ ended, failed }: Results, where: string) =>
    `${failed} of ${ended} finished upgrades${where} failed because of ${title}`;
  const total = totalOf(byCohort);
  if (brakeApplies(total)) return text(total, "");
  const [cohort, results] = byCohort.entries().find(([, results]) => brakeApplies(results)) ?? [];
  return results && text(results, ` on ${cohort}`);
}
