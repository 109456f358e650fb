/**
 * Sessions in the real stack's database that do harm if they are ended carelessly, and the check that they have done none.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { waitUntil } from "../../testing/wait_until.ts";
import type { StackClient } from "./real_stack/stack_client.ts";
import { DB, type TerminalWindow, type Workstation } from "./workstation.ts";

const RESTORE = "psql -q --single-transaction -v ON_ERROR_STOP=1";
/** Prints half of the dump and then stalls. That half must exceed the 256 KiB that gunzip reads before it writes. */
const HALF_DUMP = "{ head -c $(($(wc -c <dump.gz) / 2)) dump.gz; exec sleep 900; }";
/** Does what `gosu postgres` does, which the image lacks. */
const AS_POSTGRES = "nsenter -F -S 999 -G 999";
/** The second restore unpacks the dump on the administrator's machine, and the last two change their user. */
const RESTORES = [
  `${HALF_DUMP} | fleetctl exec -i ${DB} -- sh -c 'gunzip | ${RESTORE}'`,
  `${HALF_DUMP} | gunzip | fleetctl exec -i ${DB} -- ${RESTORE}`,
  `${HALF_DUMP} | fleetctl exec -i -u root ${DB} -- ${AS_POSTGRES} sh -c 'gunzip | ${RESTORE}'`,
  `${HALF_DUMP} | fleetctl exec -i -u root ${DB} -- sh -c 'gunzip | ${AS_POSTGRES} ${RESTORE}'`,
];

export class CutSessions {
  constructor(readonly admin: Workstation, readonly client: StackClient, readonly apiVersion: string) {}

  /** Creates the dump and its empty table. They last for the whole scenario. */
  async prepare(): Promise<void> {
    await this.admin.run("{ echo 'copy restored from stdin;'; seq 600000; } | gzip >dump.gz");
    await this.admin.query("create table restored (id int)");
  }

  /** Starts restores in windows of their own, and waits until the database has taken rows of each. */
  async startRestores(): Promise<AsyncDisposable & { readonly windows: readonly TerminalWindow[] }> {
    await using open = new AsyncDisposableStack();
    const windows: TerminalWindow[] = [];
    for (const script of RESTORES) windows.push(open.use(await this.admin.openWindow(script)));
    await this.#untilCount("pg_stat_progress_copy where tuples_processed > 10000", RESTORES.length);
    return Object.assign(open.move(), { windows });
  }

  /** Opens a window with psql in a shell. */
  async startShell(): Promise<TerminalWindow> {
    const window = await this.admin.openWindow(`exec fleetctl exec -it ${DB} -- sh`);
    await window.type("", /\$ /);
    await window.type("psql\r", /=# /);
    return window;
  }

  /** Waits until all sessions have ended, and asserts that the application has lost no request and taken no row. */
  async assertHarmless(): Promise<void> {
    await this.admin.untilGone("psql");
    await this.assertNothingCommitted();
    assertEquals(await this.client.served(this.apiVersion), [], "the client has lost requests");
  }

  async assertNothingCommitted(): Promise<void> {
    await this.#untilCount("pg_stat_progress_copy", 0);
    assertEquals(await this.admin.query("select count(*) from restored"), "0", "a cut restore was committed");
  }

  async #untilCount(rows: string, count: number): Promise<void> {
    const isReached = async () => await this.admin.query(`select count(*) from ${rows}`) === `${count}`;
    await waitUntil(`${count} of ${rows}`, isReached, 60_000, 2_000);
  }
}
