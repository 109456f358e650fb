import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { CLOCK_EARLIEST_MS } from "../../../contracts/core/limits.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { acquireLock } from "../../../lib/durable/process_lock.ts";
import { silentLogger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { renewLedgerCommand } from "../../../updater/repair/replace_records.ts";
import { LedgerStore } from "../../../updater/system_upgrade/ledger_store.ts";
import type { PackageManager, UpgradeHost } from "../../../updater/system_upgrade/ports.ts";
import { openSystemUpgrades, type SystemUpgrades } from "../../../updater/system_upgrade/system_upgrade_service.ts";
import { FaultyFileSystem } from "../../../testing/fakes/faulty_file_system.ts";
import {
  accepted,
  FIRST_BOOT,
  LEDGER_START_MS,
  NEXT_BOOT,
  NO_FALLBACK,
  SAMPLE_LEDGERS,
  sampleSystemAttempt,
} from "../../../testing/samples/ledger_samples.ts";
import { fastClock } from "../../../testing/updater/simulated_device.ts";

const NOW_MS = LEDGER_START_MS + 60_000;

async function onDisk(test: (paths: ReturnType<typeof managedPaths>) => Promise<void>): Promise<void> {
  const root = await Deno.makeTempDir({ prefix: "fleet-ledger-" });
  try {
    await test(managedPaths(root));
  } finally {
    await Deno.remove(root, { recursive: true });
  }
}

const NOTHING = (): Promise<never> => Promise.reject(new RangeError("nothing runs in this test"));
const PACKAGES: PackageManager = {
  inspect: NOTHING,
  refresh: NOTHING,
  simulate: NOTHING,
  download: NOTHING,
  configure: NOTHING,
  upgrade: NOTHING,
  removeOldKernels: NOTHING,
  tidy: NOTHING,
};
const HOST: UpgradeHost = { spaces: NOTHING, isRebootDue: NOTHING, reboot: NOTHING };

type Parts = Parameters<typeof openSystemUpgrades>[0];

async function opened(paths: ReturnType<typeof managedPaths>, parts: Partial<Parts> = {}): Promise<SystemUpgrades> {
  return await openSystemUpgrades({
    fs: osFileSystem,
    paths,
    clock: fastClock(),
    log: silentLogger,
    deviceId: "device-1",
    lock: new Mutex(),
    agentSide: () => ({ active: false, quarantined: false }),
    onFatal: () => {},
    context: { packages: PACKAGES, fallback: NO_FALLBACK, host: HOST },
    boot: FIRST_BOOT,
    ...parts,
  });
}

Deno.test("an untrusted ledger visibly disables system upgrades, and once renewed refuses what may have run", () =>
  onDisk(async (paths) => {
    const { store } = await LedgerStore.open(osFileSystem, paths);
    const running = SAMPLE_LEDGERS["upgrading"];
    assert(running !== undefined);
    await store.store(running);
    await Deno.writeTextFile(paths.ledger, (await Deno.readTextFile(paths.ledger)).replace("upgrading", "upgradinG"));
    const error = await assertRejects(() => LedgerStore.read(osFileSystem, paths), FleetError);
    assertEquals(error.code, "E_LEDGER_CORRUPT");
    const broken = await opened(paths);
    assertEquals([broken.capabilities, broken.active, broken.ledgerProblem], [[], false, error.message]);
    const attempt = sampleSystemAttempt();
    const refused = await broken.request(attempt, attempt);
    assert(!refused.ok);
    assertEquals([refused.refusal.code, refused.refusal.retryable], ["E_LEDGER_CORRUPT", true]);
    const said: string[] = [];
    const command = {
      paths,
      fs: osFileSystem,
      clock: { nowMs: () => NOW_MS },
      progress: (text: string) => said.push(text),
    };
    assertEquals(await renewLedgerCommand(command), 0);
    const archives = [...Deno.readDirSync(paths.stateDirectory)].filter(({ name }) => name.includes(".corrupt-"));
    assertEquals(archives.length, 1);
    const renewed = await opened(paths);
    assertEquals([renewed.ledgerProblem, renewed.status], [undefined, undefined]);
    const lost = await renewed.request(attempt, attempt);
    assert(!lost.ok);
    assertEquals([lost.refusal.code, lost.refusal.retryable], ["E_LEDGER_LOST", false]);
  }));

Deno.test("the ledger is renewed only while no updater runs and the clock is set", () =>
  onDisk(async (paths) => {
    await osFileSystem.makeDirectory(paths.stateDirectory, 0o700);
    const renew = (nowMs: number) =>
      assertRejects(
        () => renewLedgerCommand({ paths, fs: osFileSystem, clock: { nowMs: () => nowMs }, progress: () => {} }),
        FleetError,
      );
    assertEquals((await renew(CLOCK_EARLIEST_MS - 1)).code, "E_CLOCK_INSANE");
    const lock = await acquireLock(paths.updaterLock);
    assertEquals((await renew(NOW_MS)).code, "E_REPAIR_BUSY");
    lock?.release();
    assertEquals(await osFileSystem.stat(paths.ledger), null);
  }));

Deno.test("without apt or without a boot id the capability is not reported, and a request is refused permanently", () =>
  onDisk(async (paths) => {
    for (const parts of [{ context: null }, { boot: null }]) {
      const upgrades = await opened(paths, parts);
      const { attempt } = accepted();
      const answer = await upgrades.request(attempt, attempt);
      assert(!answer.ok);
      assertEquals([upgrades.capabilities, answer.refusal.code, answer.refusal.retryable], [
        [],
        "E_UNSUPPORTED_OPERATION",
        false,
      ]);
    }
    assertEquals(await osFileSystem.stat(paths.ledger), null);
  }));

Deno.test("a disk that cannot sync disables system upgrades, but the updater keeps running", () =>
  onDisk(async (paths) => {
    const running = SAMPLE_LEDGERS["upgrading"];
    assert(running !== undefined);
    await (await LedgerStore.open(osFileSystem, paths)).store.store(running);
    const syncs = new Set(["sync", "syncDirectory"]);
    const fault = { at: 1, errno: "EIO", times: "always" } as const;
    const fs = new FaultyFileSystem(osFileSystem, fault, ({ name }) => syncs.has(name));
    // Another boot: how the run ended has to be written.
    const { ledgerProblem } = await opened(paths, { fs, boot: NEXT_BOOT });
    assertStringIncludes(ledgerProblem ?? "", "Cannot use the ledger");
  }));
