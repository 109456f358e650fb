import { assert, assertEquals } from "@std/assert";
import { IntentCache } from "../../../agent/upgrade/intent_cache.ts";
import { SYSTEM_INTENTS_MAX, systemIntentSource } from "../../../agent/upgrade/system_upgrades.ts";
import { BUCKET_SPECS, BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import {
  type Ledger,
  LEDGER_ENTRIES_MAX,
  LEDGER_MAX_BYTES,
  ledgerDecoder,
  type LedgerEntry,
  statusOfRun,
} from "../../../contracts/updater/ledger.ts";
import {
  COMMAND_NAME_MAX_CHARS,
  COMMAND_REPORT_MAX_BYTES,
  DETAIL_MAX_CHARS,
  PACKAGE_NAME_MAX_CHARS,
  PACKAGES_NAMED_MAX,
  SHORT_TEXT_MAX_CHARS,
  SYSTEM_STATUS_MAX_BYTES,
  TRANSITIONS_MAX,
} from "../../../contracts/core/limits.ts";
import type { PackageGroup } from "../../../contracts/updater/system_upgrade.ts";
import { encodeJournal } from "../../../lib/durable/journal_codec.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import {
  accepted,
  LEDGER_START_MS,
  NO_FALLBACK,
  runUid,
  SAMPLE_LEDGERS,
  sampleSystemAttempt,
  SETTINGS_SIMULATED,
  SIMULATED,
} from "../../../testing/samples/ledger_samples.ts";
import { LEDGER_RESERVE_SLOTS } from "../../../updater/system_upgrade/ledger_store.ts";
import { executeStep } from "../../../updater/system_upgrade/steps.ts";
import { upgradeTransition } from "../../../updater/system_upgrade/transitions.ts";

const AT = new Date(LEDGER_START_MS).toISOString();

function entry(index: number): LedgerEntry {
  return {
    attemptId: runUid(index),
    attemptDigest: "f".repeat(64),
    phase: "succeeded",
    reason: `R${"x".repeat(SHORT_TEXT_MAX_CHARS - 1)}`,
    startedAt: AT,
    at: AT,
    expiresAt: AT,
  };
}

/** Every member at its longest, in characters that take the most bytes where any are allowed. */
function fullest(): Ledger {
  const names = Array.from(
    { length: PACKAGES_NAMED_MAX },
    (_, index) => `${index}`.padEnd(PACKAGE_NAME_MAX_CHARS, "p"),
  );
  const group = { count: 99_999, names };
  const long = "\u20ac".repeat(DETAIL_MAX_CHARS);
  const short = "s".repeat(SHORT_TEXT_MAX_CHARS);
  const failedCommand = { command: "c".repeat(COMMAND_NAME_MAX_CHARS), lastLines: [""] };
  const sizeOf = () => new TextEncoder().encode(JSON.stringify(failedCommand)).byteLength;
  while (sizeOf() + 260 < COMMAND_REPORT_MAX_BYTES && failedCommand.lastLines.length < 20) {
    failedCommand.lastLines.push("l".repeat(250));
  }
  return {
    clockMs: Number.MAX_SAFE_INTEGER,
    lostUntilMs: Number.MAX_SAFE_INTEGER,
    rebootOwedBootId: short,
    entries: Array.from({ length: LEDGER_ENTRIES_MAX }, (_, index) => entry(index + 10)),
    run: {
      attempt: sampleSystemAttempt(),
      digest: "f".repeat(64),
      phase: "upgrading",
      step: "auditing",
      bootId: short,
      startedAt: AT,
      updatedAt: AT,
      transitions: Array.from(
        { length: TRANSITIONS_MAX },
        () => ({ phase: "downloading", at: AT, code: `R${"x".repeat(127)}` }),
      ),
      touched: true,
      mayRemove: true,
      skippedSources: long,
      hasUnreachableSource: true,
      skippedRepository: { isRefused: false },
      missingSettings: long,
      settingsRun: { version: short, hasEnded: false },
      summary: {
        heldSettings: { version: short, offered: false },
        withoutSources: true,
        upgraded: group,
        installed: group,
        removed: group,
        kept: group,
        downloadedBytes: Number.MAX_SAFE_INTEGER,
        kernelBefore: short,
        kernelAfter: short,
        bootIdBefore: short,
        bootIdAfter: short,
      },
      detail: long,
      finding: { reason: "ReadOnlyFileSystem", failureClass: "environment", error: long, failedCommand },
    },
  };
}

Deno.test("the fullest ledger fits into its file, and its status into the bucket", () => {
  const ledger = fullest();
  assertEquals(ledgerDecoder(JSON.parse(JSON.stringify(ledger)), ""), ledger);
  const { byteLength } = encodeJournal({ schema: 1, seq: Number.MAX_SAFE_INTEGER, body: ledger }, LEDGER_MAX_BYTES);
  assert(byteLength > LEDGER_MAX_BYTES / 2, `${byteLength} bytes: the limit is far too high`);
  assert(ledger.run !== null);
  assert(new TextEncoder().encode(JSON.stringify(statusOfRun(ledger.run))).byteLength <= SYSTEM_STATUS_MAX_BYTES);
});

Deno.test("the ledger's reserve covers every write from the first package change on", () => {
  const checking = SAMPLE_LEDGERS["checking"];
  assert(checking !== undefined);
  let ledger: Ledger = checking;
  let writes = 0;
  const events = [
    { kind: "HostChecked", pending: true },
    { kind: "PendingConfigured" },
    { kind: "IndexRefreshed" },
    SETTINGS_SIMULATED,
    { kind: "PackagesDownloaded" },
    { kind: "SettingsRunEnded" },
    SIMULATED,
    { kind: "PackagesDownloaded" },
    { kind: "PackagesUpgraded" },
    { kind: "PackagesAudited" },
  ] as const;
  for (const body of events) {
    const next: Ledger = upgradeTransition(ledger, { ...body, atMs: LEDGER_START_MS }).record;
    assert(next !== ledger, body.kind);
    ledger = next;
    if (ledger.run?.touched === true) writes++;
  }
  // And the end in the next boot.
  assert(writes + 1 <= LEDGER_RESERVE_SLOTS, `${writes} writes`);
});

/** What a simulation that names these packages hands to the ledger. */
async function simulatedUpgrade(packages: readonly { readonly name: string }[]): Promise<PackageGroup> {
  const never = () => Promise.reject(new Error("not called"));
  const plan = { upgraded: packages, installed: [], removed: [], kept: [], keptCount: 0 };
  const simulate = () => Promise.resolve({ ok: true, value: { plan, archiveBytes: 0, downloadBytes: 0 } } as const);
  const manager = {
    inspect: never,
    refresh: never,
    simulate,
    download: never,
    configure: never,
    upgrade: never,
    removeOldKernels: never,
    tidy: never,
  };
  const host = { spaces: () => Promise.resolve([]), isRebootDue: () => Promise.resolve(false), reboot: never };
  const { signal } = new AbortController();
  const event = await executeStep(
    { fallback: NO_FALLBACK, packages: manager, host },
    { kind: "SimulateUpgrade", attemptId: crypto.randomUUID() },
    signal,
  );
  assert(event.kind === "UpgradeSimulated");
  return event.upgraded;
}

Deno.test("a summary counts every package and names the first ones", async () => {
  const names = (count: number) =>
    Array.from({ length: count }, (_, index) => ({ name: `lab-${index}`, from: "1", to: "2" }));
  for (const count of [PACKAGES_NAMED_MAX - 1, PACKAGES_NAMED_MAX, PACKAGES_NAMED_MAX + 1]) {
    const upgraded = await simulatedUpgrade(names(count));
    assertEquals([upgraded.count, upgraded.names.length], [count, Math.min(count, PACKAGES_NAMED_MAX)]);
  }
});

Deno.test("a package whose name the ledger cannot hold is counted but not named", async () => {
  const names = ["libc6", "(6.1.1-1", "=>", "Upper", "lab-app"];
  assertEquals(await simulatedUpgrade(names.map((name) => ({ name }))), { count: 5, names: ["libc6", "lab-app"] });
});

Deno.test("an agent keeps intents up to its limit", async () => {
  const clock = new FakeClock();
  const broker = new MemoryBroker(() => clock.nowMs());
  const operator = broker.connect();
  await operator.ensureBuckets(BUCKET_SPECS, 100, 1);
  const bucket = await operator.bucket(BUCKETS.systemUpgradeIntent);
  const write = async (index: number) => {
    const { attempt } = accepted(sampleSystemAttempt({ attemptId: runUid(index) }));
    await bucket.put(systemUpgradeKey("device-1", runUid(index)), bytesOf(attempt));
  };
  for (let index = 0; index < SYSTEM_INTENTS_MAX - 1; index++) await write(index);
  const ending = new AbortController();
  const watch = new IntentCache(systemIntentSource("device-1", operator), { clock, log: silentLogger, wake() {} });
  const running = watch.informer.run(ending.signal);
  const counts: number[] = [];
  for (const index of [-1, SYSTEM_INTENTS_MAX, SYSTEM_INTENTS_MAX + 1]) {
    if (index >= 0) await write(index);
    await clock.advance(1_000);
    counts.push(watch.all.length);
  }
  assertEquals(counts, [SYSTEM_INTENTS_MAX - 1, SYSTEM_INTENTS_MAX, SYSTEM_INTENTS_MAX]);
  // Room again: the one that was left out comes.
  await bucket.delete(systemUpgradeKey("device-1", runUid(0)));
  await clock.advance(5_000);
  assertEquals(watch.all.at(-1)?.attemptId, runUid(SYSTEM_INTENTS_MAX + 1));
  ending.abort();
  await running;
});
