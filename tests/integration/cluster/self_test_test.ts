import { assertEquals, assertStringIncludes } from "@std/assert";
import { runSelfTestChecks } from "../../../agent/lifecycle/self_test_run.ts";
import { updaterClient } from "../../../agent/upgrade/updater_client.ts";
import { busError, ServerFullError } from "../../../lib/bus/bus_error.ts";
import type { Bus } from "../../../lib/bus/port.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { createLogger } from "../../../lib/log.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";

async function checksOver(bus: Bus, { config, facts, updater }: InProcessDevice, natsRetryWindowMs: number) {
  const { checks } = await runSelfTestChecks({
    facts,
    clock: systemClock,
    loadConfig: () => Promise.resolve({ ...config, bounds: { ...config.bounds, natsRetryWindowMs } }),
    connector: () => () => Promise.resolve(bus),
    updater: () => updaterClient(async (document) => await updater.answer(document)),
    engine: () => null,
  }, new AbortController().signal);
  return checks;
}

/** Runs a self-test whose snapshots fail while `nextError` returns an error. */
async function snapshotCheck(fixture: InProcessDevice, natsRetryWindowMs: number, nextError: () => Error | undefined) {
  const bus = fixture.broker.connect();
  const bind = bus.bucket.bind(bus);
  bus.bucket = async (name) => {
    const bucket = await bind(name);
    const keys = bucket.withoutValues?.() ?? bucket;
    const snapshot = keys.snapshot.bind(keys);
    keys.snapshot = (...how) => {
      const error = nextError();
      return error === undefined ? snapshot(...how) : Promise.reject(error);
    };
    bucket.withoutValues = () => keys;
    return bucket;
  };
  const checks = await checksOver(bus, fixture, natsRetryWindowMs);
  return checks.find(({ name }) => name === "snapshot");
}

Deno.test("a self-test outlasts an election, and fails if the cluster does not recover", () =>
  InProcessDevice.use(async (fixture) => {
    const leaderless = busError("E_BUS_NO_LEADER", "Cannot read: no leader");
    const errors = [busError("E_BUS_TIMEOUT", "Cannot read: no answer"), leaderless];
    assertEquals((await snapshotCheck(fixture, 60_000, () => errors.shift()))?.result, "ok");
    const failed = await snapshotCheck(fixture, 50, () => leaderless);
    assertEquals([failed?.result, failed?.failureClass], ["failed", "environment"]);
  }));

Deno.test("a self-test repeats a snapshot during which the server dropped the connection", () =>
  InProcessDevice.use(async (fixture) => {
    const errors = [busError("E_BUS_SNAPSHOT_INCOMPLETE", "Cannot read"), busError("E_BUS_UNREACHABLE", "Cannot read")];
    assertEquals((await snapshotCheck(fixture, 60_000, () => errors.shift()))?.result, "ok");
  }));

Deno.test("a self-test outlasts a link that breaks while it opens the buckets, and while it reads its keys", () =>
  InProcessDevice.use(async (fixture) => {
    const bus = fixture.broker.connect();
    const breaks = new Set(["bucket", "get"]);
    const breakOnce = (step: string) => {
      if (breaks.delete(step)) throw busError("E_BUS_UNREACHABLE", "Cannot read: not connected");
    };
    const bind = bus.bucket.bind(bus);
    bus.bucket = async (name) => {
      breakOnce("bucket");
      const bucket = await bind(name);
      const get = bucket.get.bind(bucket);
      bucket.get = async (key) => {
        breakOnce("get");
        return await get(key);
      };
      return bucket;
    };
    const checks = await checksOver(bus, fixture, 60_000);
    assertEquals([checks.filter(({ result }) => result === "failed"), breaks.size], [[], 0]);
  }));

Deno.test("a login test logs why it waits, and passes if a later attempt succeeds", () =>
  InProcessDevice.use(async ({ broker, config, facts, updater }) => {
    const lines: string[] = [];
    const { passed } = await runSelfTestChecks({
      facts,
      isLoginOnly: true,
      log: createLogger({ sink: (line) => void lines.push(line) }),
      clock: systemClock,
      loadConfig: () => Promise.resolve(config),
      connector: () => ({ onAttempt }) => {
        onAttempt({ error: new ServerFullError("nats.example:4222"), attempt: 1, retryInMs: 0 });
        return Promise.resolve(broker.connect());
      },
      updater: () => updaterClient(async (document) => await updater.answer(document)),
      engine: () => null,
    }, new AbortController().signal);
    assertStringIncludes(lines.join(), "at nats.example:4222: the server is full");
    assertEquals(passed, true);
  }));
