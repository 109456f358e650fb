import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import type { Labels } from "../../../fleet/resources/kind.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import type { OutputFormat } from "../../render/output.ts";
import { watchCommand } from "./watch.ts";

interface Watch {
  readonly terminal: MemoryTerminal;
  end(): Promise<number>;
}

function watch(
  fleet: MemoryFleet,
  kind: "Device" | "AgentRelease" | "TaskRun",
  options: { output?: OutputFormat; names?: string[]; selector?: Labels } = {},
): Watch {
  const { output = "table", names = [], selector = {} } = options;
  const terminal = new MemoryTerminal();
  const stop = new AbortController();
  const work = watchCommand(
    { kind, names, selector, output },
    { fleet: fleet.access, terminal },
    stop.signal,
  );
  return {
    terminal,
    end: () => {
      stop.abort();
      return work;
    },
  };
}

async function setStatus(
  fleet: MemoryFleet,
  name: string,
  changes: Parameters<typeof sampleDeviceStatus>[0],
): Promise<void> {
  const stored = await fleet.store.get("Device", name);
  await fleet.store.replaceStatus("Device", name, sampleDeviceStatus(changes), stored?.metadata.resourceVersion ?? "");
}

Deno.test("watch lists resources, prints each change, and exits with 0", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("device-2", ["edge"]);
  await fleet.device(
    "device-1",
    ["edge"],
    sampleDeviceStatus({ desiredRelease: "agent-1-1", desiredReason: "Pending" }),
  );
  await fleet.report(BUCKETS.deviceHeartbeat, "device-1", sampleHeartbeat("device-1"), 3_000);
  const { terminal, end } = watch(fleet, "Device");
  await terminal.shows("device-2");
  await setStatus(fleet, "device-1", { desiredRelease: "agent-1-1", desiredReason: "UpToDate", agentVersion: "1.1.0" });
  await terminal.shows("UpToDate");
  await fleet.store.delete("Device", "device-2");
  await terminal.shows("deleted");
  assertEquals(await end(), 0);
  await assertGolden("fleetctl/watch_devices.txt", terminal.stdout);
});

for (const names of [[], ["a", "b"]]) {
  const which = names.length === 0 ? "all devices" : "named devices";
  Deno.test(`a watch of ${which} shows their current containers without a consumer for each row`, async () => {
    const fleet = await MemoryFleet.open();
    for (const name of ["a", "b"]) await fleet.device(name, ["edge"], sampleDeviceStatus());
    await fleet.deployment("web");
    const deploymentId = await fleet.uidOf("web");
    const key = `a.${deploymentId}`;
    const report = (image: string) => {
      const containers = [{ name: "app", state: "running", image }];
      const status = { schema: 1, deviceId: "a", deploymentId, phase: "ready", since: ago(0), updatedAt: ago(0) };
      return fleet.reportAt(BUCKETS.deploymentStatus, key, { ...status, containers }, 0);
    };
    await report("registry.example/app:0");
    const { terminal, end } = watch(fleet, "Device", { names });
    await terminal.shows("app:0");
    // The broker in memory needs only one turn of the event loop to bring the watch up to date.
    await new Promise((resolve) => setTimeout(resolve));
    // Any further snapshot would end the command with an error.
    fleet.bus.breakNextSnapshot = true;
    for (const tag of [1, 2, 3]) {
      await report(`registry.example/app:${tag}`);
      await setStatus(fleet, "a", { agentVersion: `1.${tag}.0` });
      await terminal.shows(`app:${tag}`);
    }
    await (await fleet.bus.bucket(BUCKETS.deploymentStatus)).delete(key);
    await setStatus(fleet, "a", { agentVersion: "9.0.0" });
    await terminal.shows("9.0.0");
    assert(!terminal.stdout.trimEnd().split("\n").at(-1)?.includes("app:"));
    assertEquals([await end(), fleet.bus.breakNextSnapshot], [0, true]);
  });
}

Deno.test("watch filters by name and label, and drops a resource that loses its label", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("a", [], undefined, { site: "lab" });
  await fleet.device("b", [], undefined, { site: "lab" });
  await fleet.device("c", []);
  const { terminal, end } = watch(fleet, "Device", { output: "json", names: ["a", "c"], selector: { site: "lab" } });
  await terminal.shows('"current"');
  const stored = await fleet.store.get("Device", "a");
  await fleet.store.replace(
    "Device",
    { name: "a", labels: {}, spec: { groups: [] } },
    stored?.metadata.resourceVersion ?? "",
  );
  await terminal.shows('"delete"');
  await end();
  const lines = terminal.stdout.trim().split("\n").map((line) => JSON.parse(line));
  assertEquals(lines.map(({ event, name, resource }) => [event, name ?? resource?.metadata.name]), [
    ["put", "a"],
    ["current", undefined],
    ["delete", "a"],
  ]);
});

Deno.test("watch reports a lost connection and repeats nothing afterwards", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("a", []);
  const { terminal, end } = watch(fleet, "Device", { output: "name" });
  await terminal.shows("device/a\n");
  fleet.bus.disconnect();
  fleet.bus.reconnect();
  await fleet.device("b", []);
  await terminal.shows("device/b\n");
  assertEquals(await end(), 0);
  assertEquals(terminal.stdout, "device/a\ndevice/b\n");
  assert(terminal.stderr.includes("connection lost"), terminal.stderr);
  assert(terminal.stderr.includes("reconnected"), terminal.stderr);
});

Deno.test("watch reports a resource that vanished during an outage as deleted", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("a", []);
  const { terminal, end } = watch(fleet, "Device", { output: "json" });
  await terminal.shows('"current"');
  fleet.bus.disconnect();
  fleet.lose(BUCKETS.resources);
  fleet.bus.reconnect();
  await fleet.bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  await terminal.shows('"delete"');
  await end();
  const lines = terminal.stdout.trim().split("\n").map((line) => JSON.parse(line));
  assertEquals(lines.slice(1), [{ event: "current" }, { event: "delete", kind: "Device", name: "a" }]);
});

Deno.test("watch shows releases, and documents that cannot be read", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("r");
  const { terminal, end } = watch(fleet, "AgentRelease");
  await terminal.shows("NAME");
  await (await fleet.bus.bucket(BUCKETS.resources)).put("agentrelease.bad", new TextEncoder().encode("{}"));
  await fleet.release("s");
  await terminal.shows(" s ");
  await end();
  assert(
    terminal.stdout.includes(
      "12:00:00  r     1.1.0      1         0  New                    -          -  -         2h\n",
    ),
    terminal.stdout,
  );
  assert(terminal.stderr.includes("warning: agentrelease/bad cannot be read: "), terminal.stderr);
});

Deno.test("watch shows a task through its phases, and that it is deleted", async () => {
  const fleet = await MemoryFleet.open();
  for (const name of ["upgrade-lab", "other"]) {
    await fleet.store.create("TaskRun", { name, labels: {}, spec: runSpec() });
  }
  const { terminal, end } = watch(fleet, "TaskRun", { names: ["upgrade-lab"] });
  await terminal.shows("upgrade-lab");
  const setRun = async (phase: "Running" | "Complete", reason: "AllReleased" | "AllSucceeded", succeeded: number) => {
    const stored = await fleet.store.get("TaskRun", "upgrade-lab");
    const counts = { targets: 2, canaries: 0, released: 2, succeeded, failed: 0, incapable: 0 };
    const version = stored?.metadata.resourceVersion ?? "";
    await fleet.store.replaceStatus("TaskRun", "upgrade-lab", { phase, reason, ...counts }, version);
  };
  await setRun("Running", "AllReleased", 1);
  await terminal.shows("AllReleased");
  await setRun("Complete", "AllSucceeded", 2);
  await terminal.shows("AllSucceeded");
  await fleet.store.delete("TaskRun", "upgrade-lab");
  await terminal.shows("deleted");
  assertEquals(await end(), 0);
  const lines = terminal.stdout.trimEnd().split("\n").map((line) => line.split(/ +/).slice(1, 5).join(" "));
  assertEquals(lines, [
    "NAME PHASE REASON DONE",
    "upgrade-lab Planning - -",
    "upgrade-lab Running AllReleased 1/2",
    "upgrade-lab Complete AllSucceeded 2/2",
    "upgrade-lab deleted",
  ]);
});
