import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { isUpgrading } from "../../../contracts/updater/ledger.ts";
import type { DurablePhase, UpdaterState } from "../../../contracts/updater/updater_protocol.ts";
import { silentLogger as log } from "../../../lib/log.ts";
import { EXIT_CODES } from "../../../lib/program.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";
import { holdCommand, readHold } from "../../../updater/commands/hold.ts";
import { EXIT_ACTIVE, idleCommand } from "../../../updater/commands/idle.ts";
import { EXIT_QUARANTINED } from "../../../updater/commands/status.ts";
import { attemptOf } from "../../../testing/samples/agent_samples.ts";
import { FakeUpdater } from "../../../testing/fakes/fake_updater.ts";
import { FIRST_BOOT, NEXT_BOOT, SAMPLE_LEDGERS } from "../../../testing/samples/ledger_samples.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { SAMPLE_PATHS, SAMPLE_RECORDS } from "../../../testing/samples/upgrade_samples.ts";
import { LedgerStore } from "../../../updater/system_upgrade/ledger_store.ts";
import { updaterStateOf } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { serveUpdaterSocket, type UpdaterHandlers } from "../../../updater/socket/server.ts";

const NO_SIGNAL = new AbortController().signal;

async function idle(fs: MemoryFileSystem, updaterSocket: string, bootId?: string): Promise<[number, string]> {
  const lines: string[] = [];
  const print = (line: string) => lines.push(line);
  const code = await idleCommand({ ...SAMPLE_PATHS, updaterSocket }, fs, print, NO_SIGNAL, bootId);
  return [code, lines.join("\n")];
}

async function withSocketPath(fn: (path: string) => Promise<void>): Promise<void> {
  const dir = await Deno.makeTempDir();
  try {
    await fn(`${dir}/updater.sock`);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
}

const JOURNALED: Readonly<Record<string, [number, string]>> = {
  "no transaction": [EXIT_CODES.ok, "idle: no upgrade yet"],
  "preparing": [EXIT_ACTIVE, "busy: an upgrade to 2.0.0 (preparing) is under way"],
  "activating (stopping)": [EXIT_ACTIVE, "busy: an upgrade to 2.0.0 (stopping) is under way"],
  "activating (starting)": [EXIT_ACTIVE, "busy: an upgrade to 2.0.0 (starting) is under way"],
  "committed": [EXIT_CODES.ok, "idle: the upgrade to 2.0.0 (complete) is over"],
  "rolling-back": [EXIT_ACTIVE, "busy: an upgrade to 2.0.0 (rolling-back) is under way"],
  "failed": [EXIT_CODES.ok, "idle: the upgrade to 2.0.0 (failed) is over"],
  "failed (restart)": [EXIT_ACTIVE, "busy: an upgrade to 2.0.0 (rolling-back) is under way"],
  "rollback-failed": [
    EXIT_QUARANTINED,
    "quarantined: the upgrade to 2.0.0 (rollback-failed) needs fleet-updater repair",
  ],
};

Deno.test("idle only reads the journal when no updater runs", () =>
  withSocketPath(async (socket) => {
    for (const [name, record] of Object.entries(SAMPLE_RECORDS)) {
      const fs = new MemoryFileSystem();
      const { store } = await JournalStore.open(fs, SAMPLE_PATHS);
      await store.store(record);
      const before = await fs.readFile(SAMPLE_PATHS.journal, 1 << 20);
      assertEquals(await idle(fs, socket), JOURNALED[name] ?? [-1, name], name);
      assertEquals(await fs.readFile(SAMPLE_PATHS.journal, 1 << 20), before);
    }
    assertEquals((await idle(new MemoryFileSystem(), socket))[0], EXIT_CODES.ok);
  }));

Deno.test("hold is set in every phase, and exits with 4 while an upgrade is under way", () =>
  withSocketPath(async (updaterSocket) => {
    const paths = { ...SAMPLE_PATHS, updaterSocket };
    const clock = { nowMs: () => Date.parse("2030-01-01") };
    for (const [name, record] of Object.entries(SAMPLE_RECORDS)) {
      const fs = new MemoryFileSystem();
      await (await JournalStore.open(fs, paths)).store.store(record);
      let output = "";
      const context = { fs, paths, clock, log, signal: NO_SIGNAL, print: (line: string) => output += line };
      const code = await holdCommand({ reason: "disk" }, context);
      const expected = JOURNALED[name]?.[0] === EXIT_ACTIVE ? [4, true] : [0, false];
      assertEquals([code, output.includes("already under way")], expected, name);
      assertEquals((await readHold(context))?.reason, "disk");
    }
  }));

Deno.test("idle lets root proceed during a rollback that keeps retrying, and in no other phase", () =>
  withSocketPath(async (socket) => {
    const codes: Record<string, number> = {};
    for (
      const state of ["preparing", "activating (stopping)", "activating (starting)", "rolling-back", "failed (restart)"]
    ) {
      const transaction = SAMPLE_RECORDS[state]?.transaction ?? null;
      const fs = new MemoryFileSystem();
      const { store } = await JournalStore.open(fs, SAMPLE_PATHS);
      const waiting = transaction === null ? null : { ...transaction, detail: "the agent was not ready in time" };
      await store.store({ transaction: waiting, history: [] });
      codes[state] = (await idle(fs, socket))[0];
    }
    assertEquals(codes, {
      "preparing": EXIT_ACTIVE,
      "activating (stopping)": EXIT_ACTIVE,
      "activating (starting)": EXIT_ACTIVE,
      "rolling-back": EXIT_QUARANTINED,
      "failed (restart)": EXIT_QUARANTINED,
    });
  }));

Deno.test("idle without an updater counts a system upgrade as active only in its own boot", () =>
  withSocketPath(async (socket) => {
    for (const [name, ledger] of Object.entries(SAMPLE_LEDGERS)) {
      const fs = new MemoryFileSystem();
      const { store } = await LedgerStore.open(fs, SAMPLE_PATHS);
      await store.store(ledger);
      const codes = [];
      for (const { bootId } of [FIRST_BOOT, NEXT_BOOT]) codes.push((await idle(fs, socket, bootId))[0]);
      assertEquals(codes, [isUpgrading(ledger) ? EXIT_ACTIVE : EXIT_CODES.ok, EXIT_CODES.ok], name);
    }
  }));

Deno.test("idle allows a reinstall although the ledger of system upgrades is corrupt", () =>
  withSocketPath(async (socket) => {
    const fs = new MemoryFileSystem();
    const { store } = await LedgerStore.open(fs, SAMPLE_PATHS);
    const upgrading = Object.values(SAMPLE_LEDGERS).find(isUpgrading);
    assert(upgrading !== undefined);
    await store.store(upgrading);
    const file = await fs.openExisting(SAMPLE_PATHS.ledger);
    await file?.write(new TextEncoder().encode("{{"));
    await file?.close();
    assertEquals(await idle(fs, socket, FIRST_BOOT.bootId), [EXIT_CODES.ok, "idle: no upgrade yet"]);
  }));

Deno.test("idle fails on a corrupt journal", () =>
  withSocketPath(async (socket) => {
    const fs = new MemoryFileSystem();
    const { store } = await JournalStore.open(fs, SAMPLE_PATHS);
    await store.store(SAMPLE_RECORDS["failed"] ?? { transaction: null, history: [] });
    const file = await fs.openExisting(SAMPLE_PATHS.journal);
    await file?.write(new TextEncoder().encode("{"));
    await file?.write(new TextEncoder().encode("{"));
    await file?.close();
    const [code, line] = await idle(fs, socket);
    assertEquals(code, EXIT_CODES.configuration);
    assertEquals(line.split("\n").length, 1);
  }));

Deno.test("idle names a reboot that is under way", () =>
  withSocketPath(async (path) => {
    const atRest = updaterStateOf({ transaction: null, history: [] }, { updaterVersion: "1.0.0", capabilities: [] });
    const state: UpdaterState = { ...atRest, busy: true, reboot: { attemptId: crypto.randomUUID() } };
    const handlers = { status: () => Promise.resolve(state) } as UpdaterHandlers;
    const stop = new AbortController();
    const { finished } = serveUpdaterSocket({ path, mode: 0o600, handlers, log, signal: stop.signal });
    try {
      assertEquals(await idle(new MemoryFileSystem(), path), [EXIT_ACTIVE, "busy: a reboot is under way"]);
    } finally {
      stop.abort();
      await finished;
    }
  }));

Deno.test("idle asks a live updater, whatever the journal says", () =>
  withSocketPath(async (socket) => {
    const updater = new FakeUpdater(socket);
    updater.start();
    try {
      const code = async () => (await idle(new MemoryFileSystem(), socket))[0];
      assertEquals(await code(), EXIT_CODES.ok);
      const request = { protocol: 1, request: "upgrade", attempt: attemptOf(1) };
      const answered = updater.script.answer(request);
      const phases: [DurablePhase, number][] = [
        ["preparing", EXIT_ACTIVE],
        ["activating", EXIT_ACTIVE],
        ["rolling-back", EXIT_ACTIVE],
        ["rollback-failed", EXIT_QUARANTINED],
      ];
      for (const [phase, wanted] of phases) {
        if (updater.script.phase !== phase) updater.script.move(phase);
        assertEquals(await code(), wanted, phase);
      }
      await answered;
      updater.script.answerStatusWith = { protocol: 1, ok: "?" };
      await assertRejects(code, FleetError);
    } finally {
      await updater.stop();
    }
  }));
