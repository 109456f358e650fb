/** Pulls that meet a lasting limit, a moved tag, a blocked host or a full disk. */
import { assertEquals, assertInstanceOf, assertStringIncludes } from "@std/assert";
import { DiskFullError, RegistryLimitError } from "../../../agent/podman/engine_error.ts";
import { PULL_DOUBT_MS } from "../../../agent/podman/pull/pull_patience.ts";
import { LIMIT_WAIT_MAX_MS, RETRY_AFTER_MAX_MS } from "../../../agent/podman/registry/registry_limits.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import type { Asked } from "./hosted_registry.ts";
import { PullingDevice } from "./pulling_device.ts";

const MINUTE_MS = 60_000;
const layerOf = (fill: number) => new Uint8Array(10_000).fill(fill);
const digestOf = (fill: number) => `sha256:${sha256Hex(layerOf(fill))}`;

async function deviceWith(...fills: number[]): Promise<PullingDevice> {
  const device = await PullingDevice.start();
  device.registry.push(fills.map(layerOf));
  return device;
}

function refuse({ registry }: PullingDevice, status: number, matches: (asked: Asked) => boolean, retryAfter?: string) {
  const headers = retryAfter === undefined ? {} : { "retry-after": retryAfter };
  registry.fault = (asked) => matches(asked) ? { status, headers } : undefined;
}

/** The first layer arrives, and the storage fails the agent's requests for the second. */
async function stalledDevice(): Promise<PullingDevice> {
  const device = await deviceWith(1, 2);
  refuse(device, 502, ({ isPodman, name }) => name === digestOf(2) && !isPodman);
  assertStringIncludes(`${await device.pull({ generation: 1 })}`, "status 502");
  return device;
}

Deno.test("Retry-After is obeyed for up to six hours, for every image of the registry, but not with another login", async () => {
  await using device = await deviceWith(1);
  const { clock, registry } = device;
  refuse(device, 429, () => true, "86400");
  const error = await device.pull();
  assertInstanceOf(error, RegistryLimitError);
  assertEquals(error.message, `Cannot pull ${device.image}: ${registry.host} limits pulls and asks to wait 86400 s`);
  await clock.advance(RETRY_AFTER_MAX_MS - MINUTE_MS);
  assertInstanceOf(await device.pull({ generation: 2 }, `${registry.host}/other:1`), RegistryLimitError);
  assertEquals(registry.asked.length, 1);
  await device.pull({ login: { user: "paying", password: "secret" } });
  assertEquals(registry.asked.length, 2);
  registry.fault = () => undefined;
  await clock.advance(MINUTE_MS);
  assertEquals(await device.pull(), undefined);
});

Deno.test("a limit without Retry-After is asked less and less often, and never for the last time", async () => {
  await using device = await deviceWith(1);
  refuse(device, 429, () => true);
  await device.pullFor(2 * LIMIT_WAIT_MAX_MS);
  const before = device.registry.asked.length;
  await device.pullFor(2 * LIMIT_WAIT_MAX_MS);
  assertEquals([before <= 11, device.registry.asked.length - before, device.podmanTries], [true, 2, 0]);
});

Deno.test("once all layers are there, Podman gets the next free pull, even after a new revision and a restart", async () => {
  await using device = await deviceWith(1);
  const { clock, registry } = device;
  let allowed = 1;
  refuse(device, 429, ({ kind }) => kind === "manifest" && registry.pulls >= allowed, "600");
  assertInstanceOf(await device.pullFor(30 * MINUTE_MS, { generation: 1 }), RegistryLimitError);
  device.restart();
  await clock.advance(PULL_DOUBT_MS);
  allowed = 2;
  assertEquals([await device.pull({ generation: 2 }), registry.pulls], [undefined, 2]);
});

Deno.test("retries use the stored manifest and token, until a new revision reads the tag again", async () => {
  await using device = await stalledDevice();
  const { registry } = device;
  await device.pullFor(5 * MINUTE_MS, { generation: 1 });
  assertEquals([registry.pulls, registry.tokens], [1, 1]);
  registry.push([1, 3].map(layerOf));
  assertEquals(await device.pull({ generation: 2 }), undefined);
  assertEquals([registry.pulls, registry.layerBytes, device.podmanTries], [3, 20_000, 0]);
});

Deno.test("an hour without progress reads the tag again", async () => {
  await using device = await stalledDevice();
  device.registry.push([1, 3].map(layerOf));
  await device.clock.advance(PULL_DOUBT_MS - MINUTE_MS);
  assertStringIncludes(`${await device.pull({ generation: 1 })}`, "status 502");
  await device.clock.advance(MINUTE_MS);
  assertEquals([await device.pull({ generation: 1 }), device.podmanTries], [undefined, 0]);
});

Deno.test("the tag is read again at once if the registry no longer has the stored image", async () => {
  await using device = await stalledDevice();
  device.registry.clear();
  device.registry.push([1, 3].map(layerOf));
  assertEquals([await device.pull({ generation: 1 }), device.podmanTries], [undefined, 0]);
});

Deno.test("Podman takes over a download that has begun only after an hour without progress", async () => {
  await using device = await stalledDevice();
  await device.clock.advance(PULL_DOUBT_MS - MINUTE_MS);
  await device.pull({ generation: 1 });
  assertEquals(device.podmanTries, 0);
  await device.clock.advance(MINUTE_MS);
  assertEquals([await device.pull({ generation: 1 }), device.podmanTries], [undefined, 1]);
});

Deno.test("Podman gets a try at once if the agent gets no answer, or no blob", async () => {
  for (const kind of ["index", "storage"]) {
    await using device = await deviceWith(1);
    refuse(device, 502, (asked) => asked.kind === kind && !asked.isPodman);
    assertEquals([await device.pull(), device.podmanDownloads], [undefined, 1], kind);
  }
});

Deno.test("a storage host that is blocked for Podman too costs few pulls", async () => {
  await using device = await deviceWith(1);
  refuse(device, 502, ({ kind }) => kind === "storage");
  await device.pullFor(30 * MINUTE_MS);
  assertEquals([device.podmanTries, device.registry.pulls], [4, 5]);
});

Deno.test("after no space, the agent makes room and gives its files away, except one that two layers share", async () => {
  await using device = await deviceWith(1, 2, 3, 3);
  let rooms = 0;
  device.isDiskFull = (digest) => digest === digestOf(2) && device.holds(digest);
  const error = await device.pull({ makeRoom: () => Promise.resolve(rooms++) });
  assertEquals([error, rooms, device.registry.layerBytes, device.podmanTries], [undefined, 1, 30_000, 0]);
});

Deno.test("a layer that was lost in making room is downloaded before any file is given away", async () => {
  await using device = await deviceWith(1, 2);
  device.layers.add(digestOf(1));
  device.isDiskFull = (digest) => device.holds(digest);
  const error = await device.pull({ makeRoom: () => Promise.resolve(device.layers.clear()) });
  assertEquals([error, device.registry.layerBytes], [undefined, 20_000]);
});

Deno.test("an image that does not fit without the agent's copy either is downloaded once", async () => {
  await using device = await deviceWith(1);
  device.isDiskFull = () => true;
  assertInstanceOf(await device.pull(), DiskFullError);
  assertEquals([device.registry.layerBytes, device.podmanTries], [10_000, 0]);
});

Deno.test("the agent's files make way if Podman's own download has no room beside them", async () => {
  await using device = await stalledDevice();
  device.isDiskFull = () => device.holds(digestOf(1));
  await device.clock.advance(PULL_DOUBT_MS);
  assertEquals([await device.pull({ generation: 1 }), device.podmanTries], [undefined, 2]);
});

Deno.test("an image without deltas costs one more request, a HEAD, however many tries its pull takes", async () => {
  await using device = await deviceWith(1, 2);
  const { registry } = device;
  await device.allowDeltas(layerOf(0));
  refuse(device, 502, ({ name }) => name === digestOf(2));
  assertStringIncludes(`${await device.pull()}`, "status 502");
  device.restart();
  registry.fault = () => undefined;
  assertEquals([await device.pull(), registry.pulls], [undefined, 2]);
  assertEquals(registry.asked.filter(({ kind }) => kind === "deltas").map(({ method }) => method), ["HEAD"]);
});

Deno.test("a registry that refuses or fails only the request for deltas gets the plain pull", async () => {
  for (const status of [200, 403, 405, 500, 503]) {
    await using device = await deviceWith(1);
    await device.offerDelta(layerOf(1));
    refuse(device, status, ({ kind }) => kind === "deltas");
    assertEquals(
      [await device.pull(), device.podmanTries, device.registry.layerBytes],
      [undefined, 0, 10_000],
      `${status}`,
    );
  }
});

Deno.test("a layer that the disk has no room to rebuild is downloaded, after the agent has tried to make room", async () => {
  await using device = await deviceWith(1);
  await device.offerDelta(layerOf(1), 2 ** 49);
  let cleanups = 0;
  const error = await device.pull({ makeRoom: () => Promise.resolve(++cleanups > 0) });
  assertEquals([error, cleanups, device.podmanTries, device.registry.layerBytes], [undefined, 1, 0, 10_000]);
});
