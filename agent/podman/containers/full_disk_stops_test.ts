import { assertEquals, assertGreaterOrEqual, assertRejects } from "@std/assert";
import { type Clock, systemClock } from "../../../lib/deadline.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { PodmanAnswer, PodmanRequest } from "../api/podman_http.ts";
import { DiskFullError } from "../engine_error.ts";
import { FullDiskStops } from "./full_disk_stops.ts";

/** Above the highest process ID of Linux. */
const GONE = 5_000_000;
const noSpace = () => new DiskFullError("Cannot stop: no space left on device");

/** A Podman whose stop requests stay open until the test answers them, with a clock that only sleeping advances. */
function podmanWith(Status: string, Pid = GONE) {
  const states = new Map<string, string>();
  const requests: (PromiseWithResolvers<PodmanAnswer> & { id: string; timeout: string | undefined })[] = [];
  const seen = { loans: 0, nowMs: 0 };
  const idOf = ({ path }: PodmanRequest) => path.split("/")[3] ?? "";
  const api = {
    ask(request: PodmanRequest) {
      const found = { State: { Status: states.get(idOf(request)) ?? Status, Pid }, Config: { StopTimeout: 2 } };
      return Promise.resolve({ status: 200, body: JSON.stringify(found) });
    },
    expect(request: PodmanRequest) {
      const answer = Promise.withResolvers<PodmanAnswer>();
      requests.push({ ...answer, id: idOf(request), timeout: request.query?.timeout });
      return answer.promise;
    },
  };
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => seen.nowMs,
    sleep(ms) {
      seen.nowMs += ms;
      return systemClock.sleep(0);
    },
  };
  const stops = new FullDiskStops(api, clock, (step) => {
    seen.loans++;
    return step().finally(() => seen.loans--);
  });
  const request = (index: number) => waitUntil("a stop request", () => requests[index]);
  return { request, requests, seen, states, stops };
}

Deno.test("a stop on a full disk has room only until Podman has recorded it, and allows for the freeze", async () => {
  const { request, seen, states, stops } = podmanWith("running");
  let hasEnded = false;
  const ended = stops.stop("a").then(() => hasEnded = true);
  const { reject, timeout } = await request(0);
  assertEquals([seen.loans, timeout], [1, "7"]);
  states.set("a", "stopping");
  await waitUntil("the loan to end", () => seen.loans === 0);
  assertEquals(hasEnded, false);
  reject(noSpace());
  await ended;
});

Deno.test("a stop on a full disk fails if Podman cannot record it, so that nobody kills the container", async () => {
  const { request, stops } = podmanWith("running");
  const refused = assertRejects(() => stops.stop("a"), DiskFullError);
  (await request(0)).reject(noSpace());
  await refused;
});

Deno.test("a stop on a full disk ends if the container exits before the agent sees it stopping", async () => {
  const { request, seen, states, stops } = podmanWith("running");
  const ended = stops.stop("a");
  (await request(0)).reject(noSpace());
  states.set("a", "exited");
  await ended;
  assertEquals(seen.loans, 0);
});

Deno.test("a container that was already stopping gets its stop timeout on a full disk, though Podman refuses", async () => {
  const { request, seen, stops } = podmanWith("stopping", Deno.pid);
  const ended = stops.stop("a");
  (await request(0)).reject(noSpace());
  await ended;
  assertGreaterOrEqual(seen.nowMs, 2_000);
});

Deno.test("on a full disk, Podman gets three stops at a time, so that it queues none", async () => {
  const { request, requests, seen, stops } = podmanWith("stopping");
  const ids = [..."abcdef"];
  const ended = Promise.all(ids.map((id) => stops.stop(id)));
  for (const index of ids.keys()) {
    const open = Math.min(index + 3, ids.length);
    await request(open - 1);
    await waitUntil("the loans to end", () => seen.loans === 0);
    assertEquals(requests.length, open);
    (await request(index)).resolve({ status: 204, body: "" });
  }
  await ended;
  assertEquals(requests.map(({ id }) => id).sort(), ids);
});
