/**
 * What the real stack's client has seen: its outages, and the rows that the stack has lost.
 *
 * @module
 */

/** One write of a row, followed by a read of all rows. */
export interface Round {
  readonly startMs: number;
  readonly endMs: number;
  /** The row that was written, if the stack acknowledged it. */
  readonly acknowledged: number | undefined;
  /** The rows that were read, if both requests succeeded. */
  readonly rows: readonly number[] | undefined;
}

/** Adds up the rounds of one client. */
export class ClientRecord {
  readonly acknowledged: number[] = [];
  /** The acknowledged rows that a later read has lacked. */
  readonly lost: Set<number> = new Set();
  /** The length of each outage that has ended: from the start of a failed round to the end of the next good one. */
  readonly outagesMs: number[] = [];
  /** The number of good rounds since the last failure. */
  streak = 0;
  #downSinceMs: number | undefined;

  add({ acknowledged, endMs, rows, startMs }: Round): void {
    if (acknowledged !== undefined) this.acknowledged.push(acknowledged);
    if (rows === undefined) {
      this.#downSinceMs ??= startMs;
      this.streak = 0;
      return;
    }
    if (this.#downSinceMs !== undefined) this.outagesMs.push(endMs - this.#downSinceMs);
    this.#downSinceMs = undefined;
    this.streak += 1;
    for (const row of new Set(this.acknowledged).difference(new Set(rows))) this.lost.add(row);
  }
}
