/**
 * Years of releases and image changes on a small disk.
 *
 * @module
 */
import { assertLessOrEqual } from "@std/assert";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { AgeingDevice } from "../disk_use/ageing_device.ts";
import { drawRounds } from "../disk_use/round_plan.ts";
import { trustRegistry } from "../lab_podman.ts";
import { cutRequest } from "../power_cuts/cut_request.ts";
import { sayCuts } from "../power_cuts/say_cuts.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const GROWTH_MAX = 1.05;

export const DISK_USE: Scenario = {
  name: "disk-use",
  title: "the space in use stays level through releases, image changes, power cuts, undone pulls and a full disk",
  options: { ...WORKLOAD_OPTIONS, agentBounds: { ...WORKLOAD_OPTIONS.agentBounds, containerProvenMs: 200 } },
  tools: ["docker-registry"],
  async run(lab, note) {
    const { rounds, seed } = cutRequest();
    await using registry = await RealRegistry.start(`${lab.fleet.directory}/registry`, lab.kind.hostAddress);
    await trustRegistry(lab.device, registry);
    const device = await AgeingDevice.begin(lab, registry);
    const measured: number[] = [];
    for (const [index, round] of drawRounds(seed, rounds).entries()) {
      sayCuts(`round ${index + 1} of ${rounds} (seed ${seed}), mishap: ${round.mishap}`);
      await device.round(round);
      if (!round.isMeasured) continue;
      const usedMib = await device.usedMib();
      sayCuts(`${usedMib} MiB in use`);
      note(`used_mib_after_${index + 1}`, usedMib);
      measured.push(usedMib);
    }
    const [earlyMib = 0, lastMib = Infinity] = measured;
    assertLessOrEqual(lastMib, GROWTH_MAX * earlyMib, await device.largestFolders());
  },
};
