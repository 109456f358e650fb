import { assert, assertEquals, assertGreater, assertLessOrEqual, assertRejects } from "@std/assert";
import type { JoinAnswer } from "../../contracts/membership/joining.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { BusConnectError } from "../../lib/bus/bus_error.ts";
import type { KeyAuth } from "../../lib/bus/nats_settings.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeNotifier } from "../../testing/fakes/fake_notifier.ts";
import { FaultyFileSystem } from "../../testing/fakes/faulty_file_system.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { DEFAULT_BOUNDS } from "../config.ts";
import type { UpdaterClient } from "../upgrade/updater_client.ts";
import { awaitJoining } from "./await_joining.ts";
import { Joining, WAITING_PAUSE_MAX_MS } from "./joining.ts";
import { JoiningFiles } from "./joining_files.ts";

const PATHS = managedPaths();
const STATE = PATHS.agentStateDirectory;
const FLEET = "f".repeat(32);
const HOUR_MS = 3_600_000;
const NEVER = new AbortController().signal;

/** A callout whose token has one use. */
class Callout {
  key: string | undefined;
  /** Given instead of an admission. */
  answer: JoinAnswer | Error | undefined;
  asked = 0;
  onAdmission = () => {};

  constructor(key?: string) {
    this.key = key;
  }

  readonly ask = ({ key }: KeyAuth): Promise<JoinAnswer> => {
    this.asked++;
    if (this.answer instanceof Error) return Promise.reject(this.answer);
    if (this.answer !== undefined) return Promise.resolve(this.answer);
    this.key ??= key.publicKey;
    if (this.key !== key.publicKey) return Promise.resolve({ state: "refused", reason: "TokenUsedUp" });
    this.onAdmission();
    return Promise.resolve({ state: "admitted", deviceId: "edge-1", receipt: "r" });
  };
}

const write = (fs: FileSystem, name: string, text: string) =>
  replaceFile(fs, `${STATE}/${name}`, new TextEncoder().encode(text), { mode: 0o600 });

/** A disk as install.sh leaves it. */
async function installed(): Promise<MemoryFileSystem> {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory(STATE, 0o700);
  await write(fs, "join-token", "token\n");
  fs.syncAll();
  return fs;
}

function agent(fs: FileSystem, { ask }: Callout, { clock = new FakeClock(), bootId = "boot", fleetId = FLEET } = {}) {
  const files = new JoiningFiles(fs, PATHS);
  const ports = { clock, log: silentLogger, random: () => 0.5, onKeptOut: () => {} };
  return new Joining({ ...ports, fleetId, files, ask, bootId, bounds: DEFAULT_BOUNDS });
}

/** Rejects instead of waiting. */
const joinAtOnce = (joining: Joining) => joining.join((problem) => Promise.reject(problem), NEVER);

/** Runs an agent on the disk, and then another on whatever a power cut at any moment would have left. */
async function cutEverywhere(fs: MemoryFileSystem, callout: Callout): Promise<number> {
  const moments: { disk: MemoryFileSystem; key: string | undefined }[] = [];
  callout.onAdmission = () => void moments.push({ disk: fs.clone(), key: callout.key });
  fs.onOperation((_, when) => when === "after" && callout.onAdmission());
  await joinAtOnce(agent(fs, callout));
  const seen = new Set<string>();
  for (const { disk, key } of moments) {
    for (const state of disk.crashStates()) {
      const name = `${key} ${state.fingerprint()}`;
      if (seen.has(name)) continue;
      seen.add(name);
      const later = new Callout(key);
      const next = agent(state, later);
      assertEquals([await joinAtOnce(next), next.member.key.publicKey], ["edge-1", later.key]);
      assertEquals(await state.stat(`${STATE}/join-token`), null);
    }
  }
  return seen.size;
}

Deno.test("a device joins with one key and deletes its token, whenever the power fails", async () => {
  const fs = await installed();
  assertGreater(await cutEverywhere(fs, new Callout()), 10);
  for (const state of fs.crashStates()) assertEquals(await state.stat(`${STATE}/join-token`), null);
});

Deno.test("a device joins with one key if it is killed before a sync, and the power fails later", async () => {
  for (let at = 1;; at++) {
    const [fs, callout] = [await installed(), new Callout()];
    const killing = new FaultyFileSystem(fs, { at, crash: "before" }, ({ name }) => name === "syncDirectory");
    await joinAtOnce(agent(killing, callout)).catch(() => {});
    if (!killing.crashed) return assertGreater(at, 4);
    await cutEverywhere(fs, callout);
  }
});

Deno.test("a device joins with one key although any one write fails", async () => {
  for (let at = 1;; at++) {
    const [callout, clock] = [new Callout(), new FakeClock()];
    const fs = new FaultyFileSystem(await installed(), { at, errno: "ENOSPC", times: "once" });
    const joined = agent(fs, callout, { clock }).join(() => Promise.resolve(), NEVER);
    assertEquals(await clock.advanceUntil(joined, 60_000), "edge-1");
    if (fs.injected === 0) return assertGreater(at, 8);
  }
});

Deno.test("a device that has joined starts on a read-only disk without asking", async () => {
  const [fs, callout] = [await installed(), new Callout()];
  await joinAtOnce(agent(fs, callout));
  const readOnly = new FaultyFileSystem(fs, { at: 1, errno: "EROFS", times: "always" });
  assertEquals([await joinAtOnce(agent(readOnly, callout)), callout.asked], ["edge-1", 1]);
});

Deno.test("a device needs a token again for another fleet, or after its key is damaged", async () => {
  const fs = await installed();
  await joinAtOnce(agent(fs, new Callout()));
  const stranger = Object.assign(new Callout(), { answer: new BusConnectError("nats", "no", { code: "E_BUS_AUTH" }) });
  await assertRejects(() => joinAtOnce(agent(fs, stranger, { fleetId: "0".repeat(32) })), Error, "has no token");
  await write(fs, "device-key", "\0\0");
  for (const _start of [1, 2]) await assertRejects(() => joinAtOnce(agent(fs, stranger)), Error, "has no token");
});

Deno.test("a device that has lost its id but not its key asks for the id, without a token", async () => {
  const [fs, callout] = [await installed(), new Callout()];
  await joinAtOnce(agent(fs, callout));
  await write(fs, "membership.json", "\0\0");
  assertEquals([await joinAtOnce(agent(fs, callout)), callout.asked], ["edge-1", 2]);
});

function waitingAgent(fs: FileSystem, callout: Callout, phase?: string | Promise<undefined>) {
  const [clock, notifier] = [new FakeClock(), new FakeNotifier()];
  const status = async () => ({ transaction: await phase && { phase } });
  const client = { status } as unknown as UpdaterClient;
  const lock = (path: string) => Promise.resolve({ path, release: () => {} });
  const ports = { client, clock, fileSystem: fs, lock, log: silentLogger, notifier, watchdogMs: 600_000 };
  const starting = new AbortController();
  const joined = awaitJoining(agent(fs, callout, { clock }), PATHS, ports, starting.signal);
  return { clock, notifier, joined, [Symbol.dispose]: () => starting.abort() };
}

Deno.test("a device that waits to join lets the boot finish, feeds the watchdog, and says why", async () => {
  const [fs, callout] = [await installed(), new Callout()];
  callout.answer = new BusConnectError("dns", "Cannot connect to NATS: cannot resolve nats.example");
  using waiting = waitingAgent(fs, callout);
  const { clock, joined, notifier } = waiting;
  await clock.advance(60_000);
  assertEquals(notifier.statuses.at(-1), "[dns] Cannot connect to NATS: cannot resolve nats.example, waiting");
  assert(notifier.ready && notifier.said.some(({ watchdog }) => watchdog));
  callout.answer = { state: "waiting", deviceId: "edge-1" };
  await clock.advance(60_000);
  assertEquals(notifier.statuses.at(-1), "[nats] Cannot join yet: run 'fleetctl device approve edge-1', waiting");
  callout.answer = undefined;
  assertEquals(await clock.advanceUntil(joined, WAITING_PAUSE_MAX_MS), "edge-1");
});

Deno.test("a device joins while its updater hangs, and does not say READY when the updater answers afterwards", async () => {
  const callout = new Callout();
  callout.answer = { state: "waiting", deviceId: "edge-1" };
  const answer = Promise.withResolvers<undefined>();
  using waiting = waitingAgent(await installed(), callout, answer.promise);
  const { clock, joined, notifier } = waiting;
  await clock.advance(1_000);
  callout.answer = undefined;
  assertEquals(await clock.advanceUntil(joined, 5_000), "edge-1");
  answer.resolve(undefined);
  await clock.advance(1_000);
  assertEquals([callout.asked, notifier.ready], [2, false]);
});

Deno.test("a device that waits to join does not say READY while the updater is activating it", async () => {
  const callout = new Callout("another key");
  using waiting = waitingAgent(await installed(), callout, "activating");
  waiting.joined.catch(() => {});
  await waiting.clock.advance(20_000);
  assertEquals([callout.asked > 1, waiting.notifier.ready], [true, false]);
});

Deno.test("a revoked device logs in about once an hour, although its agent keeps being restarted", async () => {
  const [fs, callout, clock] = [await installed(), new Callout(), new FakeClock()];
  await joinAtOnce(agent(fs, callout));
  callout.answer = { state: "refused", reason: "Revoked" };
  let problem = "";
  async function loginsIn(hours: number): Promise<number> {
    let logins = 0;
    for (let hour = 0; hour < hours; hour++) {
      const joining = agent(fs, callout, { clock });
      await joinAtOnce(joining);
      for (let attempt = 0; attempt < 10; attempt++) {
        await joining.beforeLogin().then(() => (logins++, joining.onRefusal()), (error) => problem = error.message);
        await clock.advance(HOUR_MS / 10);
      }
    }
    return logins;
  }
  await loginsIn(4);
  assertLessOrEqual(await loginsIn(6), 8);
  assertEquals(problem, "Cannot join: this device is revoked");
  const rebooted = agent(fs, callout, { clock, bootId: "next" });
  await joinAtOnce(rebooted);
  await rebooted.beforeLogin();
});

Deno.test("a revoked device that joins again with a new key logs in at once", async () => {
  const [fs, callout] = [await installed(), new Callout()];
  const revoked = agent(fs, callout);
  await joinAtOnce(revoked);
  callout.answer = { state: "refused", reason: "Revoked" };
  for (const _refusal of [1, 2]) revoked.onRefusal();
  await assertRejects(() => revoked.beforeLogin(), Error, "revoked");
  await fs.remove(`${STATE}/device-key`);
  await write(fs, "join-token", "token\n");
  const again = agent(fs, new Callout());
  await joinAtOnce(again);
  await again.beforeLogin();
});

Deno.test("a device asks nothing after one refusal, and starts again if it is approved under another id", async () => {
  const [fs, callout] = [await installed(), new Callout()];
  const joining = agent(fs, callout);
  await joinAtOnce(joining);
  callout.answer = { state: "admitted", deviceId: "kiosk", receipt: "s" };
  joining.onRefusal();
  await joining.beforeLogin();
  joining.onRefusal();
  await assertRejects(() => joining.beforeLogin(), Error, "approved as kiosk");
  await assertRejects(() => joining.run(NEVER), Error, "approved as kiosk");
  assertEquals(await joinAtOnce(agent(fs, callout)), "kiosk");
});
