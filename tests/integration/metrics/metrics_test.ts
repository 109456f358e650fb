import { assert, assertEquals, assertThrows } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { silentLogger } from "../../../lib/log.ts";
import { listen } from "../../../operator/metrics/listener.ts";
import { Monitor } from "../../../operator/metrics/monitor.ts";
import { ScrapedFleet } from "../../../testing/operator/scraped_fleet.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { samplesOf } from "../../../testing/servers/prometheus/promtool.ts";
import { withConfig } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { startChild } from "../../../testing/child_process.ts";
import { fromSource } from "../../../testing/builds/from_source.ts";

async function ask(port: number, path: string, method = "GET"): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { method });
  return `${response.status} ${await response.text()}`.trim();
}

Deno.test("fleet-operator stays healthy without NATS, but is ready and reports the fleet only with it", async () => {
  const server = await startNatsServer();
  await using _server = { [Symbol.asyncDispose]: () => server.stop() };
  await server.kill9();
  const bounds = { natsReconnectMinMs: 20, natsReconnectMaxMs: 100 };
  await withConfig({ nats: { servers: [server.url] }, fleetSize: 10, metrics: { port: 0 }, bounds }, async (path) => {
    const operator = startChild({ command: fromSource("fleet-operator", ["--config", path]) });
    await using _operator = { [Symbol.asyncDispose]: async () => assertEquals(await operator.end("SIGTERM"), 0) };
    const port = Number(
      await waitUntil(
        "the port",
        () => /serving metrics.*127\.0\.0\.1\W+port\D+(\d+)/.exec(operator.stderr)?.[1],
        60_000,
      ),
    );
    const expect = async (readiness: string, values: unknown[]) => {
      await waitUntil(readiness, async () => await ask(port, "/readyz") === readiness, 60_000, 50);
      assertEquals(await ask(port, "/healthz"), "200 ok");
      const samples = samplesOf(await ask(port, "/metrics"));
      assertEquals(["nats_connected", "operator_ready", "silent_sites"].map((name) => samples.get(name)), values);
    };
    for (let outage = 0; outage < 2; outage++) {
      await expect("503 waiting for NATS", [0, 0, undefined]);
      await server.restart();
      await expect("200 ok", [1, 1, 0]);
      await server.kill9();
    }
  });
});

Deno.test("the listener refuses other paths and methods, names a port in use, and waits for no client", async () => {
  await using listener = listen({ port: 0 }, new Monitor(), silentLogger);
  const { port } = listener;
  using stalled = await Deno.connect({ hostname: "127.0.0.1", port });
  await stalled.write(new TextEncoder().encode("GET /metrics HTTP/1.1\r\n"));
  assertEquals(await ask(port, "/healthz?verbose", "HEAD"), "200");
  assertEquals(await ask(port, "/"), "404 not found: try /healthz, /readyz or /metrics");
  assertEquals(await ask(port, "/metrics", "POST"), "405 method not allowed");
  assertThrows(
    () => listen({ port }, new Monitor(), silentLogger),
    FleetError,
    `metrics.port ${port}: Address already in use`,
  );
  await listener[Symbol.asyncDispose]();
});

Deno.test("the metrics of a working fleet", async (t) => {
  await using fleet = await ScrapedFleet.open();
  const { world } = fleet;
  await fleet.addDevices(3, "complete", { site: "harbour" });
  await fleet.addDevices(1, "rolled-back");
  await fleet.startOperator();
  await fleet.until({ operator_ready: 1 });
  await world.release("stable");
  await world.deployment("web");
  const report = await fleet.startRun("patch", 4);
  await report("device-0", "succeeded");
  const gauges = {
    'devices{liveness="online"}': 4,
    'unpatched_devices{days="30"}': 3,
    "never_patched_devices": 3,
    'release_devices{release="stable",state="current"}': 3,
    'release_recent_devices{release="stable",outcome="succeeded"}': 3,
    'release_recent_devices{release="stable",outcome="failed"}': 1,
    'deployment_devices{deployment="web",state="pending"}': 4,
    'run_devices{run="patch",state="succeeded"}': 1,
  };
  await fleet.until(gauges);

  await t.step("time each upgrade once, even if its status is published again", async () => {
    const statuses = await world.bus.bucket(BUCKETS.upgradeStatus);
    const revision = await statuses.put("device-0", (await statuses.get("device-0"))?.value ?? new Uint8Array());
    const cached = () => world.operators[0]?.state.fleet.device("device-0")?.documents[BUCKETS.upgradeStatus];
    await waitUntil("the status", () => cached()?.revision === revision);
    await report("device-0", "succeeded");
    await report("device-1", "failed");
    await fleet.until({
      'upgrade_duration_seconds_count{outcome="complete"}': 3,
      'agent_gap_seconds_count{outcome="rolled_back"}': 1,
      'system_upgrade_duration_seconds_count{outcome="succeeded"}': 1,
      'system_upgrade_duration_seconds_count{outcome="failed"}': 1,
    });
  });

  await t.step("name no device or healthy site", async () => {
    const scrape = await fleet.scrape();
    assert(!/device-\d|harbour/.test(scrape), scrape);
  });

  await t.step("are the same on an operator that starts later, which times no old upgrade", async () => {
    await fleet.startOperator();
    await fleet.until({ ...gauges, 'upgrade_duration_seconds_count{outcome="complete"}': 0 });
  });

  await t.step("forget old failures and deleted resources", async () => {
    await fleet.until({ 'release_recent_devices{release="stable",outcome="failed"}': 0 }, 62);
    await world.store.delete("AgentRelease", "stable");
    await world.store.delete("FleetDeployment", "web");
    await world.store.delete("TaskRun", "patch");
    await waitUntil("their series to go", async () => !/"(stable|web|patch)"/.test(await fleet.scrape()));
  });
});
