/**
 * Root's repair on a simulated device, by the updater's own repair service.
 *
 * @module
 */
import { createLogger } from "../../../lib/log.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";
import { AgentUpgradeMachine } from "../../../updater/agent_upgrade/machine.ts";
import { updaterStateOf } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { type RepairResponse, RepairService } from "../../../updater/repair/repair_service.ts";
import { gatedFileSystem } from "../../../testing/updater/gated_file_system.ts";
import { fastClock, fetcherOf, type LifeOptions, PATHS, proberOf } from "../../../testing/updater/simulated_device.ts";
import { SimulatedService } from "../../../testing/updater/simulated_service.ts";

/**
 * Repairs a device with an installed version.
 *
 * @param options Disk, processes, scenario, gate
 * @param version The version
 */
export async function repair(options: Omit<LifeOptions, "send">, version: string): Promise<RepairResponse> {
  const { disk, process, scenario, gate = () => Promise.resolve() } = options;
  const fs = gatedFileSystem(disk, gate);
  const services = new SimulatedService(disk, PATHS.agentLink, process, gate);
  const { store, record } = await JournalStore.open(fs, PATHS);
  const machine = new AgentUpgradeMachine({
    record,
    store,
    context: {
      fs,
      paths: PATHS,
      fetcher: fetcherOf(scenario),
      prober: proberOf(scenario),
      services,
      clock: fastClock(),
      log: createLogger({ sink: () => {}, format: "json", level: "error" }),
    },
    onFatal: (error) => {
      throw error;
    },
  });
  const facts = { updaterVersion: "1.0.0", capabilities: ["https"], journalUnit: services.unit };
  const state = () => Promise.resolve(updaterStateOf(machine.record, facts));
  const service = new RepairService({
    machine,
    services,
    fs,
    paths: PATHS,
    deviceId: "device-1",
    arch: "x86_64",
    state,
  });
  return await service.handle({ request: "select", version });
}
