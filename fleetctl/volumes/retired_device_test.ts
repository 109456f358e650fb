import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { planAfterRemoval, REMOVAL_BEGINS_MS, REMOVAL_ENDS_MS } from "./retired_device.ts";

const TEN_MINUTES_MS = 600_000;
const REMOVED = { volumes: ["data"], leftOut: [], unused: [], jobs: [] };
const BUSY = new FleetError("the container web.db is running with one of the volumes", { code: "E_STATE" });

/** Returns for how long an export waits, in ms, if the device runs the deployment and then stops it until these times. */
async function waitedMs(runsUntilMs: number, stopsUntilMs: number, allowRunning = false): Promise<number> {
  let nowMs = 0;
  const clock: Clock = { ...systemClock, monotonicMs: () => nowMs, sleep: async (ms) => void (nowMs += ms) };
  const requestPlan = async () => {
    if (nowMs < runsUntilMs) return { ...REMOVED, deployment: "web" };
    return nowMs < stopsUntilMs ? Promise.reject(BUSY) : REMOVED;
  };
  const { signal } = new AbortController();
  await planAfterRemoval({ what: "export", allowRunning, requestPlan, onWait: async () => {}, clock, signal });
  return nowMs;
}

Deno.test("an export from a retired device waits for the removal to begin, and then for a stop of ten minutes", async () => {
  assertEquals(await waitedMs(0, 0), 0);
  const endMs = REMOVAL_BEGINS_MS + TEN_MINUTES_MS;
  assertEquals(await waitedMs(REMOVAL_BEGINS_MS, endMs), endMs);
});

Deno.test("an export from a retired device fails if the removal does not begin, or does not end", async () => {
  await assertRejects(() => waitedMs(REMOVAL_BEGINS_MS + 1, 0), FleetError, "retired but still runs the deployment");
  await assertRejects(() => waitedMs(0, REMOVAL_ENDS_MS + 1), FleetError, BUSY.message);
});

Deno.test("an export that allows a running application still waits out a stop", async () => {
  assertEquals(await waitedMs(Infinity, 0, true), 0);
  assertEquals(await waitedMs(0, TEN_MINUTES_MS, true), TEN_MINUTES_MS);
});
