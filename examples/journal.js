// Counts its runs in a file that survives a power cut and detects damage: journal.js FILE
// deno-lint-ignore-file no-console
import process from "node:process";
import { integer, object } from "@nationtech/harmony-fleet/contracts";
import { osFileSystem, replaceFile } from "@nationtech/harmony-fleet/durable";
import { decodeJournal, encodeJournal } from "@nationtech/harmony-fleet/journal";

const path = process.argv[2];
const format = { schema: 1, body: object({ runs: integer(0) }), maxBytes: 4096 };

const stored = await osFileSystem.readFile(path, format.maxBytes);
const { seq, body } = stored === null ? { seq: 0, body: { runs: 0 } } : decodeJournal(stored, format);

const next = { schema: format.schema, seq: seq + 1, body: { runs: body.runs + 1 } };
await replaceFile(osFileSystem, path, encodeJournal(next, format.maxBytes), { mode: 0o600 });
console.log(`run ${next.body.runs}`);
