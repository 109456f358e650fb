/** Workloads of a whole agent in this process: everything is real but the broker, the updater and the engine. */
import { assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { StartupError } from "../../../agent/lifecycle/readiness.ts";
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../../contracts/deployments/entry_schema.ts";
import { exitCodeOf } from "../../../lib/program.ts";
import { attemptOf, uuidOf } from "../../../testing/samples/agent_samples.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument, IMAGE } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";

interface Setting {
  readonly fixture: InProcessDevice;
  readonly engine: FakeEngine;
  readonly desired: DesiredStateWriter;
}

function workloadTest(name: string, test: (setting: Setting) => Promise<void>): void {
  Deno.test(`an agent with workloads: ${name}`, () =>
    InProcessDevice.use(async (fixture) => {
      const engine = new FakeEngine();
      engine.images.add(IMAGE);
      await test({ fixture, engine, desired: new DesiredStateWriter(fixture.operator) });
    }));
}

const APP = containerOf("app");

workloadTest("runs what is desired, follows its changes, and cleans up", async ({ desired, engine, fixture }) => {
  await desired.write([entryDocument(1, [APP])]);
  const life = fixture.start({ engine });
  const said = () => life.notifier.statuses.join("\n");
  await untilReported(fixture.operator, ["web-1 1 ready"]);
  assertStringIncludes(said(), "[podman] connecting to Podman");
  await desired.write([entryDocument(1, [containerOf("app", { env: { A: "1" } })], 2), entryDocument(2, [APP])]);
  await untilReported(fixture.operator, ["web-1 2 ready", "web-2 1 ready"]);
  await desired.write([entryDocument(2, [APP])]);
  await untilReported(fixture.operator, ["web-2 1 ready"]);
  assertEquals(engine.all.map(({ name }) => name), ["web-2.app"]);
  await life.stop();
  assertEquals(engine.all.map(({ phase }) => phase), ["running"]);
});

workloadTest("looks after its containers while it waits for anything to become READY", async (setting) => {
  const { desired, engine, fixture } = setting;
  await desired.write([entryDocument(1, [containerOf("app", { restartPolicy: "unless-stopped" })])]);
  const first = fixture.start({ engine });
  await untilReported(fixture.operator, ["web-1 1 ready"]);
  await first.stop();
  engine.powerCut();
  fixture.updaterAway = true;
  const life = fixture.start({ engine });
  await waitUntil("the container's start", () => engine.named("web-1.app")?.phase === "running");
  assertEquals(life.notifier.ready, false);
  fixture.updaterAway = false;
  await fixture.ready(life);
  await life.stop();
});

workloadTest("takes no further workload of the new schema until its upgrade is committed", async (setting) => {
  const { desired, engine, fixture } = setting;
  const longStop = (digit: number, generation = 1) => ({
    ...entryDocument(digit, [containerOf("app", { stopTimeoutSeconds: 600 })], generation),
    schema: DESIRED_ENTRY_SCHEMA_NEWEST,
  });
  await desired.write([longStop(1), entryDocument(2, [APP])]);
  const previous = fixture.start({ engine });
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready"]);
  await previous.stop();
  const before = engine.all;

  fixture.updater.place(attemptOf(1, { targetVersion: fixture.facts.version }), "activating");
  await desired.write([longStop(1), longStop(2, 2), longStop(3), entryDocument(4, [APP])]);
  const life = fixture.start({ engine });
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready", "web-4 1 ready"]);
  assertEquals(engine.all.filter(({ name }) => name !== "web-4.app"), before);
  fixture.updater.move("committed");
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 2 ready", "web-3 1 ready", "web-4 1 ready"]);

  const schemaInUse = async () => (await fixture.info())?.workloads?.schemaInUse;
  assertEquals(await schemaInUse(), DESIRED_ENTRY_SCHEMA_NEWEST);
  await desired.write([entryDocument(1, [APP], 2)]);
  await waitUntil("the new schema to be out of use", async () => await schemaInUse() === undefined);
  await life.stop();
});

workloadTest("an emptied bucket, a lost generation and an interrupted snapshot remove nothing", async (setting) => {
  const { desired, engine, fixture } = setting;
  const both = [entryDocument(1, [APP]), entryDocument(2, [APP])];
  await desired.write(both);
  let life = fixture.start({ engine });
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready"]);
  const before = engine.all;
  const blocked = async () => (await fixture.beat())?.blocked ?? "";
  await desired.empty();
  await waitUntil("blocked", async () => (await blocked()).includes("removing nothing"));
  // After a restart the agent knows only the empty bucket.
  await life.stop();
  // Changes that arrive together share a pass, so only the regular passes are sure to come.
  fixture.config = { ...fixture.config, bounds: { ...fixture.config.bounds, workloadResyncMs: 200 } };
  life = fixture.start({ engine });
  await fixture.ready(life);
  // One entry of two: the rest is still on its way, or was lost.
  await desired.writeGeneration(2);
  await desired.writeEntry(entryDocument(1, [APP]));
  const looks = () => engine.calls.filter((call) => call === "list").length;
  const looksBefore = looks();
  await waitUntil("a look at what is left", () => looks() > looksBefore + 1);
  await desired.write(both);
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready"]);
  await waitUntil("unblocked", async () => (await blocked()) === "");
  assertEquals(engine.all, before);
  await life.stop();
});

workloadTest("reports an entry that it cannot carry out", async ({ desired, engine, fixture }) => {
  await desired.write([
    { schema: 1, deploymentId: uuidOf(1), name: "other", generation: 1, wasmV3: {} },
    { ...entryDocument(2, [APP], 4), schema: 99 },
    entryDocument(3, [{ ...APP, image: "no-registry" }]),
    entryDocument(4, [APP]),
    entryDocument(5, [containerOf("app", { volumes: [{ type: "bind", source: "/etc/harmony-fleet", target: "/e" }] })]),
  ]);
  const life = fixture.start({ engine });
  const reported = await untilReported(fixture.operator, [
    "other 1 failed UnknownWorkload",
    "web-2 4 failed UnknownWorkload",
    "web-3 1 failed InvalidWorkload",
    "web-4 1 ready",
    "web-5 1 failed InvalidWorkload",
  ]);
  const errors = reported.map(({ error = "", name }) => `${name}: ${error}`).join("\n");
  assertStringIncludes(
    errors,
    `web-2: the entry has schema 99, this agent supports up to ${DESIRED_ENTRY_SCHEMA_NEWEST}`,
  );
  assertMatch(errors, /web-3: podmanV0\.containers\[0\]\.image: /);
  assertMatch(errors, /web-5: podmanV0\.containers\[0\]\.volumes\[0\]\.source: \/etc\/harmony-fleet, which no /);
  assertEquals(engine.all.map(({ name }) => name), ["web-4.app"]);
  await life.stop();
});

workloadTest("reports on every deployment that Podman is not configured", async ({ desired, fixture }) => {
  await desired.write([entryDocument(1, [APP])]);
  const life = fixture.start();
  await untilReported(fixture.operator, ["web-1 1 failed PodmanDisabled"]);
  await desired.write([]);
  await untilReported(fixture.operator, []);
  await life.stop();
});

workloadTest("waits visibly for Podman, and becomes READY when it appears", async (setting) => {
  const { desired, engine, fixture } = setting;
  await desired.write([entryDocument(1, [APP])]);
  engine.away = true;
  const life = fixture.start({ engine });
  await waitUntil("device info", async () => {
    const info = await fixture.info();
    return info?.step === "podman" && info.blocked?.includes("nothing is listening on the socket") === true;
  });
  assertEquals(life.notifier.ready, false);
  engine.away = false;
  await untilReported(fixture.operator, ["web-1 1 ready"]);
  await life.stop();
});

workloadTest("a lasting Podman outage is an environment failure", async ({ engine, fixture }) => {
  fixture.setRetryWindow(400);
  engine.away = true;
  const life = fixture.start({ engine });
  const error = await assertRejects(() => life.ended, StartupError);
  assertEquals([error.step, error.failureClass, exitCodeOf(error)], ["podman", "environment", 75]);
  assertMatch(life.notifier.statuses.at(-1) ?? "", /^\[podman\] Cannot version: nothing is listening/);
});

workloadTest("nothing is changed before READY", async ({ desired, engine, fixture }) => {
  await desired.write([entryDocument(1, [APP])]);
  fixture.updaterAway = true;
  const life = fixture.start({ engine });
  await waitUntil(
    "the wait for the updater",
    () => life.notifier.statuses.some((text) => text.startsWith("[updater]")),
  );
  assertEquals(engine.calls.filter((call) => call !== "version"), []);
  fixture.updaterAway = false;
  await untilReported(fixture.operator, ["web-1 1 ready"]);
  await life.stop();
});
