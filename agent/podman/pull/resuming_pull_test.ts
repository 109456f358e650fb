/** The time limits of the pulls that Podman makes itself. */
import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { silentLogger } from "../../../lib/log.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import type { LayerStorage } from "./carrier_pull.ts";
import { engineError, LostDownloadError } from "../engine_error.ts";
import type { PodmanRequest } from "../api/podman_http.ts";
import { PODMAN_LAYERS_IDLE_MAX_MS, PODMAN_METADATA_IDLE_MAX_MS } from "./podman_pull.ts";
import { podmanUserFiles } from "../registry/podman_user_files.ts";
import { ResumingPull } from "./resuming_pull.ts";

const DOWNLOAD = "/images/create";
const CONFIRM = "/libpod/images/pull";
const DAY_MS = 24 * 3_600_000;

/** What Podman does in answer to one request: it sends each object as a line, and is silent for each number of ms. */
type Answer = readonly (object | number)[];

const LAYER_BEGINS = { status: "Pulling fs layer", id: "a" };
const CONFIRMED: Answer = [{ id: "c0ffee" }];
const SLOW_DOWNLOAD: Answer = [
  LAYER_BEGINS,
  ...Array.from({ length: 10 }).flatMap(() => [PODMAN_LAYERS_IDLE_MAX_MS - 1, { status: "Downloading", id: "a" }]),
];

/** Pulls with a Podman that is too slow to report its settings, and is therefore left to download by itself. */
function pullWith(...answers: Answer[]) {
  const clock = new FakeClock();
  const asked: string[] = [];
  const get = () => Promise.reject(engineError("E_ENGINE_TIMEOUT", "Cannot read Podman's settings"));
  const lines = async ({ path, signal, timeoutMs }: PodmanRequest, onLine: (line: string) => void) => {
    assertEquals(timeoutMs, Infinity);
    asked.push(path);
    for (const step of answers.shift() ?? []) {
      if (typeof step === "number") await clock.sleep(step, signal);
      else onLine(JSON.stringify(step));
    }
    return 200;
  };
  const ended: string[] = [];
  const onPullEnded = () => void ended.push(...asked);
  // A folder that cannot be created, which must not keep Podman from pulling.
  const folder = "/dev/null/downloads";
  const settings = { folder, userFiles: podmanUserFiles("", undefined, 0), clock, log: silentLogger, onPullEnded };
  const storage = { api: { get, lines }, locate: () => Promise.resolve(), lookUp: () => Promise.resolve(null) };
  const pull = new ResumingPull(
    settings,
    storage as unknown as LayerStorage,
  );
  const pulled = clock.advanceUntil(pull.pull("r.example/app:1", new AbortController().signal, {}), DAY_MS);
  return { asked, clock, ended, pulled };
}

Deno.test("a download of Podman's has no time limit while it progresses", async () => {
  const { asked, pulled } = pullWith(SLOW_DOWNLOAD, CONFIRMED);
  assertEquals([await pulled, asked], ["c0ffee", [DOWNLOAD, CONFIRM]]);
});

Deno.test("a pull reports its end once, after its last request, also if it fails", async () => {
  const succeeding = pullWith([], CONFIRMED);
  await succeeding.pulled;
  const failing = pullWith([DAY_MS]);
  await assertRejects(() => failing.pulled, FleetError);
  assertEquals([succeeding.ended, failing.ended], [[DOWNLOAD, CONFIRM], [DOWNLOAD]]);
});

Deno.test("a silent registry ends Podman's pull, and soon unless that loses a download", async () => {
  const cases: readonly [Answer[], number, boolean][] = [
    [[[DAY_MS]], PODMAN_METADATA_IDLE_MAX_MS, false],
    [[[LAYER_BEGINS, DAY_MS]], PODMAN_LAYERS_IDLE_MAX_MS, true],
    [[[], [{ stream: "Trying to pull r.example/app:1...\n" }, DAY_MS]], PODMAN_METADATA_IDLE_MAX_MS, false],
  ];
  for (const [answers, afterMs, isLost] of cases) {
    const { clock, pulled } = pullWith(...answers);
    const error = await assertRejects(() => pulled, FleetError);
    assertEquals([error.code, error instanceof LostDownloadError], ["E_ENGINE_PULL", isLost]);
    assertEquals(clock.monotonicMs(), afterMs);
  }
});

Deno.test("a final pull that turns out to need a layer becomes a download without a time limit", async () => {
  const { asked, pulled } = pullWith([], [{ stream: "Copying blob sha256:a\n" }, DAY_MS], SLOW_DOWNLOAD, CONFIRMED);
  assertEquals([await pulled, asked], ["c0ffee", [DOWNLOAD, CONFIRM, DOWNLOAD, CONFIRM]]);
});
