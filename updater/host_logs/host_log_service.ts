/**
 * Answers requests for the host's logs. It shares no lock with upgrades and writes nothing, so it cannot hold one up.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { HOST_LOG_TIMEOUT_MS, type HostLog, type HostLogRequest } from "../../contracts/updater/host_logs.ts";
import { LOG_ANSWER_MAX_BYTES } from "../../contracts/containers/logs.ts";
import type { UpdaterRefusal } from "../../contracts/updater/updater_protocol.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import { refuse } from "../machine/refusal.ts";
import { entryLines } from "./entry_lines.ts";
import type { JournalEnd, JournalEntry, JournalQuery, SystemJournal } from "./system_journal.ts";

/**
 * Number of entries to read first for a client that follows a log. Such a client polls every second, so usually fewer
 * entries than this are new.
 */
const FOLLOW_ENTRIES = 20;
/**
 * Maximum JSON size of the log lines that the updater sends to the agent, in bytes. It exceeds the limit of the agent's
 * own answer, because the agent shortens the lines before forwarding them.
 */
const LINES_MAX_BYTES = 2 * LOG_ANSWER_MAX_BYTES;
/** The part of a request's timeout that is reserved for killing a slow journalctl and returning its output, in ms. */
const WRAP_UP_MS = 5_000;
const BOOT_MARK = "-- the device booted --";

export type HostLogAnswer =
  | { readonly ok: true; readonly log: HostLog | null }
  | { readonly ok: false; readonly error: UpdaterRefusal };

interface HostLogOptions {
  /** Null if the updater runs without systemd. */
  readonly journal: SystemJournal | null;
  /** Passwords to redact wherever they occur in the logs. */
  readonly passwords: readonly string[];
  readonly clock: Clock;
}

export class HostLogService {
  readonly #options: HostLogOptions;
  #isReading = false;

  constructor(options: HostLogOptions) {
    this.#options = options;
  }

  async answer(request: HostLogRequest, signal: AbortSignal): Promise<HostLogAnswer> {
    const { clock, journal, passwords } = this.#options;
    if (journal === null) {
      return { ok: false, error: refuse("E_UNSUPPORTED_OPERATION", "it runs without systemd, so it has no journal") };
    }
    // Only one read runs at a time, so that log requests cannot starve upgrades of disk I/O, CPU or socket handlers.
    if (this.#isReading) {
      return { ok: false, error: refuse("E_TOO_MANY_CLIENTS", "it is still reading another log", "environment") };
    }
    this.#isReading = true;
    try {
      const read = (limit: AbortSignal) => this.#read(journal, request, limit);
      const end = await withDeadline(HOST_LOG_TIMEOUT_MS, "read the journal", read, { clock, signal });
      return { ok: true, log: end && logOf(end, request, passwords) };
    } catch (error) {
      if (signal.aborted) return { ok: false, error: refuse("E_STOPPING", "it is stopping", "environment") };
      if (!isFleetError(error)) throw error;
      return { ok: false, error: refuse("E_INTERNAL", errorText(error), "environment") };
    } finally {
      this.#isReading = false;
    }
  }

  async #read(journal: SystemJournal, request: HostLogRequest, signal: AbortSignal): Promise<JournalEnd | null> {
    const { after, before, log, tail } = request;
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + HOST_LOG_TIMEOUT_MS - WRAP_UP_MS;
    const query = { log, boots: bootsOf(request), from: positionOf(before)?.cursor };
    const last = (count: number) =>
      journal.read({ ...query, count, timeoutMs: Math.max(1, Math.round(endMs - clock.monotonicMs())) }, signal);
    // Read one extra entry. The read starts at the entry that `before` points into, which may have unsent lines.
    if (before !== undefined) return await last(tail + 1);
    if (after === undefined || tail <= FOLLOW_ENTRIES) return await last(tail);
    const end = await last(FOLLOW_ENTRIES);
    const mayMissSome = end?.entries.length === FOLLOW_ENTRIES && !end.entries.some(({ cursor }) => cursor === after);
    return mayMissSome ? await last(tail) : end;
  }
}

function bootsOf({ everyBoot, log, previous }: HostLogRequest): JournalQuery["boots"] {
  if (previous) return "previous";
  return log === "kernel" && !everyBoot ? "this" : "all";
}

/**
 * Parses a position of the form `SENT/CURSOR`. `CURSOR` identifies a journal entry. `SENT` is the number of lines at
 * the end of that entry that the client already has.
 */
function positionOf(text: string | undefined): { sent: number; cursor: string } | undefined {
  return text === undefined ? undefined : { sent: parseInt(text) || 0, cursor: text.slice(text.indexOf("/") + 1) };
}

function logOf({ cutBy, entries }: JournalEnd, request: HostLogRequest, passwords: readonly string[]): HostLog {
  const { after, tail } = request;
  const before = positionOf(request.before);
  const newestFirst: HostLog["lines"] = [];
  const result = (limit?: HostLog["cutBy"]) =>
    defined({ lines: newestFirst.toReversed(), cursor: entries[0]?.cursor, cutBy: limit });
  let bytes = 0;
  for (const [index, entry] of entries.entries()) {
    // Stop at the last entry that the client has. Compare cursors, not times, because the clock may have been set back.
    if (entry.cursor === after) return result();
    let sent = entry.cursor === before?.cursor ? before.sent : 0;
    for (const text of textsOf(entry, entries[index + 1], passwords).toReversed().slice(sent)) {
      if (newestFirst.length === tail) return result();
      const line = { atUs: entry.atUs, text, position: `${++sent}/${entry.cursor}` };
      bytes += Buffer.byteLength(JSON.stringify(line));
      if (bytes > LINES_MAX_BYTES) return result("size");
      newestFirst.push(line);
    }
  }
  return result(cutBy);
}

function textsOf(entry: JournalEntry, before: JournalEntry | undefined, passwords: readonly string[]): string[] {
  const lines = entryLines(entry.message, passwords);
  return before === undefined || before.bootId === entry.bootId ? lines : [BOOT_MARK, ...lines];
}
