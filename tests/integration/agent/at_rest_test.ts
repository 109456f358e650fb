import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { streamName } from "../../../contracts/subjects.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";

Deno.test("an idle agent process holds no consumer and sends only heartbeats", () =>
  ProcessDevice.use(async (fixture) => {
    const { operator } = fixture;
    await fixture.configure({ bounds: { natsWatchHeartbeatMs: 30_000 } });
    await fixture.startReady();
    let heartbeatsInARow = 0;
    const subscriptions = ["$KV.>", "$JS.API.>", "fleet.>"].map((subjects) =>
      operator.core.connection.subscribe(subjects, {
        callback(_error, { subject }) {
          heartbeatsInARow = subject === `$KV.device-heartbeat.${DEVICE_ID}` ? heartbeatsInARow + 1 : 0;
        },
      })
    );
    await waitUntil("nothing but heartbeats", () => heartbeatsInARow >= 10, 60_000);
    for (const subscription of subscriptions) subscription.unsubscribe();
    for (const { name } of BUCKET_SPECS) {
      await waitUntil(`no consumer of ${name}`, async () => (await operator.consumerNames(name)).length === 0);
    }
  }));

Deno.test("the consumer limit delays the agent's startup, but does not fail its self-test", () =>
  ProcessDevice.use(async (fixture) => {
    const { consumers, streams } = await fixture.operator.manager();
    const stream = streamName(BUCKETS.desiredState);
    const { config } = await streams.info(stream);
    await streams.delete(stream);
    await streams.add({ ...config, max_consumers: 1 });
    await consumers.add(stream, { durable_name: "occupant", ack_policy: "explicit" });

    await fixture.configure({ bounds: { natsRetryWindowMs: 8_000, startupRetryMs: 500 } });
    const refused = fixture.start("--self-test");
    assertEquals(await refused.end(), 0, refused.output);
    assertStringIncludes(refused.output, "maximum consumers limit reached");

    await fixture.configure();
    const agent = fixture.start();
    await waitUntil("a refusal", () => agent.statuses.some((status) => status.includes("maximum consumers")), 60_000);
    await consumers.delete(stream, "occupant");
    await agent.untilReady();
    // The running agent leaves the only consumer to its candidate.
    const candidate = fixture.start("--self-test");
    assertEquals([await candidate.end(), candidate.output.includes("maximum consumers")], [0, false]);
  }));
