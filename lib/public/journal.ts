/**
 * A device's journal and ledger, and their file format, which detects a torn or altered file. Runs on Deno and Node.
 *
 * For a file of your own, describe its body with the decoders of `/contracts`, and write it with `replaceFile`
 * of `/durable`.
 *
 * @module
 */
export {
  decodeJournal,
  encodeJournal,
  JOURNAL_CHECKS,
  type JournalCheck,
  type JournalContent,
  JournalCorruptError,
  type JournalReader,
} from "../durable/journal_codec.ts";
export { type DeviceJournal, type DeviceLedger, readJournal, readLedger } from "../updater/records.ts";
