/** The time limits at their exact values, by a clock that moves only when it is told to. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import {
  HTTPS_CONNECT_TIMEOUT_MS,
  HTTPS_REQUEST_TIMEOUT_MS,
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
  SOCKET_READ_TIMEOUT_MS,
  SOCKET_STATUS_TIMEOUT_MS,
  SOCKET_UPGRADE_TIMEOUT_MS,
} from "../../../contracts/core/limits.ts";
import type { UpdaterResponse } from "../../../contracts/updater/updater_protocol.ts";
import { inspectArtifact } from "../../../fleetctl/artifacts/inspect_artifact.ts";
import { httpsFetcher } from "../../../lib/fetch/fetcher.ts";
import { FETCH_OUTAGE_MAX_MS, FETCH_STALL_TIMEOUT_MS, openFetchRun } from "../../../lib/http/fetch_run.ts";
import { silentLogger } from "../../../lib/log.ts";
import {
  createProcessRoot,
  openService,
  type ProcessRoot,
} from "../../../testing/conformance/process_service_subject.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import type { ArtifactBehaviour } from "../../../testing/servers/https/artifact_behaviour.ts";
import { type ArtifactHost, startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { SERVICE_RESTART_DELAY_MS } from "../../../updater/services/service_manager.ts";
import { serveUpdaterSocket } from "../../../updater/socket/server.ts";
import { codeOf, RawClient } from "./raw_client.ts";

/** Whether a promise has settled. */
function watched<T>(promise: Promise<T>): { readonly promise: Promise<T>; settled: boolean } {
  const watch = { promise, settled: false };
  const mark = () => {
    watch.settled = true;
  };
  promise.then(mark, mark);
  return watch;
}

/** Asserts that something is open one ms before a limit; the clock is then at the limit. */
async function passLimit(clock: FakeClock, limitMs: number, work: { readonly settled: boolean }): Promise<void> {
  await clock.advance(limitMs - 1);
  assertEquals(work.settled, false, `ended before ${limitMs} ms`);
  await clock.advance(1);
}

/** Remembers what it was asked to sleep. */
class RecordingClock extends FakeClock {
  readonly sleptMs: number[] = [];

  override sleep(ms: number, signal?: AbortSignal): Promise<void> {
    this.sleptMs.push(ms);
    return super.sleep(ms, signal);
  }
}

interface StalledFetch {
  /** Whether the response's header has come. */
  readonly hasHeader: boolean;
  readonly host: ArtifactHost;
  readonly clock: FakeClock;
  readonly fetching: { readonly promise: Promise<unknown>; readonly settled: boolean };
  readonly cancel: () => void;
}

/** Asserts that a fetch, with bounds above the limits, waits for a host which has fallen silent up to a limit. */
async function assertSilenceEndsAt(limitMs: number, behaviour: ArtifactBehaviour): Promise<void> {
  const authority = await createTestAuthority();
  const caFile = await Deno.makeTempFile({ prefix: "fleet-ca-" });
  await Deno.writeTextFile(caFile, authority.caCert);
  const clock = new RecordingClock();
  const canceling = new AbortController();
  try {
    await using host: ArtifactHost = startArtifactHost({ certificate: await authority.issue() });
    const url = host.answer("/agent", behaviour);
    const bounds = {
      connectTimeoutMs: 2 * HTTPS_CONNECT_TIMEOUT_MS,
      requestTimeoutMs: 2 * HTTPS_REQUEST_TIMEOUT_MS,
      stallTimeoutMs: 2 * FETCH_STALL_TIMEOUT_MS,
    };
    const fetcher = httpsFetcher({ caFile, clock, bounds });
    const fetching = watched((async () => {
      const request = { url, maxBytes: 1_000, sha256: "" };
      for await (const chunk of fetcher.fetch(request, canceling.signal)) assert(chunk.length > 0);
    })());
    await waitUntil("the fetch waits", () => host.requests.length === 1 && clock.sleptMs.includes(limitMs));
    const hasHeader = behaviour.kind !== "stall-before-header";
    await endsAt(limitMs, { hasHeader, host, clock, fetching, cancel: () => canceling.abort() });
  } finally {
    await Deno.remove(caFile);
  }
}

/** Asserts that the connection of a fetch ends exactly at a limit, and how the fetch then ends. */
async function endsAt(limitMs: number, { hasHeader, host, clock, fetching, cancel }: StalledFetch): Promise<void> {
  const connection = watched(host.requests[0]?.ended ?? Promise.reject(new Error("no request")));
  // Where there is no header for long, another connection is tried, in real time.
  const triedMs = hasHeader ? 0 : (HTTPS_CONNECT_TIMEOUT_MS * 2) / 3;
  if (!hasHeader) await clock.advance(triedMs);
  await waitUntil("one limit beside that of the whole", () => clock.sleeping === 2);
  await passLimit(clock, limitMs - triedMs, connection);
  await waitUntil("the connection to end", () => connection.settled);
  cancel();
  const error = await fetching.promise.then(() => null, (thrown: unknown) => thrown);
  assert(error instanceof FleetError);
  assertEquals(error.code, "E_FETCH_CANCELED", "it would have been taken up again");
}

Deno.test("the response header times out at the silence limit, which is longer than the connection's", () =>
  assertSilenceEndsAt(FETCH_STALL_TIMEOUT_MS, { kind: "stall-before-header" }));

Deno.test("a connection times out at its limit", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const accepted: Deno.Conn[] = [];
  const accepting = (async () => {
    for await (const conn of listener) accepted.push(conn);
  })();
  const clock = new FakeClock();
  const canceling = new AbortController();
  const bounds = { connectTimeoutMs: 2 * HTTPS_CONNECT_TIMEOUT_MS };
  const fetcher = httpsFetcher({ clock, bounds });
  const request = { url: `https://127.0.0.1:${listener.addr.port}/`, maxBytes: 1, sha256: "" };
  const fetching = (async () => {
    for await (const _ of fetcher.fetch(request, canceling.signal));
  })();
  const aloneMs = (HTTPS_CONNECT_TIMEOUT_MS * 2) / 3;
  await waitUntil("the connection", () => accepted.length === 1);
  await clock.advance(aloneMs);
  await waitUntil("the other connection", () => accepted.length === 2);
  // A server that speaks no TLS reads the client's first words, and then the end.
  const ended = watched((async () => {
    while (await accepted[0]?.read(new Uint8Array(1_024)) !== null);
  })());
  await passLimit(clock, HTTPS_CONNECT_TIMEOUT_MS - aloneMs, ended);
  await ended.promise;
  canceling.abort();
  await assertRejects(() => fetching, FleetError, "the updater is stopping");
  listener.close();
  await accepting;
  for (const conn of accepted) conn.close();
});

Deno.test("a silent body times out at its limit", () =>
  assertSilenceEndsAt(FETCH_STALL_TIMEOUT_MS, {
    kind: "stall-in-body",
    bytes: new Uint8Array(100),
    // A byte that comes late would restart the idle timeout.
    afterBytes: 0,
  }));

Deno.test("a request that has brought nothing times out at its limit", async () => {
  const clock = new FakeClock();
  const bounds = { requestTimeoutMs: 2 * HTTPS_REQUEST_TIMEOUT_MS };
  const place = { shownUrl: "https://host/agent" };
  using run = await openFetchRun(place, { clock, bounds }, new AbortController().signal);
  await clock.advance(HTTPS_REQUEST_TIMEOUT_MS - 1);
  assertEquals(run.signal.aborted, false);
  await clock.advance(1);
  assert(run.signal.reason instanceof FleetError);
  assertEquals(run.signal.reason.code, "E_FETCH_TIMEOUT");
});

Deno.test("an inspection by fleetctl does not sit out an outage as a device's download does", async () => {
  const authority = await createTestAuthority();
  await using host = startArtifactHost({ certificate: await authority.issue() });
  const url = host.answer("/agent", { kind: "stall-in-body", bytes: new Uint8Array(2_000_000), afterBytes: 1_500_000 });
  const clock = new FakeClock();
  let hasProgress = false;
  const fetching = { clock, tls: { caCerts: [authority.caCert] } };
  const options = { fetching, report: () => hasProgress = true, signal: new AbortController().signal };
  const inspecting = watched(inspectArtifact(url, options));
  await waitUntil("the first chunk", () => hasProgress);
  await clock.advance(HTTPS_REQUEST_TIMEOUT_MS);
  await waitUntil("the end", () => inspecting.settled);
  await assertRejects(() => inspecting.promise, FleetError, "Cannot fetch");
});

Deno.test("a download has no time limit while bytes arrive, and ends when an outage has lasted too long", async () => {
  const clock = new FakeClock();
  const place = { shownUrl: "https://host/agent" };
  using run = openFetchRun(place, { clock, followsProgress: true }, new AbortController().signal);
  for (let outages = 0; outages < 3; outages++) {
    run.noteProgress();
    await clock.advance(FETCH_OUTAGE_MAX_MS - 1);
    assertEquals(run.signal.aborted, false);
  }
  await clock.advance(1);
  assert(run.signal.reason instanceof FleetError);
  assertEquals(run.signal.reason.code, "E_FETCH_TIMEOUT");
});

async function withSocket(test: (path: string, clock: FakeClock, asked: () => number) => Promise<void>): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "fleet-limits-" });
  const path = `${directory}/updater.sock`;
  const clock = new FakeClock();
  const stop = new AbortController();
  let asked = 0;
  const never = () => {
    asked++;
    return new Promise<never>(() => {});
  };
  const bounds = {
    readTimeoutMs: 2 * SOCKET_READ_TIMEOUT_MS,
    statusTimeoutMs: 2 * SOCKET_STATUS_TIMEOUT_MS,
    upgradeTimeoutMs: 2 * SOCKET_UPGRADE_TIMEOUT_MS,
  };
  const handlers = { withdraw() {}, status: never, upgrade: never, systemUpgrade: never };
  const { finished } = serveUpdaterSocket({
    path,
    mode: 0o600,
    handlers,
    log: silentLogger,
    signal: stop.signal,
    bounds,
    clock,
  });
  try {
    await test(path, clock, () => asked);
  } finally {
    stop.abort();
    await clock.advanceUntil(finished, 60_000);
    await Deno.remove(directory, { recursive: true });
  }
}

Deno.test("reading a request times out at its limit", () =>
  withSocket(async (path, clock) => {
    using client = await RawClient.connect(path);
    await client.send("{");
    const answer = watched<UpdaterResponse>(client.response());
    await waitUntil("it is read", () => clock.sleeping === 1);
    await passLimit(clock, SOCKET_READ_TIMEOUT_MS, answer);
    assertEquals(codeOf(await answer.promise), "E_REQUEST_TIMEOUT");
  }));

Deno.test("status and upgrade time out at their limits", () =>
  withSocket(async (path, clock, asked) => {
    const attempt = sampleAttempt();
    const cases = [
      [{ protocol: 1, request: "status" }, SOCKET_STATUS_TIMEOUT_MS],
      [{ protocol: 1, request: "upgrade", attempt }, SOCKET_UPGRADE_TIMEOUT_MS],
    ] as const;
    for (const [index, [request, limitMs]] of cases.entries()) {
      using client = await RawClient.connect(path);
      await client.send(JSON.stringify(request));
      await client.halfClose();
      const answer = watched<UpdaterResponse>(client.response());
      await waitUntil("it is asked for", () => asked() === index + 1);
      await passLimit(clock, limitMs, answer);
      assertEquals(codeOf(await answer.promise), "E_RESPONSE_TIMEOUT");
    }
  }));

async function withService(
  test: (world: Awaited<ReturnType<typeof openService>>, root: ProcessRoot, clock: FakeClock) => Promise<void>,
): Promise<void> {
  await using root = await createProcessRoot();
  const clock = new FakeClock();
  const bounds = {
    startTimeoutMs: 2 * SERVICE_START_TIMEOUT_MS,
    stopTimeoutMs: 2 * SERVICE_STOP_TIMEOUT_MS,
    restartDelayMs: 2 * SERVICE_RESTART_DELAY_MS,
  };
  const service = await openService(root, { clock, bounds });
  try {
    await test(service, root, clock);
  } finally {
    await service.close();
  }
}

/** Moves the clock on in small steps, so that real processes have real time to end. */
async function advanceGently<T>(clock: FakeClock, work: { readonly promise: Promise<T>; readonly settled: boolean }) {
  await waitUntil("it has ended", async () => {
    await clock.advance(20);
    return work.settled;
  });
  return await work.promise;
}

Deno.test("READY times out at its limit, and the following restart at its own", () =>
  withService(async (service, root, clock) => {
    await root.use({ does: "wait" });
    const starting = watched(service.start());
    await waitUntil("it runs", async () => (await root.startedPids()).length === 1);
    await passLimit(clock, SERVICE_START_TIMEOUT_MS, starting);
    const outcome = await advanceGently(clock, starting);
    assertEquals(outcome.kind === "failed" && outcome.result, "timeout");
    await advanceGently(clock, watched(service.stop()));
    await root.use({ does: "exit", exitCode: 1 });
    assertEquals((await service.start()).kind, "failed");
    await waitUntil("it pauses", async () => (await service.show()).mainPid === undefined && clock.sleeping === 2);
    await clock.advance(SERVICE_RESTART_DELAY_MS - 1);
    assertEquals((await root.startedPids()).length, 2);
    await clock.advance(1);
    await waitUntil("it is started again", async () => (await root.startedPids()).length === 3);
    await advanceGently(clock, watched(service.stop()));
  }));

Deno.test("a draining agent is killed when its limit is reached", () =>
  withService(async (service, root, clock) => {
    await root.use({ does: "ready", ignoresTerm: true });
    assertEquals((await service.start()).kind, "ready");
    const stopping = watched(service.stop());
    await waitUntil("it is waited for", () => clock.sleeping >= 1);
    await passLimit(clock, SERVICE_STOP_TIMEOUT_MS, stopping);
    assertEquals(await advanceGently(clock, stopping), { kind: "stopped" });
    assertEquals([root.livingPids(), (await service.show()).active], [[], "failed"]);
  }));
