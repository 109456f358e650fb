import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { BUILD_VERSION } from "../../../contracts/core/build_info.ts";
import { OPERATOR_INFO_KEY, operatorInfo } from "../../../contracts/resources/operator_info.ts";
import { ownFields } from "../../../fleet/resources/known_fields.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { connectAdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";
import { fromSource } from "../../../testing/builds/from_source.ts";
import { startChild } from "../../../testing/child_process.ts";
import { release } from "../../../testing/samples/operator_samples.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { withConfig } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const fleetOperator = await fromBundle("fleet-operator");

const BOUNDS = { natsReconnectMinMs: 20, natsReconnectMaxMs: 100, statusWriteIntervalMs: 20 };

const configFor = (url: string) => ({ nats: { servers: [url] }, fleetSize: 10, bounds: BOUNDS });
const connect = (url: string) => connectAdminBus({ servers: [url], name: "process-test", auth: { kind: "none" } });

Deno.test("fleet-operator waits for NATS, creates the buckets, works, and exits with 0 on SIGTERM", async () => {
  const server = await startNatsServer();
  await server.kill9();
  try {
    await withConfig(configFor(server.url), async (path) => {
      const operator = startChild({ command: fleetOperator(["--config", path]) });
      await waitUntil("the log", () => operator.stderr.includes("cannot connect to NATS yet"));
      await server.restart();
      await waitUntil("the operator", () => operator.stderr.includes("caches are synced"));
      const bus = await connect(server.url);
      await new ScriptedDevice(bus, "d1").publishInfo();
      const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
      await waitUntil("the device", () => store.get("Device", "d1"));
      const info = await (await bus.bucket(BUCKETS.resources)).get(OPERATOR_INFO_KEY);
      const recorded = operatorInfo(JSON.parse(new TextDecoder().decode(info?.value)), "");
      assertEquals(recorded, {
        version: BUILD_VERSION,
        form: "source",
        groupSource: "device-spec",
        capabilities: ["RebootV1", "ChangeWindowV1", "EmptyGroupDelayV1", "EntrySchemaV6"],
        ...ownFields(),
      });
      await bus.close();
      assertEquals(await operator.end("SIGTERM"), 0);
      assertStringIncludes(operator.stderr, "operator stopped");
      assertEquals(operator.stdout, "");
    });
  } finally {
    await server.stop();
  }
});

Deno.test("fleet-operator exits with 0 on SIGTERM while it waits for NATS", async () => {
  await withConfig(configFor("nats://127.0.0.1:1"), async (path) => {
    const operator = startChild({ command: fleetOperator(["--config", path]) });
    await waitUntil("the log", () => operator.stderr.includes("cannot connect to NATS yet"));
    assertEquals(await operator.end("SIGTERM"), 0);
  });
});

Deno.test("fleet-operator --observe prints what it would write, and writes nothing", async () => {
  const server = await startNatsServer();
  const bus = await connect(server.url);
  try {
    // As an earlier operator left them: previewing an upgrade is what this mode is for.
    await bus.ensureBuckets(BUCKET_SPECS.filter(({ name }) => name !== BUCKETS.releaseRollout), 10, 1);
    const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
    await store.create("Device", { name: "d1", labels: {}, spec: { groups: ["edge"] } });
    await store.create("AgentRelease", { name: "stable", labels: {}, spec: release({ name: "stable" }).spec });
    await new ScriptedDevice(bus, "d1").publishInfo();
    await new ScriptedDevice(bus, "d2").publishInfo();
    const before = [await store.list("Device"), await store.list("AgentRelease")];
    await withConfig(configFor(server.url), async (path) => {
      const operator = startChild({ command: fleetOperator(["--config", path, "--observe"]) });
      const writes = () =>
        operator.stdout.split("\n").filter((line) => line !== "").map((line) => {
          const { write, name, attempt } = JSON.parse(line);
          return `${write} ${name} ${attempt?.targetVersion ?? ""}`.trim();
        });
      // A status is printed again once the rollout has its rule.
      await waitUntil("four writes", () => new Set(writes()).size >= 4);
      assertEquals([...new Set(writes())].sort(), [
        "createDevice d2",
        "writeAttempt d1 1.1.0",
        "writeDeviceStatus d1",
        "writeReleaseStatus stable",
      ]);
      assertEquals(await operator.end("SIGINT"), 0);
    });
    assertEquals([await store.list("Device"), await store.list("AgentRelease")], before);
    assertEquals(await (await bus.bucket(BUCKETS.upgradeIntent)).get("d1"), null);
  } finally {
    await bus.close();
    await server.stop();
  }
});

Deno.test("fleet-operator names every problem of its configuration and exits with 78", async () => {
  await withConfig({ nats: { servers: [] }, replicas: 2 }, async (path) => {
    const operator = startChild({ command: fleetOperator(["--config", path]) });
    assertEquals(await operator.end(), 78);
    for (const field of ["nats.servers", "replicas"]) assertStringIncludes(operator.stderr, field);
  });
});

Deno.test("fleet-operator does not start on a bucket that it cannot repair", async () => {
  const server = await startNatsServer();
  const bus = await connect(server.url);
  try {
    const wrong = BUCKET_SPECS.map((spec) => ({ ...spec, storage: "memory" as const }));
    await bus.ensureBuckets(wrong, 10, 1);
    await withConfig(configFor(server.url), async (path) => {
      const operator = startChild({ command: fleetOperator(["--config", path]) });
      assert(await operator.end() !== 0);
      assertStringIncludes(operator.stderr, "E_BUS_BUCKET_CONFLICT");
    });
  } finally {
    await bus.close();
    await server.stop();
  }
});

Deno.test("fleet-operator prints its version and help", async () => {
  const version = startChild({ command: fromSource("fleet-operator", ["--version"]) });
  assertEquals([await version.end(), version.stdout, version.stderr], [
    0,
    "fleet-operator 0.0.0-unbuilt (source)\n",
    "",
  ]);
  const help = startChild({ command: fleetOperator(["--help"]) });
  assertEquals(await help.end(), 0);
  assertStringIncludes(help.stdout, "--observe");
  const wrong = startChild({ command: fleetOperator(["--nope"]) });
  assertEquals([await wrong.end(), wrong.stdout], [64, ""]);
});
