import { assertEquals } from "@std/assert";
import { SOCKET_MESSAGE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { EMPTY_RECORD } from "../../contracts/updater/journal.ts";
import { UPDATER_PROTOCOL, updaterResponse } from "../../contracts/updater/updater_protocol.ts";
import { silentLogger } from "../../lib/log.ts";
import { exchange } from "../../lib/unix_exchange.ts";
import { sampleAttempt } from "../../testing/samples/upgrade_samples.ts";
import { inTempDir } from "../../testing/temp_files.ts";
import { updaterStateOf } from "../agent_upgrade/upgrade_service.ts";
import { serveUpdaterSocket, SOCKET_UPGRADE_WAITERS_MAX, type UpdaterHandlers } from "./server.ts";

const state = updaterStateOf(EMPTY_RECORD, { updaterVersion: "1.0.0", capabilities: [], journalUnit: "agent.service" });

/** An updater whose upgrades end at once. */
const handlers: UpdaterHandlers = {
  status: () => Promise.resolve(state),
  upgrade: () => Promise.resolve({ ok: true, state }),
  systemUpgrade: () => Promise.resolve({ ok: true, state }),
  withdraw() {},
};

function withSocket(mode: number, test: (path: string) => Promise<void>): Promise<void> {
  return inTempDir(async (dir) => {
    const path = `${dir}/updater.sock`;
    const stopping = new AbortController();
    const { finished } = serveUpdaterSocket({ path, mode, handlers, log: silentLogger, signal: stopping.signal });
    try {
      await test(path);
    } finally {
      stopping.abort();
      await finished;
    }
  });
}

Deno.test("the socket has the given mode, so that other users cannot ask root for an upgrade", async () => {
  for (const mode of [0o600, 0o660]) {
    await withSocket(mode, async (path) => {
      const info = await Deno.lstat(path);
      assertEquals((info.mode ?? 0) & 0o777, mode);
    });
  }
});

Deno.test("a client that has its answer no longer counts against the limit of waiting clients", () =>
  withSocket(0o600, async (path) => {
    const request = { protocol: UPDATER_PROTOCOL, request: "upgrade", attempt: sampleAttempt() };
    for (let client = 1; client <= SOCKET_UPGRADE_WAITERS_MAX + 1; client++) {
      const answer = await exchange(path, request, { timeoutMs: 60_000, maxBytes: SOCKET_MESSAGE_MAX_BYTES });
      const response = updaterResponse(answer, "");
      assertEquals(response.ok ? "served" : response.error.code, "served", `client ${client}`);
    }
  }));
