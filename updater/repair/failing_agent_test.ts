import { assertEquals } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import type { ServiceState } from "../services/service_manager.ts";
import { nextStreak, type Streak, watchForFailingAgent } from "./failing_agent.ts";

/** The restart counts at which a streak is reported, if the checks find these counts in one state. */
function reports(active: ServiceState["active"], ...counts: number[]): number[] {
  let streak: Streak | undefined;
  return counts.filter((restarts) => {
    const reported = streak?.reported ?? 0;
    streak = nextStreak(streak, { active, restarts });
    return streak.reported > reported;
  });
}

Deno.test("nextStreak() reports the second restart in a row, and then each doubling", () => {
  assertEquals(reports("activating", 0, 1, 1, 2, 2, 3, 4, 7, 8, 15, 16), [2, 4, 8, 16]);
});

Deno.test("nextStreak() counts an agent that crashes soon after READY, but not one that has recovered", () => {
  assertEquals(reports("active", 0, 1, 2), [2]);
  assertEquals(reports("active", 0, 1, 1, 2, 2, 3), []);
});

Deno.test("nextStreak() ignores restarts from before its first check, and an agent that root has stopped", () => {
  assertEquals(reports("activating", 40, 41), []);
  assertEquals([reports("inactive", 0, 5), reports("failed", 0, 5)], [[], []]);
});

Deno.test("nextStreak() starts over when the service manager has reset its count", () => {
  assertEquals(reports("activating", 0, 100, 0, 2), [100, 2]);
});

Deno.test("watchForFailingAgent() asks nothing while the agent's process lives, and outlasts an error", async () => {
  const clock = new FakeClock();
  const ending = new AbortController();
  const unanswered = new FleetError("systemd does not answer", { code: "E_SERVICE_MANAGER" });
  let state: ServiceState | null = { active: "active", restarts: 0, mainPid: 7 };
  const calls = { show: 0, onFailing: 0 };
  const watching = watchForFailingAgent({
    clock,
    log: silentLogger,
    services: {
      show() {
        calls.show++;
        return state === null ? Promise.reject(unanswered) : Promise.resolve(state);
      },
    },
    follow: (pid) => () => state?.mainPid === pid,
    onFailing: () => Promise.resolve(void calls.onFailing++),
  }, ending.signal);
  await clock.advance(600_000);
  assertEquals(calls, { show: 1, onFailing: 0 });
  state = null;
  await clock.advance(30_000);
  state = { active: "activating", restarts: 9 };
  await clock.advance(30_000);
  assertEquals(calls, { show: 3, onFailing: 1 });
  ending.abort();
  await watching;
});
