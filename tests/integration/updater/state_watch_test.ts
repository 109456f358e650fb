/** The agent's client waits on the updater's real socket for the state to change. */
import { assert, assertEquals } from "@std/assert";
import { updaterClient } from "../../../agent/upgrade/updater_client.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { SOCKET_MESSAGE_MAX_BYTES, SOCKET_WATCH_MS } from "../../../contracts/core/limits.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { osFileSystem as fs } from "../../../lib/durable/os_file_system.ts";
import { silentLogger as log } from "../../../lib/log.ts";
import { exchange } from "../../../lib/unix_exchange.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { updaterStateOf } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { holdCommand, readHold, unholdCommand } from "../../../updater/commands/hold.ts";
import { refuse } from "../../../updater/machine/refusal.ts";
import { serveUpdaterSocket } from "../../../updater/socket/server.ts";
import { STATE_WATCHERS_MAX } from "../../../updater/socket/state_watch.ts";

const IDLE = updaterStateOf({ transaction: null, history: [] }, { updaterVersion: "1.2.3", capabilities: [] });

Deno.test("a waiting agent hears of a hold, its end, an attempt and a stop, but not of a mere status", async () => {
  await using undo = new AsyncDisposableStack();
  const paths = managedPaths(undo.adopt(await Deno.makeTempDir(), (root) => Deno.remove(root, { recursive: true })));
  for (const folder of [paths.stateDirectory, paths.runDirectory]) await fs.makeDirectory(folder, 0o700);
  const { signal } = new AbortController();
  const context = { fs, paths, log, signal, clock: systemClock, print() {} };
  const [clock, stop] = [new FakeClock(), new AbortController()];
  let reads = 0;
  const busy = () => Promise.resolve({ ok: false, error: refuse("E_BUSY", "busy") } as const);
  const status = async () => defined({ ...IDLE, hold: await readHold(context).finally(() => reads++) });
  const handlers = { withdraw() {}, status, upgrade: busy, systemUpgrade: busy };
  const path = paths.updaterSocket;
  // A reading that changes each time is no change of the state.
  const readMachine = () => ({ memMiB: reads });
  const { finished } = serveUpdaterSocket({
    path,
    mode: 0o600,
    handlers,
    readMachine,
    log,
    clock,
    signal: stop.signal,
  });
  undo.defer(() => (stop.abort(), finished));
  const client = updaterClient((document, timeoutMs, signal) =>
    exchange(path, document, { timeoutMs, signal, maxBytes: SOCKET_MESSAGE_MAX_BYTES })
  );

  let ended = 0;
  async function watch(): Promise<void> {
    await client.status(5_000, signal);
    const before = reads;
    void client.untilChange(signal).then(() => ended++);
    await waitUntil("the request to arrive", () => reads > before);
  }
  async function assertHeard(what: string, change: () => unknown): Promise<void> {
    const before = ended;
    await watch();
    await client.status(5_000, signal);
    assertEquals(ended, before, `answered before ${what}`);
    await change();
    await waitUntil(`word of ${what}`, () => ended > before);
  }
  await assertHeard("a hold", () => holdCommand({ reason: "disk" }, context));
  assert(client.machine?.memMiB);
  await assertHeard("its end", () => unholdCommand(context));
  await assertHeard("an attempt", () => client.upgrade(sampleAttempt(), 5_000, signal));
  await assertHeard("the time limit", () => clock.advance(SOCKET_WATCH_MS));
  await assertHeard("too many clients", async () => {
    for (let count = 0; count < STATE_WATCHERS_MAX; count++) await watch();
  });
  const before = ended;
  stop.abort();
  await waitUntil("word of the stop", () => ended === before + STATE_WATCHERS_MAX);
});
