/** Real TLS, real sockets: what is resumed, and how often. */
import { assertEquals, assertGreater, assertStringIncludes } from "@std/assert";
import { systemClock } from "../../../lib/deadline.ts";
import { HTTPS_REQUEST_TIMEOUT_MS } from "../../../contracts/core/limits.ts";
import { SkippingClock } from "../../../testing/fakes/skipping_clock.ts";
import { FETCH_PROGRESS_MIN_BYTES } from "../../../lib/fetch/transfer.ts";
import { FETCH_OUTAGE_RESUMES_MAX, FETCH_RESUMES_MAX } from "../../../lib/http/fetch_run.ts";
import type { ArtifactBehaviour } from "../../../testing/servers/https/artifact_behaviour.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { BYTES, bytesSent, fetchAll, MAX_BYTES, verdict, withWorld } from "./fetching_device.ts";

Deno.test("a broken transfer resumes where it stopped, with an unconditional request", () =>
  withWorld(async (world) => {
    const breaking = { kind: "truncated", bytes: BYTES, afterBytes: 20_000, etag: '"v1"' } as const;
    const fetched = await fetchAll(world, world.host.answer("/breaking", breaking));
    assertEquals(verdict(fetched), "fetched");
    assertEquals(fetched.bytes, BYTES);
    const asked = world.host.requests.map(({ headers }) => [headers.get("range"), headers.get("if-range")]);
    assertEquals(asked, [
      [undefined, undefined],
      ["bytes=20000-", undefined],
      ["bytes=40000-", undefined],
      ["bytes=60000-", undefined],
    ]);
  }));

Deno.test("a transfer is resumed a bounded number of times", () =>
  withWorld(async (world) => {
    const hopeless = { kind: "truncated", bytes: BYTES, afterBytes: 0, etag: '"v1"' } as const;
    const fetched = await fetchAll(world, world.host.answer("/hopeless", hopeless));
    assertEquals(verdict(fetched), "E_FETCH_TRUNCATED environment");
    assertEquals(world.host.requests.length, 11);
  }));

Deno.test("a stalled transfer is resumed", () =>
  withWorld(async (world) => {
    const url = world.host.answer("/silent", { kind: "stall-in-body", bytes: BYTES, afterBytes: 30_000, etag: '"v1"' });
    const running = fetchAll(world, url, { bounds: { stallTimeoutMs: 100 } });
    await waitUntil("the first part is sent", () => bytesSent(world.host) === 30_000);
    world.host.answer("/silent", { kind: "file", bytes: BYTES, etag: '"v1"' });
    const fetched = await running;
    assertEquals(verdict(fetched), "fetched");
    assertEquals(fetched.bytes, BYTES);
    assertEquals(world.host.requests.at(-1)?.headers.get("range"), "bytes=30000-");
  }));

const FIRST = { kind: "truncated", bytes: BYTES, afterBytes: 30_000, etag: '"v1"' } as const;

Deno.test("mirrors may use different ETags, and a changed artifact is never mixed with the earlier one", () =>
  withWorld(async (world) => {
    const mirror = { kind: "file", bytes: BYTES, etag: '"v2"' } as const;
    const mirrored = world.host.answer("/mirrored", { kind: "sequence", of: [FIRST, mirror] });
    assertEquals((await fetchAll(world, mirrored, { artifact: BYTES })).bytes, BYTES);
    assertEquals(world.host.requests.map(({ bodyBytesSent }) => bodyBytesSent), [30_000, BYTES.length - 30_000]);
    const newer = { ...mirror, bytes: BYTES.map((byte) => byte ^ 1) };
    const changing = world.host.answer("/changing", { kind: "sequence", of: [FIRST, newer] });
    assertEquals(verdict(await fetchAll(world, changing, { artifact: newer.bytes })), "E_FETCH_RANGE environment");
  }));

Deno.test("a server that refuses a range is asked for the whole file", () =>
  withWorld(async (world) => {
    for (const status of [400, 403, 416, 500]) {
      const path = `/${status}`;
      const of = [FIRST, { kind: "no-parts", bytes: BYTES, status }] as const;
      const fetched = await fetchAll(world, world.host.answer(path, { kind: "sequence", of }), { artifact: BYTES });
      assertEquals([verdict(fetched), fetched.bytes], ["fetched", BYTES], path);
      const asked = world.host.requests.filter((request) => request.path === path);
      // A server error counts as a refusal only once it has lasted.
      const ranges = Array<string>(status < 500 ? 1 : 1 + FETCH_RESUMES_MAX).fill("bytes=30000-");
      assertEquals(asked.map(({ headers }) => headers.get("range")), [undefined, ...ranges, undefined]);
    }
  }));

Deno.test("a short response without a length is resumed, and counts as ended if it stops there again", () =>
  withWorld(async (world) => {
    const upTo = (length: number) => ({ kind: "open-ended", bytes: BYTES.subarray(0, length), end: "close" }) as const;
    for (const [index, known] of [{ artifact: BYTES }, {}].entries()) {
      const of = [upTo(30_000), upTo(10_000), upTo(BYTES.length)] as const;
      const cut = world.host.answer(`/cut-${index}`, { kind: "sequence", of });
      assertEquals((await fetchAll(world, cut, known)).bytes, BYTES);
      // Whoever knows the digest finds it wrong.
      const before = world.host.requests.length;
      const short = world.host.answer(`/short-${index}`, upTo(30_000));
      assertEquals((await fetchAll(world, short, known)).bytes.length, 30_000);
      assertEquals(world.host.requests.length - before, 2);
    }
  }));

Deno.test("an intercepting login page does not discard the partial download", () =>
  withWorld(async (world) => {
    const page = { kind: "page", text: "<html>Please log in" } as const;
    const of = [page, page, { kind: "file", bytes: BYTES, etag: '"v1"' }] as const;
    const url = world.host.answer("/agent", { kind: "sequence", of });
    const fetched = await fetchAll(world, url, { artifact: BYTES, offsetBytes: 40_000 });
    assertEquals([verdict(fetched), fetched.bytes], ["fetched", BYTES.subarray(40_000)]);
    assertEquals(world.host.requests.map(({ bodyBytesSent }) => bodyBytesSent), [19, 19, BYTES.length - 40_000]);
  }));

Deno.test("a busy server is retried after the delay that it asks for, while time remains", () =>
  withWorld(async (world) => {
    const pauses: number[] = [];
    const clock = {
      ...systemClock,
      sleep: (ms: number, signal?: AbortSignal) => {
        if (ms < 60_000 || ms > 90_000) return systemClock.sleep(ms, signal);
        pauses.push(ms);
        return Promise.resolve();
      },
    };
    for (const status of [429, 503]) {
      const busy = { kind: "status", status, headers: { "retry-after": "60" } } as const;
      const url = world.host.answer(`/${status}`, { kind: "sequence", of: [busy, { kind: "file", bytes: BYTES }] });
      assertEquals(verdict(await fetchAll(world, url, { clock })), "fetched");
    }
    assertEquals(pauses.length, 2);
    const before = world.host.requests.length;
    const url = world.host.answer("/busy", { kind: "status", status: 503, headers: { "retry-after": "301" } });
    const refused = await fetchAll(world, url);
    assertEquals([verdict(refused), world.host.requests.length - before], ["E_FETCH_STATUS environment", 1]);
    assertStringIncludes(refused.error?.message ?? "", "status 503 and asks to wait 301 s");
    world.host.answer("/busy", { kind: "status", status: 429 });
    await fetchAll(world, url, { bounds: { requestTimeoutMs: 2_000 } });
    assertGreater(world.host.requests.length - before, 2 + FETCH_RESUMES_MAX);
  }));

Deno.test("bytes already downloaded are skipped, whether or not the server supports ranges", () =>
  withWorld(async (world) => {
    const cases: readonly (readonly [ArtifactBehaviour, string])[] = [
      [{ kind: "file", bytes: BYTES, etag: '"v1"' }, "fetched"],
      [{ kind: "file", bytes: BYTES }, "fetched"],
      [{ kind: "chunked", bytes: BYTES }, "fetched"],
    ];
    for (const [index, [behaviour, expected]] of cases.entries()) {
      const fetched = await fetchAll(world, world.host.answer(`/${index}`, behaviour), { offsetBytes: 40_001 });
      assertEquals(verdict(fetched), expected);
      assertEquals(fetched.bytes, BYTES.slice(40_001));
      assertEquals(world.host.requests[index]?.headers.get("range"), "bytes=40001-");
    }
    const short = world.host.answer("/short", { kind: "file", bytes: BYTES.subarray(1), etag: '"v1"' });
    assertEquals(verdict(await fetchAll(world, short, { offsetBytes: BYTES.length })), "E_FETCH_RANGE environment");
  }));

Deno.test("environment failures are retried, policy failures are not", () =>
  withWorld(async (world) => {
    const cases: readonly (readonly [ArtifactBehaviour, number])[] = [
      [{ kind: "status", status: 502 }, 1 + FETCH_RESUMES_MAX],
      [{ kind: "page", text: "<html>Please log in" }, 1 + FETCH_RESUMES_MAX],
      [{ kind: "status", status: 404 }, 1],
      [{ kind: "redirect", status: 302, location: "/elsewhere" }, 1],
      [{ kind: "file", bytes: new Uint8Array(MAX_BYTES + 1) }, 1],
    ];
    for (const [index, [behaviour, requests]] of cases.entries()) {
      await fetchAll(world, world.host.answer(`/${index}`, behaviour));
      assertEquals(world.host.requests.filter(({ path }) => path === `/${index}`).length, requests, behaviour.kind);
    }
    const stranger = await createTestAuthority("a stranger");
    await using host = startArtifactHost({ certificate: await stranger.issue() });
    await fetchAll(world, host.answer("/agent", { kind: "file", bytes: BYTES }));
    assertEquals(host.connections, 1 + FETCH_RESUMES_MAX, "a certificate may be that of a login page on the way");
  }));

Deno.test("a transfer succeeds if the server comes back in time", () =>
  withWorld(async (world) => {
    const url = world.host.answer("/late", { kind: "status", status: 502 });
    const running = fetchAll(world, url, { bounds: { resumeMinMs: 50, resumeMaxMs: 50 } });
    await waitUntil("the second try", () => world.host.requests.length >= 2);
    world.host.answer("/late", { kind: "file", bytes: BYTES });
    assertEquals(verdict(await running), "fetched");
  }));

Deno.test("tries without progress are counted, and progress resets the count", () =>
  withWorld(async (world) => {
    const parts = 2 * FETCH_RESUMES_MAX;
    for (
      const [partBytes, expected] of [[FETCH_PROGRESS_MIN_BYTES, "fetched"], [
        FETCH_PROGRESS_MIN_BYTES - 1,
        "E_FETCH_TRUNCATED environment",
      ]] as const
    ) {
      const bytes = new Uint8Array(partBytes * parts);
      const url = world.host.answer(`/${partBytes}`, { kind: "truncated", bytes, afterBytes: partBytes, etag: '"1"' });
      const fetched = await fetchAll(world, url, { maxBytes: bytes.length });
      assertEquals(verdict(fetched), expected);
    }
  }));

Deno.test("a download that keeps arriving outlasts the time limit of a request many times", () =>
  withWorld(async (world) => {
    const skipping = new SkippingClock();
    // Each pause after a break takes nearly the whole limit.
    const clock = {
      nowMs: () => skipping.nowMs(),
      monotonicMs: () => skipping.monotonicMs(),
      sleep: (ms: number, signal?: AbortSignal) => {
        if (ms <= 1) skipping.skip(HTTPS_REQUEST_TIMEOUT_MS - 60_000);
        return skipping.sleep(ms, signal);
      },
    };
    const url = world.host.answer("/slow", { kind: "truncated", bytes: BYTES, afterBytes: 5_000, etag: '"1"' });
    const startMs = clock.monotonicMs();
    const fetched = await fetchAll(world, url, { clock });
    assertEquals([verdict(fetched), fetched.bytes], ["fetched", BYTES]);
    assertGreater(clock.monotonicMs() - startMs, 5 * HTTPS_REQUEST_TIMEOUT_MS);
  }));

Deno.test("a download that is under way outlasts a long outage, but not an endless one", () =>
  withWorld(async (world) => {
    const begun = { kind: "truncated", bytes: BYTES, afterBytes: 5_000, etag: '"1"' } as const;
    const down = { kind: "status", status: 504 } as const;
    const outage = Array.from({ length: 2 * FETCH_RESUMES_MAX }, () => down);
    const back = { kind: "file", bytes: BYTES, etag: '"1"' } as const;
    const passing = world.host.answer("/passing", { kind: "sequence", of: [begun, ...outage, back] });
    assertEquals((await fetchAll(world, passing)).bytes, BYTES);
    const lasting = world.host.answer("/lasting", { kind: "sequence", of: [begun, down] });
    assertEquals(verdict(await fetchAll(world, lasting)), "E_FETCH_STATUS environment");
    const requests = world.host.requests.filter(({ path }) => path === "/lasting");
    assertEquals(requests.length, 2 + FETCH_OUTAGE_RESUMES_MAX);
  }));

Deno.test("a host without ranges that always breaks at the same byte is not asked for long", () =>
  withWorld(async (world) => {
    const url = world.host.answer("/again", { kind: "truncated", bytes: BYTES, afterBytes: 5_000 });
    assertEquals(verdict(await fetchAll(world, url)), "E_FETCH_TRUNCATED environment");
    assertEquals(world.host.requests.length, 2 + FETCH_RESUMES_MAX);
  }));
