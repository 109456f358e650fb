import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { JOURNAL_MAX_BYTES } from "../../contracts/updater/journal.ts";
import { EMPTY_LEDGER, LEDGER_MAX_BYTES } from "../../contracts/updater/ledger.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { SAMPLE_RECORDS } from "../../testing/samples/upgrade_samples.ts";
import { encodeJournal } from "../durable/journal_codec.ts";
import { readJournal, readLedger } from "./records.ts";

const fileOf = (body: unknown, schema = 1) => encodeJournal({ schema, seq: 1, body }, JOURNAL_MAX_BYTES);
const codeOf = async (reading: Promise<unknown>) => (await assertRejects(() => reading, FleetError)).code;

/** The paths of a device whose updater has started once. */
async function newDevice() {
  const root = await Deno.makeTempDir();
  const paths = managedPaths(root);
  await Deno.mkdir(paths.stateDirectory, { recursive: true });
  return { ...paths, root, [Symbol.asyncDispose]: () => Deno.remove(root, { recursive: true }) };
}

Deno.test("readJournal() reads a journal in every phase, from a copy under another root or from its bytes", async () => {
  await using device = await newDevice();
  for (const record of Object.values(SAMPLE_RECORDS)) {
    await Deno.writeFile(device.journal, fileOf(record));
    const journal = await readJournal(device.journal);
    assertEquals(journal.history, record.history);
    assertEquals(journal.transaction?.status.attemptId, record.transaction?.attempt.attemptId);
    assertEquals(await readJournal(fileOf(record)), journal);
  }
});

Deno.test("a device without upgrades has empty records, but a wrong path is an error", async () => {
  await using device = await newDevice();
  assertEquals(await readJournal(device.journal), { transaction: null, history: [] });
  assertEquals(await readLedger(device.ledger), { run: null, entries: [] });
  assertEquals(await codeOf(readJournal(`${device.journal}.old`)), "E_FS_ENOENT");
  assertEquals(await codeOf(readLedger(managedPaths(`${device.root}/other`).ledger)), "E_FS_ENOENT");
});

Deno.test("a record that is torn, newer, too large, of the other kind or with a foreign path is refused", async () => {
  await using device = await newDevice();
  const record = SAMPLE_RECORDS["preparing"];
  assert(record?.transaction);
  const foreign = { ...record, transaction: { ...record.transaction, previousPath: "/bin/sh" } };
  const tooLarge = new Uint8Array(LEDGER_MAX_BYTES + 1);
  for (
    const bytes of [fileOf(record).slice(0, -9), fileOf(record, 2), tooLarge, fileOf(EMPTY_LEDGER), fileOf(foreign)]
  ) {
    await Deno.writeFile(device.journal, bytes);
    assertEquals(await codeOf(readJournal(device.journal)), "E_JOURNAL_CORRUPT");
  }
  for (const bytes of [fileOf(EMPTY_LEDGER).slice(0, -9), fileOf(EMPTY_LEDGER, 2), tooLarge, fileOf(record)]) {
    await Deno.writeFile(device.ledger, bytes);
    assertEquals(await codeOf(readLedger(device.ledger)), "E_LEDGER_CORRUPT");
    assertEquals(await codeOf(readLedger(bytes)), "E_LEDGER_CORRUPT");
  }
});

Deno.test("a copy that an editor has changed, or a source of the wrong type, is refused with the cause", async () => {
  const text = new TextDecoder().decode(fileOf(SAMPLE_RECORDS["preparing"]));
  const readCopy = (copy: string) => () => readJournal(new TextEncoder().encode(copy));
  await assertRejects(readCopy(`\uFEFF${text}`), FleetError, "byte order mark");
  await assertRejects(readCopy(text.replace("\n", "\r\n")), FleetError, "CRLF");
  for (const source of [text, new URL("file:///upgrade.json")]) {
    await assertRejects(() => readJournal(source as string), TypeError, "pass the file's path");
  }
});

Deno.test("a program that Deno does not let read is told which flag it lacks", { permissions: "none" }, async () => {
  const error = await assertRejects(() => readJournal("/upgrade.json"), FleetError, "--allow-read");
  assertEquals(error.code, "E_FS_EACCES");
});
