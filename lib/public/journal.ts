/**
 * A checksummed document that detects a torn or altered file. Runs on Deno and Node.
 *
 * Describe its body with the decoders of `/contracts`, and write it with `replaceFile` of `/durable`.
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
