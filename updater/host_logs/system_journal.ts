/**
 * The interface through which the updater reads the systemd journal.
 *
 * @module
 */
import type { HostLogName } from "../../contracts/containers/logs.ts";

export interface JournalEntry {
  /** The entry's unique id in the systemd journal, in printable ASCII. */
  readonly cursor: string;
  readonly bootId: string;
  readonly atUs: number;
  readonly message: string;
}

export interface JournalQuery {
  readonly log: HostLogName;
  readonly boots: "this" | "previous" | "all";
  /** The cursor of the newest entry to read. */
  readonly from?: string | undefined;
  readonly count: number;
  readonly timeoutMs: number;
}

export interface JournalEnd {
  /** Newest first. */
  readonly entries: readonly JournalEntry[];
  /** The limit that ended the read before it had as many entries as the query asked for. */
  readonly cutBy?: "size" | "time";
}

export interface SystemJournal {
  /**
   * The last entries of a log. Null if the query asks for the previous boot and the journal has none.
   *
   * @throws {FleetError} `E_HOST_LOG` if the journal cannot be read
   */
  read(query: JournalQuery, signal: AbortSignal): Promise<JournalEnd | null>;
}
