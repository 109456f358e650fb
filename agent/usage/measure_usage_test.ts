import { assert, assertEquals, assertMatch } from "@std/assert";
import { USAGE_ANSWERS_WITHIN_MS, usageAnswer } from "../../contracts/devices/usage.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { engineError } from "../podman/engine_error.ts";
import type { ContainerCounters } from "../podman/port.ts";
import { labelsOf } from "../workloads/container_labels.ts";
import { measureUsage, type UsageSources } from "./measure_usage.ts";

const MIB = 1_024 * 1_024;
const TOTAL_BYTES = 2_048 * MIB;

function counters(container: string, changes: Partial<ContainerCounters> = {}, deviceId = "d"): ContainerCounters {
  const deploymentId = "0b9f3c1e-5a70-4d2b-8c44-6f1e2d3a4b5c";
  const labels = labelsOf({ deviceId, deploymentId, deployment: "web", container, generation: 1, specs: {} });
  return { id: container, name: `web.${container}`, labels, startedAtS: 1, ...changes };
}

const cpu = (usedMs: number, atMs: number) => ({ cpu: { usedMs, atMs } });
const engineOf = (readCounters: () => Promise<ContainerCounters[]>) => ({ readCounters, storageFolder: undefined });

async function measure(changes: Partial<UsageSources>) {
  const clock = new FakeClock();
  const client = { readMachine: () => Promise.resolve({ lowMiB: 50 }) };
  const sources = { deviceId: "d", root: "", engine: null, client, memoryTotalBytes: TOTAL_BYTES, clock, ...changes };
  const measuring = measureUsage(sources, new AbortController().signal);
  return usageAnswer(await clock.advanceUntil(measuring, USAGE_ANSWERS_WITHIN_MS), "");
}

async function between(...readings: ContainerCounters[][]) {
  const { containers } = await measure({ engine: engineOf(() => Promise.resolve(readings.shift() ?? [])) });
  return containers.map(({ deployment: _deployment, ...figures }) => figures);
}

Deno.test("usage is the CPU time between two readings, of this device's containers, busiest first", async () => {
  const idle = { memoryBytes: 9 * MIB, memoryMaxBytes: TOTAL_BYTES };
  const busy = { memoryBytes: MIB, memoryMaxBytes: 64 * MIB };
  assertEquals(
    await between([counters("idle", cpu(9e9, 0)), counters("busy", cpu(10, 0))], [
      counters("idle", { ...cpu(9e9, 2_000), ...idle }),
      counters("busy", { ...cpu(3_010, 2_000), ...busy }),
      counters("foreign", busy, "other-device"),
    ]),
    [
      { name: "busy", cpuMillicores: 1_500, memoryBytes: MIB, memoryLimitBytes: 64 * MIB },
      { name: "idle", cpuMillicores: 0, memoryBytes: 9 * MIB },
    ],
  );
});

Deno.test("a container's CPU is unknown unless both readings are of one run, and a vanished one is left out", async () => {
  const before = ["gone", "reset", "restarted", "set-back"].map((name) => counters(name, cpu(50, 1_000)));
  const after = [
    counters("new", cpu(90, 2_000)),
    counters("reset", cpu(5, 2_000)),
    counters("restarted", { ...cpu(90, 2_000), startedAtS: 2 }),
    counters("set-back", cpu(90, 0)),
    counters("uncounted"),
  ];
  assertEquals(await between([...before, counters("uncounted")], after), after.map(({ id }) => ({ name: id })));
});

Deno.test("the device's own figures come in time although Podman is missing or hangs", async () => {
  const missing = () => Promise.reject(engineError("E_ENGINE_UNREACHABLE", "Cannot list containers: no socket"));
  for (
    const [read, why] of [[missing, /no socket/], [() => new Promise<never>(() => {}), /not done within/]] as const
  ) {
    const { containers, problem = "", ...device } = await measure({ engine: engineOf(read) });
    assertMatch(problem, why);
    assertEquals([containers, device.memoryAvailableBytes, device.memoryTotalBytes], [[], 50 * MIB, TOTAL_BYTES]);
    assert(device.cores && device.diskTotalBytes && device.loadHundredths !== undefined);
  }
});

Deno.test("a device without Podman has no problem, and its memory is unknown without the updater", async () => {
  const client = { readMachine: () => Promise.reject(new Error("no socket")) };
  const { containers, memoryAvailableBytes, problem } = await measure({ client });
  assertEquals([containers, memoryAvailableBytes, problem], [[], undefined, undefined]);
});
