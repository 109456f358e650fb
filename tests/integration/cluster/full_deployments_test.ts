import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { workloadVersion } from "../../../contracts/deployments/deployment_rollout.ts";
import { openStore } from "../../../fleet/access/open_store.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { text } from "../../../testing/conformance/bus_subject.ts";
import { asAdmin, fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { fillBuckets, SMALL_SPECS } from "../../../testing/operator/full_buckets.ts";
import { type BrokerAccess, InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { workloadOfSize } from "../../../testing/samples/operator_samples.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import {
  eventually,
  NatsCluster,
  PASSWORD,
  RECOVERY_TIMEOUT_MS,
  testWithCluster,
} from "../../../testing/servers/nats/nats_cluster.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const PATIENT = { leaderWaitMs: RECOVERY_TIMEOUT_MS, requestTimeoutMs: 30_000, watchHeartbeatMs: 5_000 };
const DEVICES = ["d1", "d2", "d3"];

/** @param admin The options that connect `fleetctl` */
async function runOnFullBuckets(t: Deno.TestContext, broker: BrokerAccess, admin: string): Promise<void> {
  const replicas = broker.replicas ?? 1;
  await using fleet = await InProcessFleet.open(broker);
  const { bus } = fleet;
  await bus.ensureBuckets(SMALL_SPECS, 1, replicas);
  await fleet.operator({
    buckets: { specs: SMALL_SPECS, fleetSize: 1, replicas },
    store: await openStore({ bus, space: bus.space }),
  });
  for (const id of DEVICES) {
    fleet.device(id, { workloads: { enabled: true, schema: 4 } });
    fleet.workloads(id);
    await fleet.groups(id, ["edge"]);
  }
  /** Writes to the store without any check, as `kubectl` does. */
  const deploy = (name: string, sizeKiB: number, tag: number) =>
    fleet.deployment(name, { podmanV0: workloadOfSize(sizeKiB, tag), soakSeconds: 0 });
  const desired = await bus.bucket(BUCKETS.desiredState);
  /** The version of each entry that a generation counts. */
  const versionsOn = async (id: string) => {
    const documents = [...(await snapshotMap(desired, `${id}.>`)).values()].map((entry) =>
      JSON.parse(text(entry) ?? "")
    );
    const entries = documents.filter(({ name }) => name !== undefined);
    const isCounted = documents.some((document) => document.entries === entries.length);
    return isCounted ? Object.fromEntries(entries.map(({ name, version }) => [name, version])) : {};
  };
  const untilAllHave = (name: string, version: string | undefined) =>
    eventually(`${name} at ${version}`, async () => {
      const all = await Promise.all(DEVICES.map(versionsOn));
      return all.every((versions) => versions[name] === version && versions.other !== undefined);
    }, 60_000);
  const untilStable = (name: string, generation: number) =>
    fleet.untilDeployment(name, { lastGoodGeneration: generation, ready: DEVICES.length }, 60_000);
  await using temp = await tempFolder();
  const setSecret = async (value: string) => {
    await Deno.writeTextFile(`${temp.dir}/pin`, value);
    await succeeds(`${admin} secret set pin --group edge --from-file ${temp.dir}/pin`);
  };
  const delivered = await bus.bucket(BUCKETS.deviceSecrets);
  const untilDelivered = (count: number) =>
    eventually(`${count} delivered secrets`, async () => {
      const keys = (await snapshotMap(delivered, ">")).keys();
      return keys.filter((key) => !key.startsWith("_filler")).toArray().length === count;
    }, 60_000);
  await deploy("other", 1, 1);
  await deploy("old", 1, 1);
  await deploy("shop", 60, 1);
  await untilStable("shop", 1);
  await deploy("shop", 1, 2);
  await untilStable("shop", 2);
  await deploy("kiosk", 120, 1);
  await untilStable("kiosk", 1);

  await t.step("an undo delivers its secret although the bucket for delivered secrets is full", async () => {
    await setSecret("first");
    const containers = [{ name: "app", image: "registry.example/app:1", secrets: [{ name: "pin", env: "PIN" }] }];
    await fleet.deployment("till", { podmanV0: { containers }, soakSeconds: 0 });
    await untilDelivered(DEVICES.length);
    await untilStable("till", 1);
    await deploy("till", 1, 1);
    await untilDelivered(0);
    await untilStable("till", 2);
    await fillBuckets(bus, [BUCKETS.deviceSecrets]);
    await succeeds(`${admin} deployment undo till --yes`);
    await untilDelivered(DEVICES.length);
    await untilStable("till", 3);
  });

  await t.step("a secret can be undone and deleted although its bucket is full", async () => {
    await setSecret("second");
    for (const verb of ["undo", "delete"]) {
      await fillBuckets(bus, [BUCKETS.secrets]);
      await succeeds(`${admin} secret ${verb} pin --group edge --yes`);
    }
  });

  await t.step("a deployment that does not fit waits, and status names the bucket", async () => {
    await fillBuckets(bus, [BUCKETS.desiredState]);
    await deploy("large", 100, 1);
    await eventually(
      "the operator's complaint",
      () => Promise.resolve(fleet.lines.some((line) => line.includes("E_BUS_FULL"))),
    );
    await fails(`${admin} status`, 11, "bucket/desired-state", "--fleet-size");
    assertEquals((await bus.space.usage(BUCKETS.desiredState)).maxBytes, 600_000);
  });

  await t.step("an undo to a larger workload reaches every device although all buckets are full", async () => {
    await fillBuckets(bus);
    assertStringIncludes(await succeeds(`${admin} deployment undo shop --yes`), "goes back");
    await untilAllHave("shop", workloadVersion(workloadOfSize(60, 1)));
    await untilStable("shop", 3);
  });

  await t.step("the space that the undo has added does not go to the deployment that waits", async () => {
    const { maxBytes, usedBytes } = await bus.space.usage(BUCKETS.desiredState);
    assert(maxBytes - usedBytes > 300_000);
    for (const id of DEVICES) assertEquals((await versionsOn(id)).large, undefined);
  });

  await t.step("another image of the same size reaches every device", async () => {
    await fillBuckets(bus, [BUCKETS.desiredState]);
    await deploy("old", 1, 2);
    await untilAllHave("old", workloadVersion(workloadOfSize(1, 2)));
  });

  await t.step("a deletion removes the entries and the records although all buckets are full", async () => {
    await fillBuckets(bus);
    await succeeds(`${admin} delete deployment old --yes`);
    await untilAllHave("old", undefined);
    const records = await bus.bucket(BUCKETS.releaseRollout);
    await eventually("the records' removal", async () => (await snapshotMap(records, "*.old")).size === 0);
  });

  await t.step("an undo and a deletion reach devices whose reports find no room", async () => {
    await deploy("kiosk", 1, 2);
    await untilStable("kiosk", 2);
    await fillBuckets(bus, [BUCKETS.deploymentStatus]);
    await succeeds(`${admin} deployment undo kiosk --yes`);
    await untilAllHave("kiosk", workloadVersion(workloadOfSize(120, 1)));
    await succeeds(`${admin} delete deployment kiosk --yes`);
    await untilAllHave("kiosk", undefined);
    assertEquals((await bus.space.usage(BUCKETS.deploymentStatus)).maxBytes, 600_000);
  });
}

Deno.test("full buckets of a single server block no undo and no removal", async (t) => {
  await using plane = await startControlPlane();
  await runOnFullBuckets(t, { connect: () => plane.connect("operator", PATIENT) }, asAdmin(plane));
});

testWithCluster("full replicated buckets block no undo and no removal", async (t) => {
  await using cluster = await NatsCluster.start();
  await using temp = await tempFolder();
  await Deno.writeTextFile(`${temp.dir}/password`, PASSWORD, { mode: 0o600 });
  await cluster.ensureBuckets(BUCKET_SPECS, 1_000);
  const admin = `--server ${cluster.node("n0").server.url} --user operator --password-file ${temp.dir}/password`;
  await runOnFullBuckets(t, { replicas: 3, connect: () => cluster.connect(undefined, "operator", PATIENT) }, admin);
});
