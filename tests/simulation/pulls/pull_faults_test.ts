/** Each kind of passing failure, at each request of a pull. `PULL_SEED` repeats a run. */
import { assert, assertEquals, assertLessOrEqual } from "@std/assert";
import { PODMAN_METADATA_IDLE_MAX_MS } from "../../../agent/podman/pull/podman_pull.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { report } from "../../../testing/report.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import type { Asked, Fault } from "./hosted_registry.ts";
import { PAUSE_SCALE, PullingDevice, STALL_MS } from "./pulling_device.ts";

const MINUTE_MS = 60_000;
const SECONDS_MS = 10_000 / PAUSE_SCALE;

interface Failure {
  /** Answers each request from the one at which the failure begins. */
  answer(device: PullingDevice, asked: Asked): Fault | undefined;
  /** Default one request. */
  readonly lastsMs?: number;
  /** Whether it is long enough for Podman to get a try, if the agent has never reached the registry. */
  readonly isLong?: boolean;
  /** Whether no request may follow while it lasts, apart from the one by which the agent learns how long that is. */
  readonly isOrder?: boolean;
}

const FAILURES: Readonly<Record<string, Failure>> = {
  "500": { answer: () => ({ status: 500 }) },
  "502 for seconds": { answer: () => ({ status: 502 }), lastsMs: SECONDS_MS },
  "503 for minutes": { answer: () => ({ status: 503 }), lastsMs: 2 * MINUTE_MS, isLong: true },
  "an outage of seconds": { answer: () => "hang-up", lastsMs: SECONDS_MS },
  "an outage of minutes": { answer: () => "hang-up", lastsMs: 2 * MINUTE_MS, isLong: true },
  "a cut": { answer: () => "cut" },
  "429": { answer: () => ({ status: 429 }), lastsMs: SECONDS_MS },
  "429 with Retry-After": {
    answer: () => ({ status: 429, headers: { "retry-after": "600" } }),
    lastsMs: 10 * MINUTE_MS,
    isOrder: true,
  },
  "silence": {
    answer({ clock }, { isPodman }) {
      void clock.advance(isPodman ? PODMAN_METADATA_IDLE_MAX_MS : STALL_MS);
      return "silence";
    },
  },
  "an expired token": {
    // A registry that refuses the token that it has just issued refuses the login, which does not pass.
    answer: ({ registry }) => void (registry.asked.at(-2)?.kind !== "token" && registry.expireToken()),
  },
  "a restart of the agent": {
    answer(device) {
      device.restart();
      return "hang-up";
    },
  },
};

/** Pulls an image of which the device has the first layer. The second has a delta, and the link breaks in the third. */
async function pullWith(layers: readonly Uint8Array[], failure?: Failure, atRequest = 0) {
  await using device = await PullingDevice.start();
  const { clock, registry } = device;
  const [base = new Uint8Array(), rebuilt = base, ...missing] = layers;
  registry.push(layers);
  await device.offerDelta(rebuilt);
  registry.cutEveryBytes = 40_000;
  device.layers.add(`sha256:${sha256Hex(base)}`);
  const failed: Asked[] = [];
  let endsAtMs = Infinity;
  registry.fault = (asked) => {
    if (failure === undefined || registry.asked.length <= atRequest || clock.monotonicMs() >= endsAtMs) {
      return undefined;
    }
    if (failed.push(asked) === 1) endsAtMs = clock.monotonicMs() + (failure.lastsMs ?? 0);
    return failure.answer(device, asked);
  };
  const error = await device.pullFor(30 * MINUTE_MS);
  const missingBytes = missing.reduce((sum, { length }) => sum + length, 0);
  return { device, error, failed, missingBytes, registry };
}

/** A manifest that was counted but has not arrived is read again. So is one that Podman may have been refused. */
function extraPulls(name: string, { isPodman, kind }: Asked): number {
  return Number((name === "a cut" && kind === "manifest") || (name === "silence" && isPodman));
}

Deno.test("no passing failure at any request of a pull costs bytes or pulls, or leaves the download to Podman", async () => {
  const seed = Number(Deno.env.get("PULL_SEED") ?? freshSeed());
  report(`pull faults: seed ${seed}`);
  const random = seededRandom(seed);
  using restore = new DisposableStack();
  // The pauses between requests are random too.
  restore.adopt(Math.random, (original) => Math.random = original);
  Math.random = random;
  const layers = [1, 2, 3].map(() => Uint8Array.from({ length: 45_000 + 30_000 * random() }, () => 256 * random()));
  const { error, registry: { asked, pulls, tokens } } = await pullWith(layers);
  assertEquals([error, pulls, tokens], [undefined, 2, 1]);
  for (const [name, failure] of Object.entries(FAILURES)) {
    for (const [index, request] of asked.entries()) {
      const what = `seed ${seed}: ${name} at request ${index}, ${JSON.stringify(request)}`;
      const { device, error, failed, missingBytes, registry } = await pullWith(layers, failure, index);
      assertEquals([error, device.podmanDownloads, failed[0]], [undefined, 0, request], what);
      assertLessOrEqual(registry.layerBytes, 1.1 * missingBytes, what);
      assertLessOrEqual(registry.pulls, 2 + extraPulls(name, request), what);
      assert(failure.isLong || device.podmanTries === 0, what);
      if (failure.isOrder) assertEquals(failed.length, request.isPodman ? 2 : 1, what);
    }
  }
});
