import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { NatsServerFacts } from "../../../lib/bus/admin/server_facts.ts";
import { bytes } from "../../../testing/bytes.ts";
import { asAdmin, fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startGeneratedCluster } from "../../../testing/fleetctl/generated_cluster.ts";
import { eventually, eventuallyByCommand, testWithCluster } from "../../../testing/servers/nats/nats_cluster.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const BUCKET = BUCKETS.deviceHeartbeat;
const SPECS = BUCKET_SPECS.filter(({ name }) => name === BUCKET);

testWithCluster("two servers take heartbeats after a power cut, and an empty server replaces the third", async () => {
  await using folder = await tempFolder();
  await using cluster = await startGeneratedCluster(folder.dir);
  const { admin, servers } = cluster;
  const facts = new NatsServerFacts(admin.core, new Set());
  const heartbeats = `${asAdmin(cluster)} nats heartbeats`;
  const ensure = () => eventually("the bucket", () => admin.ensureBuckets(SPECS, 10, 3).then(() => true));
  const beat = () => eventually("a heartbeat", async () => await (await admin.bucket(BUCKET)).put("d1", bytes("{}")));
  const allCurrent = async () => (await facts.replicas(BUCKET)).filter(({ isCurrent }) => isCurrent).length === 2;
  await ensure();
  await beat();
  await eventually("the replicas", allCurrent);

  for (const server of servers) await server.kill9();
  await Promise.all(servers.slice(0, 2).map((server) => server.restart()));
  await beat();
  await eventuallyByCommand("a refusal", () => fails(`${heartbeats} memory`, 4, "all 3 servers").then(() => true));

  await Deno.remove(`${cluster.dir}/data/nats-3`, { recursive: true });
  await servers[2]?.restart();
  await eventually("the new server's replica", allCurrent);

  // An older operator needs the bucket in memory, and today's operator leaves it there.
  assertStringIncludes(await eventuallyByCommand("the move", () => succeeds(`${heartbeats} memory`)), "in memory");
  await ensure();
  await beat();
  assert(await facts.isReplicatedInMemory(BUCKET));
  await eventuallyByCommand("the move back", () => succeeds(`${heartbeats} disk`));
  await beat();
  assertEquals(await facts.isReplicatedInMemory(BUCKET), false);
});
