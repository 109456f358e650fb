/**
 * Finds where a follower has stopped reading a log. Its cursor is the time of the last record that it got, and serves as
 * that record's name: what follows in the log is new, even if the device's clock has been set back since.
 *
 * @module
 */

export interface Cursor {
  readonly afterUs: number;
  /** The device's present time. */
  readonly nowUs: number;
}

/** The index of the first record after the cursor. */
export function firstAfter(records: readonly { readonly atUs: number }[], cursor: Cursor | undefined): number {
  if (cursor === undefined) return 0;
  const { afterUs, nowUs } = cursor;
  const named = records.findLastIndex(({ atUs }) => atUs === afterUs);
  if (named >= 0) return named + 1;
  // The cursor is from another log, as after a container was replaced. Times then decide, unless the clock went back.
  return afterUs > nowUs ? 0 : records.findLastIndex(({ atUs }) => atUs < afterUs) + 1;
}
