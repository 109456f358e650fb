import { assert, assertEquals, assertFalse, assertMatch } from "@std/assert";
import { selfTestReport } from "../../../contracts/releases/agent_upgrade.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { readinessStepOf } from "../../../contracts/devices/readiness.ts";
import { brokerConfig, DEVICE_PASSWORD, ProcessDevice, SHORT_WINDOW } from "../../../testing/agent/agent_process.ts";
import { attemptOf, DEVICE_ID, uuidOf } from "../../../testing/samples/agent_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

function report(output: string) {
  const line = output.split("\n").find((text) => text.startsWith('{"schema"')) ?? "";
  return decodeBytes(selfTestReport, new TextEncoder().encode(line), 65_536);
}

Deno.test("the agent process sends READY, device info and heartbeats, and exits with 0 on SIGTERM", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    const ready = agent.said.find((said) => said.ready === true);
    assertEquals(ready?.mainPid, agent.pid);
    await waitUntil("step ready", async () => (await fixture.info())?.step === "ready");
    const beat = await waitUntil("a heartbeat with a skew", async () => {
      const found = await fixture.beat();
      return found?.vitals.clockSkewMs === undefined ? null : found;
    });
    assertEquals(beat.deviceId, DEVICE_ID);
    assert((beat.vitals.freeBytes["/usr"] ?? 0) > 0 && (beat.vitals.freeBytes["/var"] ?? 0) > 0);
    assert((beat.vitals.rssBytes ?? 0) > 0);
    assertEquals(await agent.stop(), 0);
    await waitUntil("STOPPING as its last word", () => agent.said.at(-1)?.stopping === true);
    assertFalse(agent.output.includes(DEVICE_PASSWORD));
  }));

Deno.test("the agent process exits with 75 if NATS stays unreachable, and STATUS names the step", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.configure({ bounds: SHORT_WINDOW });
    await fixture.nats.kill9();
    const agent = fixture.start();
    assertEquals(await agent.end(), 75);
    assertFalse(agent.ready);
    await waitUntil("the step", () => agent.statuses.some((status) => readinessStepOf(status) === "network"));
    await waitUntil("the time left", () => agent.statuses.some((status) => /trying for \d+ s more$/.test(status)));
  }));

Deno.test("the agent process exits with 75 if its login is refused for the whole window", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.configure({ bounds: SHORT_WINDOW });
    await Deno.writeTextFile(`${fixture.root}/etc/harmony-fleet/password`, "wrong\n", { mode: 0o600 });
    const agent = fixture.start();
    assertEquals(await agent.end(), 75);
    await waitUntil(
      "the refusal",
      () => agent.statuses.some((status) => /^\[nats\] Cannot log in to NATS/.test(status)),
    );
  }));

Deno.test("a second agent process exits with one line, and the first continues", () =>
  ProcessDevice.use(async (fixture) => {
    const first = await fixture.startReady();
    const polls = fixture.updater.script.polls;
    const second = fixture.start();
    assertEquals(await second.end(), 75);
    assertMatch(second.output, /another agent holds the lock/);
    assertEquals(second.output.trim().split("\n").length, 1);
    await waitUntil("the first agent's polls", () => fixture.updater.script.polls > polls);
    assertEquals(await first.stop(), 0);
  }));

Deno.test("the agent process names every configuration error, and exits with 78", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.configure({ nats: { servers: [], port: 1 }, bounds: { heartbeatIntervalMs: 0 } });
    const agent = fixture.start();
    assertEquals(await agent.end(), 78);
    for (const field of ["nats.servers: ", "nats.port: ", "bounds.heartbeatIntervalMs: "]) {
      assert(agent.output.includes(field), agent.output);
    }
    await waitUntil("the step", () => readinessStepOf(agent.statuses.at(-1) ?? "") === "config");
  }));

Deno.test("the agent process rejects a world-readable secret in one line, and exits with 75", () =>
  ProcessDevice.use(async (fixture) => {
    const path = `${fixture.root}/etc/harmony-fleet/password`;
    await Deno.chmod(path, 0o644);
    const agent = fixture.start();
    assertEquals(await agent.end(), 75);
    assert(agent.output.includes("its mode is 0644, must be 0640 or stricter"), agent.output);
    assertFalse(agent.output.includes(DEVICE_PASSWORD));
  }));

Deno.test("the agent process exits with 75 if a secret is missing, so the next start retries", () =>
  ProcessDevice.use(async (fixture) => {
    const path = `${fixture.root}/etc/harmony-fleet/password`;
    await Deno.rename(path, `${path}.late`);
    const early = fixture.start();
    assertEquals(await early.end(), 75);
    assert(early.output.includes(path), early.output);
    await Deno.rename(`${path}.late`, path);
    const agent = await fixture.startReady();
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("the agent process publishes stopping for a switch, and its successor adds the drain time", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    await fixture.intend(attemptOf(1));
    await waitUntil("the attempt", () => fixture.updater.script.phase === "preparing", 30_000);
    await fixture.untilPhase(uuidOf(1), "preparing");
    fixture.updater.script.move("activating");
    assertEquals(await agent.stop(), 0);
    const stopping = await fixture.status();
    assertEquals([stopping?.phase, stopping?.reason], ["stopping", "Updater"]);
    // This test's candidate has no distinct version, so the rollback's previous agent is started.
    fixture.updater.script.move("rolling-back");
    const successor = await fixture.startReady();
    const status = await fixture.status();
    assertEquals(status?.phase, "rolling-back");
    assert(status?.drainMs !== undefined);
    fixture.updater.script.move("failed", "NeverReady");
    await fixture.untilPhase(uuidOf(1), "failed");
    assertEquals([fixture.updater.script.began.length, await successor.stop()], [1, 0]);
  }));

Deno.test("the agent process survives a NATS restart after READY, and publishes what happened", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    await fixture.intend(attemptOf(1));
    await waitUntil("the attempt", () => fixture.updater.script.phase === "preparing", 30_000);
    await fixture.nats.kill9();
    const { script } = fixture.updater;
    script.move("activating");
    script.move("rolling-back");
    script.move("failed", "NeverReady");
    const polls = script.polls;
    await waitUntil("polls without NATS", () => script.polls > polls + 30, 30_000);
    assertEquals(agent.code, undefined);
    await fixture.nats.restart();
    await fixture.untilPhase(uuidOf(1), "failed");
    await fixture.ensureBuckets();
    await waitUntil("heartbeats again", async () => await fixture.beat() !== null, 30_000);
    assertEquals(
      agent.output.split("\n").filter((line) => line.includes("disconnected from NATS")).length,
      1,
      agent.output,
    );
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("the agent process waits out a login that is refused after READY", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    await fixture.nats.restart({ config: brokerConfig("another password") });
    await waitUntil("the refusal", () => agent.output.includes("NATS refused the login"), 30_000);
    const polls = fixture.updater.script.polls;
    await waitUntil("polls", () => fixture.updater.script.polls > polls + 30, 30_000);
    assertEquals(agent.code, undefined);
    const refusals = agent.output.split("\n").filter((line) => line.includes("refused the login"));
    assertEquals(refusals.length, 1, agent.output);
    await fixture.nats.restart({ config: brokerConfig() });
    await fixture.ensureBuckets();
    await waitUntil("heartbeats again", async () => await fixture.beat() !== null, 30_000);
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("the agent process drains within its timeout while NATS is frozen", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    fixture.updater.script.place(attemptOf(1), "activating");
    await fixture.nats.pause();
    // An agent that has not ended by then is killed, and so does not exit with 0.
    const code = await agent.stop(30_000);
    fixture.nats.resume();
    assertEquals(code, 0);
    const drain = JSON.parse(await Deno.readTextFile(`${fixture.root}/var/lib/harmony-fleet/agent/last-drain.json`));
    assertEquals(drain.attemptId, uuidOf(1));
  }));

Deno.test("the agent process repeats its requests when the updater restarts, and nothing runs twice", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    await fixture.updater.stop();
    await fixture.intend(attemptOf(1));
    await waitUntil("the deferral", async () => (await fixture.beat())?.deferred?.attemptId === uuidOf(1), 30_000);
    assertEquals((await fixture.beat())?.deferred?.reason, "UpdaterUnavailable");
    await waitUntil("no updater in device info", async () => (await fixture.info())?.updater === undefined, 30_000);
    fixture.updater.start();
    await waitUntil("the attempt", () => fixture.updater.script.phase === "preparing", 30_000);
    await fixture.updater.stop();
    fixture.updater.start();
    fixture.updater.script.move("failed");
    await fixture.untilPhase(uuidOf(1), "failed");
    assertEquals(fixture.updater.script.began, [uuidOf(1)]);
    await waitUntil("the updater in device info", async () => (await fixture.info())?.updater !== undefined, 30_000);
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("an agent process that is killed mid-request does not cause a duplicate request", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    await fixture.intend(attemptOf(1));
    await waitUntil("the attempt", () => fixture.updater.script.phase === "preparing", 30_000);
    agent.kill("SIGKILL");
    await agent.end();
    const successor = await fixture.startReady();
    fixture.updater.script.move("failed");
    await fixture.untilPhase(uuidOf(1), "failed");
    assertEquals([fixture.updater.script.began, fixture.updater.script.requests], [[uuidOf(1)], 1]);
    assertEquals(await successor.stop(), 0);
  }));

Deno.test("the agent process runs replayed, replaced and busy intents at most once, and the newest wins", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    const { script } = fixture.updater;
    await fixture.intend(attemptOf(1));
    await waitUntil("the first", () => script.began.length === 1, 30_000);
    // Replaced by compare-and-set in the middle of the transaction, twice; and an old one replayed in between.
    await fixture.intend(attemptOf(2));
    await fixture.intend(attemptOf(1));
    await fixture.intend(attemptOf(3));
    await waitUntil("the deferral", async () => (await fixture.beat())?.deferred?.attemptId === uuidOf(3), 30_000);
    script.move("failed");
    await waitUntil("the newest", () => script.began.length === 2, 30_000);
    script.move("activating");
    script.move("committed");
    await fixture.untilPhase(uuidOf(3), "complete");
    await fixture.intend(attemptOf(1));
    await fixture.untilPhase(uuidOf(1), "failed");
    await fixture.intend(attemptOf(4));
    await waitUntil("the last", () => script.began.length === 3, 30_000);
    assertEquals(script.began, [1, 3, 4].map(uuidOf));
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("the agent process removes nothing without proof when its desired state is emptied or recreated", () =>
  ProcessDevice.use(async (fixture) => {
    const desire = async (generation: number, ...digits: number[]) => {
      for (const deploymentId of digits.map(uuidOf)) {
        const entry = { schema: 1, deploymentId, name: "web", generation: 1 };
        await fixture.put(BUCKETS.desiredState, `${DEVICE_ID}.${deploymentId}`, entry);
      }
      const count = { schema: 1, generation, entries: digits.length, updatedAt: new Date().toISOString() };
      await fixture.put(BUCKETS.desiredState, `${DEVICE_ID}._generation`, count);
    };
    const blocked = (text: string) =>
      waitUntil(text, async () => (await fixture.beat())?.blocked?.includes(text) === true, 30_000);
    const unblocked = (entries: number) =>
      waitUntil(`${entries} entries`, async () => {
        const counts = agent.output.split("\n").filter((line) => line.includes("desired state changed"));
        const last = JSON.parse(counts.at(-1) ?? "{}");
        return (await fixture.beat())?.blocked === undefined && last.entries === entries && last.kept === 0;
      }, 30_000);
    await desire(1, 1, 2, 3);
    const agent = await fixture.startReady();
    await unblocked(3);
    const bucket = await fixture.operator.bucket(BUCKETS.desiredState);
    for (const token of ["_generation", uuidOf(1), uuidOf(2), uuidOf(3)]) await bucket.delete(`${DEVICE_ID}.${token}`);
    await blocked("removing nothing because the device's generation is missing");
    await desire(2, 1, 2, 3);
    await waitUntil("unblocked", async () => (await fixture.beat())?.blocked === undefined, 30_000);
    await fixture.operator.deleteBucket(BUCKETS.desiredState);
    await fixture.ensureBuckets();
    await blocked("removing nothing because the device's generation is missing");
    await desire(3, 1, 4);
    await unblocked(2);
    assertEquals(agent.code, undefined);
    assertEquals(await agent.stop(), 0);
  }));

Deno.test("the agent's self-test passes beside a live agent, and publishes nothing", () =>
  ProcessDevice.use(async (fixture) => {
    const agent = await fixture.startReady();
    await waitUntil("step ready", async () => (await fixture.info())?.step === "ready");
    const info = await fixture.info();
    const test = fixture.start("--self-test");
    assertEquals(await test.end(), 0, test.output);
    const { checks, passed } = report(test.output);
    assertEquals(passed, true);
    const names = ["config", "podman", "clock", "nats", "buckets", "keys", "updater", "snapshot"];
    assertEquals(checks.map(({ name }) => name), names);
    assertEquals(checks.filter(({ result }) => result !== "ok").map(({ name }) => name), ["podman"]);
    assertEquals(await fixture.info(), info);
    assertEquals(agent.code, undefined);
    await agent.stop();
  }));

Deno.test("the agent's self-test distinguishes environment failures from its own", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.updater.stop();
    await fixture.operator.deleteBucket(BUCKETS.desiredState);
    const test = fixture.start("--self-test");
    assertEquals(await test.end(), 1);
    const failed = report(test.output).checks.filter(({ result }) => result === "failed");
    assertEquals(failed.map(({ name, failureClass }) => `${name} ${failureClass}`), [
      "buckets environment",
      "updater environment",
    ]);
    await fixture.configure({ nats: { servers: [] } });
    const broken = fixture.start("--self-test");
    assertEquals(await broken.end(), 1);
    const checks = report(broken.output).checks;
    assertEquals(checks[0]?.failureClass, "version");
    assertEquals(checks.filter(({ result }) => result === "skipped").length, checks.length - 2);
  }));

Deno.test("the agent's self-test reports a missing or unreadable file as an environment failure", () =>
  ProcessDevice.use(async (fixture) => {
    const config = async () => {
      const test = fixture.start("--self-test");
      assertEquals(await test.end(), 1);
      const { failureClass, name, result } = report(test.output).checks[0] ?? {};
      return `${name} ${result} ${failureClass}`;
    };
    const secret = `${fixture.root}/etc/harmony-fleet/password`;
    await Deno.chmod(secret, 0o644);
    assertEquals(await config(), "config failed environment");
    await Deno.remove(secret);
    assertEquals(await config(), "config failed environment");
    await Deno.remove(fixture.configPath);
    assertEquals(await config(), "config failed environment");
    await Deno.writeTextFile(fixture.configPath, "{", { mode: 0o640 });
    assertEquals(await config(), "config failed version");
  }));

Deno.test("the agent's self-test reports an environment failure if NATS stays down", () =>
  ProcessDevice.use(async (fixture) => {
    await fixture.configure({ bounds: SHORT_WINDOW });
    await fixture.nats.kill9();
    const test = fixture.start("--self-test");
    assertEquals(await test.end(), 1);
    const nats = report(test.output).checks.find(({ name }) => name === "nats");
    assertEquals([nats?.result, nats?.failureClass], ["failed", "environment"]);
    assertMatch(nats?.reason ?? "", /^network: /);
  }));
