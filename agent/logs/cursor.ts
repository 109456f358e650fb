/**
 * Finds where a client that follows a log has stopped reading. The cursor is the time of the last record that the
 * client got, and identifies that record. Every record after it in the log is new, even if the device's clock has been
 * set back since.
 *
 * @module
 */

export interface Cursor {
  readonly afterUs: number;
  /** The device's present time. */
  readonly nowUs: number;
}

/** Returns the index of the first log record that the client has not seen, according to its cursor. */
export function firstAfter(records: readonly { readonly atUs: number }[], cursor: Cursor | undefined): number {
  if (cursor === undefined) return 0;
  const { afterUs, nowUs } = cursor;
  const named = records.findLastIndex(({ atUs }) => atUs === afterUs);
  if (named >= 0) return named + 1;
  // No record has the cursor's exact time, for example because the container was replaced. So start after the last
  // record that is older. If the cursor is in the future, the clock was set back, and every record counts as new.
  return afterUs > nowUs ? 0 : records.findLastIndex(({ atUs }) => atUs < afterUs) + 1;
}
