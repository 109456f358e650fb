/** How a candidate's bytes come to their path, and what a transfer that broke leaves for the next attempt. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { HTTPS_REQUEST_TIMEOUT_MS, INSTALL_RESERVE_BYTES } from "../../../contracts/core/limits.ts";
import { errnoError } from "../../../lib/durable/file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { FakeFetcher } from "../../../testing/fakes/fake_fetcher.ts";
import { FaultyFileSystem } from "../../../testing/fakes/faulty_file_system.ts";
import { BLOCK_BYTES } from "../../../testing/fakes/memory_disk.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import {
  FETCH_STARTS_MAX,
  partialPath,
  prepareCandidate,
  type PreparedCandidate,
} from "../../../updater/agent_upgrade/candidate.ts";

const DIRECTORY = "/usr/lib/harmony-fleet";
const TARGET = `${DIRECTORY}/fleet-agent-v2.0.0`;
const URL_OF_ARTIFACT = "https://artifacts.example/2";
const BYTES = Uint8Array.from({ length: 5 * BLOCK_BYTES }, (_, index) => index % 251);
const SHA256 = sha256Hex(BYTES);
const PARTIAL = partialPath(DIRECTORY, SHA256);
const BROKEN = new FleetError("broke off", {
  code: "E_FETCH_TRUNCATED",
  retry: "transient",
  failureClass: "environment",
});

interface World {
  readonly fs: MemoryFileSystem;
  readonly fetcher: FakeFetcher;
  readonly clock: FakeClock;
  readonly prepare: (fs?: ConstructorParameters<typeof FaultyFileSystem>[0]) => Promise<PreparedCandidate>;
  /** Serves the whole, or only some bytes of it before an error. */
  readonly serve: (bytes?: Uint8Array, error?: FleetError) => void;
}

async function newWorld(): Promise<World> {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory(DIRECTORY, 0o755);
  fs.syncAll();
  const fetcher = new FakeFetcher();
  const clock = new FakeClock();
  const attempt = sampleAttempt({ artifact: { url: URL_OF_ARTIFACT, maxBytes: BYTES.length, sha256: SHA256 } });
  return {
    fs,
    fetcher,
    clock,
    prepare: (disk = fs) => {
      const preparing = prepareCandidate({ fs: disk, fetcher, clock }, attempt, TARGET, new AbortController().signal);
      return clock.advanceUntil(preparing, 2 * HTTPS_REQUEST_TIMEOUT_MS);
    },
    serve: (bytes = BYTES, error?: FleetError) =>
      void fetcher.artifacts.set(URL_OF_ARTIFACT, {
        bytes,
        chunkBytes: 1_000,
        ...(error === undefined ? {} : { error }),
      }),
  };
}

async function codeOf(preparing: Promise<unknown>): Promise<string> {
  return (await assertRejects(() => preparing, FleetError)).code;
}

const offsetsOf = ({ fetcher }: World) => fetcher.requests.map(({ offsetBytes }) => offsetBytes);

Deno.test("a failed transfer is resumed by the next attempt for the same artifact", async () => {
  const world = await newWorld();
  world.serve(BYTES.subarray(0, 7_000), BROKEN);
  assertEquals(await codeOf(world.prepare()), "E_FETCH_TRUNCATED");
  assertEquals(await world.fs.list(DIRECTORY), [PARTIAL.slice(DIRECTORY.length + 1)]);
  world.serve(BYTES.subarray(0, 11_000), BROKEN);
  assertEquals(await codeOf(world.prepare()), "E_FETCH_TRUNCATED");
  assertEquals((await world.fs.stat(PARTIAL))?.sizeBytes, 11_000);
  world.serve();
  assertEquals(await world.prepare(), { how: "resumed", sizeBytes: BYTES.length });
  assertEquals(offsetsOf(world), [0, 7_000, 11_000]);
  assertEquals(await world.fs.readFile(TARGET, BYTES.length), BYTES);
  assertEquals(await world.fs.list(DIRECTORY), ["fleet-agent-v2.0.0"]);
});

Deno.test("a transfer that broke after its last byte is not requested again", async () => {
  const world = await newWorld();
  world.serve(BYTES, BROKEN);
  await codeOf(world.prepare());
  assertEquals((await world.prepare()).how, "resumed");
  assertEquals(world.fetcher.requests.length, 1);
});

Deno.test("a partial file that is not a prefix of the artifact is dropped, and the whole is fetched", async () => {
  for (const kept of [new Uint8Array(7_000), new Uint8Array(BYTES.length), new Uint8Array(BYTES.length + 1)]) {
    const world = await newWorld();
    await replaceFile(world.fs, PARTIAL, kept, { mode: 0o755 });
    world.serve();
    assertEquals(await world.prepare(), { how: "fetched", sizeBytes: BYTES.length });
    assertEquals(world.fetcher.requests.at(-1)?.offsetBytes, 0);
    assertEquals(await world.fs.readFile(TARGET, BYTES.length), BYTES);
  }
});

/** Runs something before each fetch, which is counted from 1. */
function beforeFetch(world: World, run: (count: number) => void): void {
  const inner = world.fetcher.fetch.bind(world.fetcher);
  world.fetcher.fetch = async function* (request, signal) {
    run(world.fetcher.requests.length + 1);
    yield* inner(request, signal);
  };
}

const CHANGED = new FleetError("changed", { code: "E_FETCH_RANGE", failureClass: "environment" });

Deno.test("an artifact that changes while it is fetched is restarted, a bounded number of times", async () => {
  const world = await newWorld();
  beforeFetch(world, (count) => count === 1 ? world.serve(BYTES.subarray(0, 7_000), CHANGED) : world.serve());
  assertEquals(await world.prepare(), { how: "fetched", sizeBytes: BYTES.length });
  assertEquals(offsetsOf(world), [0, 0]);
  const hopeless = await newWorld();
  hopeless.serve(BYTES.subarray(0, 7_000), CHANGED);
  assertEquals(await codeOf(hopeless.prepare()), "E_FETCH_RANGE");
  assertEquals(hopeless.fetcher.requests.length, FETCH_STARTS_MAX);
});

const other = (seed: number) => BYTES.map((byte) => byte ^ seed);
const refused = (message: string) => new FleetError(message, { code: "E_FETCH_STATUS", failureClass: "policy" });

Deno.test("a rejection must happen twice, since one answer may come from a proxy", async () => {
  const nothing = new Uint8Array(0);
  const cases:
    readonly (readonly [outcome: string, requests: number, answers: readonly [Uint8Array, FleetError?][]])[] = [
      ["fetched", 2, [[other(1)], [BYTES]]],
      ["E_DIGEST_MISMATCH", 2, [[other(1)], [other(1)], [BYTES]]],
      ["fetched", 3, [[other(1)], [other(2)], [BYTES]]],
      ["E_DIGEST_MISMATCH", FETCH_STARTS_MAX, [[other(1)], [other(2)], [other(3)], [BYTES]]],
      ["fetched", 2, [[nothing, refused("status 404")], [BYTES]]],
      ["E_FETCH_STATUS", 2, [[nothing, refused("status 404")], [nothing, refused("status 404")], [BYTES]]],
      ["fetched", 3, [[BYTES.subarray(0, 7_000), CHANGED], [other(1)], [BYTES]]],
    ];
  for (const [index, [outcome, requests, answers]] of cases.entries()) {
    const world = await newWorld();
    beforeFetch(world, (count) => world.serve(...answers[count - 1] ?? [nothing]));
    if (outcome === "fetched") assertEquals((await world.prepare()).how, outcome, `${index}`);
    else assertEquals(await codeOf(world.prepare()), outcome, `${index}`);
    assertEquals(world.fetcher.requests.length, requests, `${index}`);
  }
});

Deno.test("a fetcher can check whether an earlier attempt's partial file completes the artifact", async () => {
  const world = await newWorld();
  await replaceFile(world.fs, PARTIAL, BYTES.subarray(0, 7_000), { mode: 0o755 });
  const seen: (boolean | undefined)[] = [];
  world.fetcher.fetch = async function* ({ isWhole, offsetBytes }) {
    seen.push(isWhole?.());
    yield BYTES.subarray(offsetBytes);
    seen.push(isWhole?.());
  };
  assertEquals((await world.prepare()).how, "resumed");
  assertEquals(seen, [false, true]);
});

Deno.test("a partial file that cannot be read is dropped, and the whole is fetched", async () => {
  const world = await newWorld();
  world.serve(BYTES.subarray(0, 7_000), BROKEN);
  await codeOf(world.prepare());
  world.serve();
  const read = world.fs.readChunks.bind(world.fs);
  world.fs.readChunks = async (path) => {
    const chunks = await read(path);
    if (path === PARTIAL && chunks !== null) throw errnoError("EIO", `read ${path}`);
    return chunks;
  };
  assertEquals((await world.prepare()).how, "fetched");
  assertEquals(offsetsOf(world), [0, 0]);
});

Deno.test("a download whose parts do not add up starts over, however long it has taken", async () => {
  const world = await newWorld();
  await replaceFile(world.fs, PARTIAL, new Uint8Array(7_000), { mode: 0o755 });
  world.serve();
  const inner = world.fetcher.fetch.bind(world.fetcher);
  world.fetcher.fetch = async function* (request, signal) {
    if (request.offsetBytes !== 0) await world.clock.advance(HTTPS_REQUEST_TIMEOUT_MS);
    yield* inner(request, signal);
  };
  assertEquals(await world.prepare(), { how: "fetched", sizeBytes: BYTES.length });
});

Deno.test("a partial file damaged by a power cut never ends up in the candidate", async () => {
  const world = await newWorld();
  world.serve(BYTES.subarray(0, 3 * BLOCK_BYTES), BROKEN);
  await codeOf(world.prepare());
  world.serve();
  let states = 0;
  for (const disk of world.fs.crashStates()) {
    await world.prepare(disk);
    assertEquals(await disk.readFile(TARGET, BYTES.length), BYTES);
    states++;
  }
  assertEquals(states > 2, true, `${states} states`);
});

Deno.test("at most one partial file is kept, and none of a rejected artifact", async () => {
  const world = await newWorld();
  const other = partialPath(DIRECTORY, "0".repeat(64));
  await replaceFile(world.fs, other, new Uint8Array(9), { mode: 0o755 });
  for (const [code, failureClass] of [["E_FETCH_TOO_LARGE", "policy"], ["E_FETCH_RANGE", "environment"]] as const) {
    world.serve(BYTES.subarray(0, 7_000), new FleetError("x", { code, failureClass }));
    assertEquals(await codeOf(world.prepare()), code);
    assertEquals(await world.fs.list(DIRECTORY), []);
  }
  world.serve(new Uint8Array(BYTES.length));
  assertEquals(await codeOf(world.prepare()), "E_DIGEST_MISMATCH");
  assertEquals(await world.fs.list(DIRECTORY), []);
  world.serve(new Uint8Array(0), BROKEN);
  assertEquals(await codeOf(world.prepare()), "E_FETCH_TRUNCATED");
  assertEquals(await world.fs.list(DIRECTORY), []);
});

Deno.test("a partial file that cannot be kept is removed, and the transfer's error is reported", async () => {
  const world = await newWorld();
  world.serve(BYTES.subarray(0, 7_000), BROKEN);
  const faulty = new FaultyFileSystem(
    world.fs,
    { at: 1, errno: "EIO", times: "once" },
    ({ name }) => name === "rename",
  );
  assertEquals(await codeOf(world.prepare(faulty)), "E_FETCH_TRUNCATED");
  assertEquals([faulty.injected, await world.fs.list(DIRECTORY)], [1, []]);
});

const NEEDED_BYTES = BYTES.length + INSTALL_RESERVE_BYTES;

for (const extra of [-1, 0, 1]) {
  Deno.test(`free space for a candidate is checked at ${NEEDED_BYTES + extra} bytes`, async () => {
    const world = await newWorld();
    world.serve();
    world.fs.freeBytes = () => Promise.resolve(NEEDED_BYTES + extra);
    if (extra >= 0) assertEquals((await world.prepare()).how, "fetched");
    else {
      const { code, message } = await assertRejects(() => world.prepare(), FleetError);
      assertEquals(code, "E_DISK_SPACE");
      assertStringIncludes(
        message,
        `${NEEDED_BYTES + extra} bytes are free, but the artifact and a reserve need ${NEEDED_BYTES}`,
      );
    }
    assertEquals(world.fetcher.requests.length, extra >= 0 ? 1 : 0);
  });
}

Deno.test("a partial file is deleted to make room for an attempt", async () => {
  const world = await newWorld();
  world.serve(BYTES.subarray(0, 7_000), BROKEN);
  await codeOf(world.prepare());
  world.serve();
  world.fs.freeBytes = async () => (await world.fs.stat(PARTIAL)) === null ? NEEDED_BYTES : NEEDED_BYTES - 1;
  assertEquals((await world.prepare()).how, "fetched");
});
