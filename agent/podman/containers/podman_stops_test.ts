import { assertAlmostEquals, assertEquals, assertRejects } from "@std/assert";
import { FakeClock, settle } from "../../../testing/fakes/fake_clock.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { PodmanAnswer, PodmanRequest } from "../api/podman_http.ts";
import { DiskFullError, engineError } from "../engine_error.ts";
import { PodmanStops } from "./podman_stops.ts";
import { StopPlaces } from "./stop_places.ts";

/** Above the highest process ID of Linux. */
const GONE = 5_000_000;
const noSpace = () => new DiskFullError("Cannot stop: no space left on device");

/** A Podman on one processor, whose graceful stops stay open until the test answers them. */
function podmanWith({ Status = "running", Pid = GONE, StopTimeout = 2, isDiskFull = true, ExitCode = 0 } = {}) {
  const states = new Map<string, string>();
  const requests: (PromiseWithResolvers<PodmanAnswer> & { id: string; timeout: string | undefined })[] = [];
  const seen = { loans: 0, killedMs: [] as number[] };
  const clock = new FakeClock();
  const idOf = ({ path }: PodmanRequest) => path.split("/")[3] ?? "";
  const kill = (request: PodmanRequest) => {
    if (states.get(idOf(request)) !== "exited") seen.killedMs.push(clock.monotonicMs());
    states.set(idOf(request), "exited");
    return Promise.resolve({ status: 204, body: "" });
  };
  const api = {
    ask(request: PodmanRequest) {
      if (request.path.endsWith("/kill")) return kill(request);
      const State = { Status: states.get(idOf(request)) ?? Status, Pid, ExitCode };
      const found = { State, Config: { StopTimeout }, RestartCount: 0, HostConfig: { RestartPolicy: { Name: "" } } };
      return Promise.resolve({ status: 200, body: JSON.stringify(found) });
    },
    expect(request: PodmanRequest) {
      if (request.query?.timeout === "0") return kill(request);
      const answer = Promise.withResolvers<PodmanAnswer>();
      requests.push({ ...answer, id: idOf(request), timeout: request.query?.timeout });
      return answer.promise;
    },
  };
  const stops = new PodmanStops({
    api,
    clock,
    processors: 1,
    wouldLend: () => Promise.resolve(isDiskFull),
    withRoom: (step) => {
      seen.loans++;
      return step().finally(() => seen.loans--);
    },
  });
  const request = (index: number) => waitUntil("a stop request", () => requests[index]);
  return { clock, request, requests, seen, states, stops };
}

Deno.test("a stop on a full disk has room only until Podman has recorded it, and allows for the freeze", async () => {
  const { clock, request, seen, states, stops } = podmanWith();
  const ended = stops.stop("a", {});
  const { reject, timeout } = await request(0);
  assertEquals([seen.loans, timeout], [1, "7"]);
  states.set("a", "stopping");
  await clock.advance(6_000);
  assertEquals(seen, { loans: 0, killedMs: [] });
  states.set("a", "exited");
  reject(noSpace());
  assertEquals(await ended, "stopped");
});

Deno.test("a stop on a full disk fails if Podman cannot record it, so that nobody kills the container", async () => {
  const { request, seen, stops } = podmanWith();
  const refused = assertRejects(() => stops.stop("a", {}), DiskFullError);
  (await request(0)).reject(noSpace());
  await refused;
  assertEquals(seen.killedMs, []);
});

Deno.test("a stop on a full disk ends if the container exits before the agent sees it stopping", async () => {
  const { request, seen, states, stops } = podmanWith();
  const ended = stops.stop("a", {});
  (await request(0)).reject(noSpace());
  states.set("a", "exited");
  await ended;
  assertEquals(seen.loans, 0);
});

Deno.test("a container that was already stopping gets no request, and is killed after its stop timeout", async () => {
  const { clock, requests, seen, stops } = podmanWith({ Status: "stopping", Pid: Deno.pid });
  assertEquals(await clock.advanceUntil(stops.stop("a", {}), 10_000), "killed");
  assertEquals([requests.length, seen.killedMs], [0, [3_000]]);
});

Deno.test("a stop's time runs from the signal, and ends with a kill although Podman's service has restarted", async () => {
  const { clock, request, seen, states, stops } = podmanWith({ Pid: Deno.pid, StopTimeout: 90, isDiskFull: false });
  const ended = stops.stop("a", {});
  const { reject } = await request(0);
  await clock.advance(19_950);
  states.set("a", "stopping");
  await clock.advance(10_000);
  reject(engineError("E_ENGINE_UNREACHABLE", "Cannot stop a: the connection broke"));
  assertEquals(await clock.advanceUntil(ended, 600_000), "killed");
  assertAlmostEquals(seen.killedMs[0] ?? 0, 111_000, 100);
});

Deno.test("Podman's kill counts as one although a busy device shows the stop's beginning late", async () => {
  for (const [exitMs, outcome] of [[10_000, "killed"], [8_000, "stopped"]] as const) {
    const { clock, request, states, stops } = podmanWith({ StopTimeout: 10, isDiskFull: false, ExitCode: 137 });
    const ended = stops.stop("a", {});
    const { resolve } = await request(0);
    await clock.advance(3_000);
    states.set("a", "stopping");
    await clock.advance(exitMs - 3_000);
    states.set("a", "exited");
    resolve({ status: 204, body: "" });
    assertEquals(await ended, outcome);
  }
});

Deno.test("a stop that is taken over keeps the exit code, although Podman is slow to clean up after the exit", async () => {
  // Podman shows `stopping` until conmon has noticed the exit, and then `stopped` until its cleanup has run.
  for (const stoppingLooks of [1, 2, 3]) {
    let inspections = 0;
    const posts: string[] = [];
    const ask = ({ method, path }: PodmanRequest) => {
      if (method === "POST") {
        posts.push(path.split("/").at(-1) ?? "");
        return Promise.resolve({ status: 304, body: "" });
      }
      const State = { Status: inspections++ < stoppingLooks ? "stopping" : "stopped", Pid: GONE, ExitCode: 0 };
      const found = { State, RestartCount: 2, HostConfig: { RestartPolicy: { Name: "always" } } };
      return Promise.resolve({ status: 200, body: JSON.stringify(found) });
    };
    const clock = new FakeClock();
    const wouldLend = () => Promise.resolve(false);
    const stops = new PodmanStops({ api: { ask, expect: ask }, clock, processors: 1, wouldLend, withRoom: (s) => s() });
    assertEquals(await clock.advanceUntil(stops.stop("a", {}), 10_000), "stopped");
    assertEquals(posts.includes("init"), false);
  }
});

Deno.test("Podman gets three stops at a time for each processor, so that it queues none", async () => {
  const { clock, request, requests, states, stops } = podmanWith();
  const ids = [..."abcdef"];
  const ended = Promise.all(ids.map((id) => stops.stop(id, {})));
  for (const index of ids.keys()) {
    await clock.advance(100);
    assertEquals(requests.length, Math.min(index + 3, ids.length));
    const { id, resolve } = await request(index);
    states.set(id, "exited");
    resolve({ status: 204, body: "" });
  }
  await ended;
  assertEquals(requests.map(({ id }) => id).sort(), ids);
});

Deno.test("long stops that hold every place delay another long stop, but no short one", async () => {
  const places = new StopPlaces(1);
  const [first] = await Promise.all([..."abc"].map((id) => places.take(id, 31, false)));
  const fourth = places.take("d", 31, false);
  (await places.take("short", 30, false))[Symbol.dispose]();
  await settle();
  assertEquals(places.has("d"), false);
  first?.[Symbol.dispose]();
  await fourth;
});
