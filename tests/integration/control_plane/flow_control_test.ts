import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { deliveryPrefix, DEVICE_API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { startClusterServer, testWithCluster } from "../../../testing/servers/nats/nats_cluster.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** With 64 KiB each, more than the server sends ahead of a reply to its flow control. */
const ENTRIES = 100;

testWithCluster("every login reads a large bucket from a server with the longer flow control subjects", async (t) => {
  await using plane = await startControlPlane({
    deviceIds: ["a"],
    start: (options) =>
      startClusterServer({ ...options, config: `${options?.config}\nfeature_flags: {js_ack_fc_v2: true}` }),
  });
  const operator = await plane.connect("operator");
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  const desired = await operator.bucket(BUCKETS.desiredState);
  await Promise.all(Array.from({ length: ENTRIES }, (_, index) => desired.put(`a.${index}`, new Uint8Array(65_536))));

  for (const role of ["operator", "dashboard"] as const) {
    await t.step(`the ${role} lists it`, async () => {
      const bucket = await (await plane.connect(role)).bucket(BUCKETS.desiredState);
      assertEquals((await snapshotMap(bucket, "a.*")).size, ENTRIES);
    });
  }

  // An agent asks for flow control only after it has lost a listing, so this step creates the consumer itself.
  await t.step("a device's replies reach the server", async () => {
    const { connection } = (await plane.connectDevice("a")).core;
    const inbox = `${deliveryPrefix("a")}.listing`;
    const replies: string[] = [];
    let received = 0;
    connection.subscribe(inbox, {
      callback: (_error, { data, reply = "" }) => {
        if (data.length > 0) received++;
        if (!reply.startsWith("$JS.FC.")) return;
        replies.push(reply);
        connection.publish(reply);
      },
    });
    const stream = streamName(desired.name);
    const filter = keySubject(desired.name, "a.>");
    const config = { filter_subject: filter, deliver_subject: inbox, ack_policy: "none", flow_control: true };
    await connection.request(
      `${DEVICE_API_PREFIX}.CONSUMER.CREATE.${stream}.a_1.${filter}`,
      JSON.stringify({ stream_name: stream, config: { ...config, name: "a_1", idle_heartbeat: 5e9 } }),
      { timeout: 30_000 },
    );
    await waitUntil("all entries", () => received === ENTRIES, 30_000);
    assert(replies.length > 0);
    for (const reply of replies) assertEquals(reply.split(".")[4], stream);
  });
});
