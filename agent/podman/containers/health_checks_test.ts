import { assertEquals } from "@std/assert";
import { HealthChecks } from "./health_checks.ts";
import type { ContainerHealth, EngineContainer } from "../port.ts";

const SECOND_NS = 1_000_000_000;
const at = (seconds: number) => new Date(seconds * 1_000).toISOString();

/** A container that started at 1,000 s, with a check every 30 s that may take 10 s. */
class Checked {
  nowS = 1_000;
  /** How far the wall clock is ahead, in s. */
  stepS = 0;
  health: ContainerHealth = "healthy";
  checkedS: number | undefined = 1_100;
  isChecking = true;
  startPeriodS = 0;
  ownChecks = 0;
  readonly #checks = new HealthChecks({
    ask: ({ path }) => {
      if (path.endsWith("/json")) return Promise.resolve({ status: 200, body: JSON.stringify(this.#inspected()) });
      this.ownChecks++;
      return Promise.reject(new Error("no answer"));
    },
  }, { monotonicMs: () => this.nowS * 1_000, nowMs: () => (this.nowS + this.stepS) * 1_000 });

  #inspected() {
    const Log = this.checkedS === undefined ? null : [{ Start: at(this.checkedS), End: at(this.checkedS) }];
    const times = { Interval: 30 * SECOND_NS, Timeout: 10 * SECOND_NS, StartPeriod: this.startPeriodS * SECOND_NS };
    return {
      ExecIDs: this.isChecking ? ["check"] : [],
      State: { StartedAt: at(1_000), Health: { FailingStreak: 0, Log } },
      Config: { Healthcheck: { ...times, Retries: 3 } },
    };
  }

  checkEarlyAt(nowS: number): Promise<boolean> {
    this.nowS = nowS;
    return this.#checks.checkEarly("app");
  }

  /** Its health at each of these times. */
  async healthAt(...times: number[]): Promise<(ContainerHealth | null)[]> {
    const seen: (ContainerHealth | null)[] = [];
    for (const nowS of times) {
      this.nowS = nowS;
      seen.push(await this.#checks.readHealth({ id: "app", phase: "running", health: this.health } as EngineContainer));
    }
    return seen;
  }
}

Deno.test("a container whose checks hang is unhealthy once its retries are used up, until a check passes", async () => {
  const app = new Checked();
  assertEquals([await app.healthAt(1_142), app.ownChecks], [["healthy"], 0]);
  assertEquals([await app.healthAt(1_143, 1_194, 1_195), app.ownChecks], [["healthy", "healthy", "unhealthy"], 1]);
  app.checkedS = 1_200;
  assertEquals(await app.healthAt(1_201), ["healthy"]);
});

Deno.test("an agent that starts long after a container froze needs only its own check to fail", async () => {
  assertEquals(await new Checked().healthAt(5_000, 5_012, 5_013), ["healthy", "healthy", "unhealthy"]);
});

Deno.test("a container stays healthy if only Podman's check is stuck and the agent's checks pass", async () => {
  const app = new Checked();
  for (const nowS of [1_160, 1_220, 1_280]) {
    assertEquals(await app.healthAt(nowS), ["healthy"]);
    app.checkedS = nowS;
  }
  assertEquals(app.ownChecks, 3);
});

Deno.test("a day of checks that hang leaves only ten processes in the container", async () => {
  const app = new Checked();
  await app.healthAt(...Array.from({ length: 1_440 }, (_, minute) => 1_200 + minute * 60));
  assertEquals(app.ownChecks, 10);
});

Deno.test("a step of the clock neither fails a container nor hides a check that hangs", async () => {
  for (const stepS of [-86_400, 86_400]) {
    const app = Object.assign(new Checked(), { stepS });
    assertEquals(await app.healthAt(1_101, 1_154), ["healthy", "unhealthy"]);
  }
});

Deno.test("the agent runs no check while none is under way, or during the start period", async () => {
  const idle = Object.assign(new Checked(), { isChecking: false });
  assertEquals([await idle.healthAt(2_000, 3_000), idle.ownChecks], [["healthy", "healthy"], 0]);
  const slow = Object.assign(new Checked(), { health: "starting", checkedS: undefined, startPeriodS: 600 });
  assertEquals(await slow.healthAt(1_100, 1_599, 1_600, 1_653), ["starting", "starting", "starting", "unhealthy"]);
});

Deno.test("a failure during the first interval does not count, even if Podman has counted it", async () => {
  const app = Object.assign(new Checked(), { health: "unhealthy", checkedS: 1_029, isChecking: false });
  assertEquals(await app.healthAt(1_035), ["starting"]);
  app.checkedS = 1_030;
  assertEquals(await app.healthAt(1_035), ["unhealthy"]);
});

Deno.test("an early check runs only if Podman would not count its failure, and never beside another check", async () => {
  const app = Object.assign(new Checked(), { startPeriodS: 30 });
  assertEquals([await app.checkEarlyAt(1_001), app.ownChecks], [true, 0]);
  app.isChecking = false;
  assertEquals([await app.checkEarlyAt(1_027), app.ownChecks], [true, 1]);
  assertEquals([await app.checkEarlyAt(1_028), app.ownChecks], [false, 1]);
  app.startPeriodS = 0;
  assertEquals([await app.checkEarlyAt(1_001), app.ownChecks], [false, 1]);
});
