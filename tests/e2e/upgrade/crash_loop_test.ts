import { assertEquals, assertGreater } from "@std/assert";
import { BUCKETS, deviceKey } from "../../../contracts/buckets.ts";
import { serveEngine } from "../../../testing/fakes/engine_socket.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { Fleet } from "../../../testing/fleet/fleet.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Once the file exists, the agent dies with its first request for containers, which only its workload loop makes. */
function diesInWorkloadLoop(file: string): string {
  return `if (await Deno.stat(${JSON.stringify(file)}).catch(() => false)) {
    const stringify = JSON.stringify;
    JSON.stringify = (value, ...rest) => Array.isArray(value?.label) ? Deno.exit(70) : stringify(value, ...rest);
  }`;
}

Deno.test("a release takes back a committed agent that dies in its workload loop right after READY", async () => {
  await using folder = await tempFolder();
  const podmanSocket = `${folder.dir}/podman.sock`;
  await using _engine = serveEngine(new FakeEngine(), podmanSocket);
  await using fleet = await Fleet.start({ deviceIds: ["device-1"], changes: { "device-1": { podmanSocket } } });
  const device = fleet.device("device-1");
  const auth = { kind: "password", user: "operator", password: { value: fleet.operatorPassword } } as const;
  const connect = () => openTestBus(fleet.server, { auth });
  const world = await InProcessFleet.open({ connect, close: async () => {} });
  const release = async (version: string, prelude = "") => {
    const { sha256, sizeBytes, url } = await fleet.publish({ version, prelude });
    const artifacts = [{ arch: Deno.build.arch, form: "script" as const, url, sha256, maxBytes: sizeBytes }];
    await world.release("agent", { version, artifacts });
    await fleet.waitForStatus(device.id, version, (is) => is.phase === "complete" && is.targetVersion === version);
  };
  try {
    await world.operator();
    await world.groups(device.id, ["edge"]);
    const broken = `${folder.dir}/broken`;
    await release("1.1.0", diesInWorkloadLoop(broken));

    await Deno.writeTextFile(broken, "");
    Deno.kill(await waitUntil("the agent", () => device.agentPid()), "SIGKILL");
    const starts = `${device.paths.agentStateDirectory}/starts.json`;
    const crashes = async () => Number(/"crashes":(\d+)/.exec(await Deno.readTextFile(starts).catch(String))?.[1]);
    await waitUntil("a crash loop", async () => await crashes() >= 3, 60_000);
    assertEquals(await device.selectedVersion(), "1.1.0", "the updater leaves a committed agent alone");

    await release("1.0.0");
    assertEquals(await device.selectedVersion(), "1.0.0");
    const beat = await (await fleet.bus.bucket(BUCKETS.deviceHeartbeat)).get(deviceKey(device.id));
    assertGreater(JSON.parse(new TextDecoder().decode(beat?.value)).vitals.restarts, 3);
  } finally {
    await world.close();
  }
});
