/**
 * Judges the till from outside its device, by the sales that it has acknowledged. An import replaces sales on purpose,
 * so this module keeps track of which ones the running data must have.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import type { ClientRecord } from "../real_stack/client_record.ts";
import { StackClient } from "../real_stack/stack_client.ts";

/** So many good rounds in a row show that an outage is over. */
const STEADY_ROUNDS = 3;

export type Rows = ReadonlySet<number>;
type Work = (client: StackClient) => Promise<unknown>;

export function assertSameRows(actual: Rows, expected: Rows, what: string): void {
  const difference = { missing: [...expected.difference(actual)], extra: [...actual.difference(expected)] };
  assertEquals(difference, { missing: [], extra: [] }, what);
}

/** Waits until the till serves a client steadily, whatever its data. */
export async function untilServed({ record }: StackClient): Promise<void> {
  record.streak = 0;
  await waitUntil("the till to serve its client", () => record.streak >= STEADY_ROUNDS, 180_000);
}

export class Sales {
  /** The acknowledged sales that the running data must have. */
  current: Rows = new Set();
  /** The version of the API that must answer. */
  version = "";
  readonly #acknowledged = new Set<number>();

  /** @param device The device that runs the till */
  constructor(public device: Device) {}

  /** Leaves out the sales that were never acknowledged. A stop may have left such a sale in some of the volumes. */
  acknowledgedOf(rows: Iterable<number>): Rows {
    return new Set(rows).intersection(this.#acknowledged);
  }

  /** Counts a client's acknowledged sales as part of the running data. */
  add({ acknowledged }: ClientRecord): void {
    for (const row of acknowledged) this.#acknowledged.add(row);
    this.current = this.current.union(new Set(acknowledged));
  }

  /**
   * Sells during some work, and asserts that the till then runs with every sale.
   *
   * @returns the length of each outage, in ms
   */
  async keptDuring(work: Work): Promise<number[]> {
    const { record, rows } = await this.#sellDuring(work);
    assertSameRows(rows, this.current, "the sales");
    assertEquals([...record.lost], [], "the sales that were missing for a while");
    return record.outagesMs;
  }

  /**
   * Sells during work that may swap the volumes, and asserts that the till then runs with the old data or the new.
   *
   * @param incoming The sales in the data that the swap brings
   * @returns the length of each outage in ms, and after a swap the sales that the displaced data must have
   */
  async keptOrSwappedDuring(incoming: Rows, work: Work): Promise<{ displaced?: Rows; outagesMs: number[] }> {
    const { record: { acknowledged, lost, outagesMs }, rows } = await this.#sellDuring(work);
    // The client's first sale has preceded the work, so only the old data has it.
    if (rows.has(acknowledged[0] ?? NaN)) {
      assertSameRows(rows, this.current, "the sales in the old data");
      assertEquals([...lost], [], "the sales that were missing for a while");
      return { outagesMs };
    }
    const sold = new Set(acknowledged);
    assertSameRows(rows.difference(sold), incoming, "the sales in the new data");
    const displaced = this.current.difference(rows.intersection(sold));
    this.current = rows;
    return { displaced, outagesMs };
  }

  /** Like {@link keptOrSwappedDuring}, for work that must swap the volumes. */
  async swappedDuring(incoming: Rows, work: Work): Promise<{ displaced: Rows; outagesMs: number[] }> {
    const { displaced, outagesMs } = await this.keptOrSwappedDuring(incoming, work);
    assert(displaced !== undefined, "the till still has its old data");
    return { displaced, outagesMs };
  }

  /** Returns the client's record, and the acknowledged sales that the till has afterwards. */
  async #sellDuring(work: Work): Promise<{ record: ClientRecord; rows: Rows }> {
    const client = new StackClient(this.device);
    {
      await using _ = client;
      await waitUntil("the first sale", () => client.record.streak > 0, 180_000);
      await work(client);
      await untilServed(client);
    }
    this.add(client.record);
    assertEquals(await client.ask("GET", "/api/version"), this.version, "the version of the API");
    const { db, file, redis } = JSON.parse(await client.ask("GET", "/api/stores") ?? "no answer");
    const rows = this.acknowledgedOf(db);
    assertSameRows(this.acknowledgedOf(redis), rows, "the sales in Redis, compared with PostgreSQL");
    assertSameRows(this.acknowledgedOf(file), rows, "the sales in the checkout, compared with PostgreSQL");
    return { record: client.record, rows };
  }
}
