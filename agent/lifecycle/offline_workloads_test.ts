import { assertEquals } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import { silentLogger } from "../../lib/log.ts";
import { crash, deploy, NEW, NEW_RUNS, OLD_RUNS, runs, storyTest } from "../../testing/agent/workload_stories.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { attemptOf, DEVICE_ID, updaterStateOf, viewOf } from "../../testing/samples/agent_samples.ts";
import { agentConfig } from "../config.ts";
import { KeptWorkloadsFile } from "../workloads/kept_workloads.ts";
import { OfflineWorkloads } from "./offline_workloads.ts";

const CONFIG = agentConfig({ deviceId: DEVICE_ID, nats: { servers: ["tls://nats.example:4222"] } }, "");
const AWAY = new FleetError("Cannot connect", { code: "E_AWAY", retry: "transient", failureClass: "environment" });

const UPDATERS: readonly [string, boolean, () => Promise<UpdaterState>][] = [
  ["has committed it", true, () => Promise.resolve(updaterStateOf(viewOf(attemptOf(1), "committed")))],
  ["does not answer", true, () => Promise.reject(AWAY)],
  ["is activating it", false, () => Promise.resolve(updaterStateOf(viewOf(attemptOf(1), "activating")))],
];
for (const [condition, isTakenBack, status] of UPDATERS) {
  const verb = isTakenBack ? "takes a crashing workload back" : "changes no container";
  storyTest(`an agent without NATS ${verb} if the updater ${condition}`, async (world) => {
    await deploy(world, NEW);
    await world.end();
    const fileSystem = new MemoryFileSystem();
    await fileSystem.makeDirectory(CONFIG.paths.agentStateDirectory, 0o750);
    await new KeptWorkloadsFile(fileSystem, CONFIG.paths.keptWorkloads, silentLogger).write(world.kept);
    const ports = { client: { status }, clock: world.clock, fileSystem, log: silentLogger, random: () => 0 };
    await using offline = new OfflineWorkloads(CONFIG, ports, world.engine, world.bootId);
    offline.start();
    await crash(world, "6", 6);
    assertEquals(runs(world), isTakenBack ? OLD_RUNS : NEW_RUNS);
  });
}
