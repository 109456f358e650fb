/**
 * Spares a scenario the ten minutes after a change, in which the agent refuses exports.
 *
 * @module
 */
import type { KeptWorkloads } from "../../agent/workloads/kept_workloads.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import type { Device } from "./device.ts";
import { AGENT } from "./lab_fleet.ts";

/** Ends that period by editing the agent's `workloads.json`. @returns whether that took a restart of the agent */
export async function skipWatch(device: Device): Promise<boolean> {
  const path = managedPaths().keptWorkloads;
  const read = async (): Promise<KeptWorkloads> => JSON.parse(await device.sh(`cat ${path}`));
  if (!(await read()).deployments?.some(({ closeLookEndsMs, watch }) => closeLookEndsMs || watch)) return false;
  await device.sh(`systemctl stop ${AGENT}`);
  const kept = await read();
  const deployments = kept.deployments?.map((record) => ({ ...record, closeLookEndsMs: undefined, watch: undefined }));
  await device.write(path, JSON.stringify({ ...kept, deployments }), "0640");
  await device.sh(`systemctl restart ${AGENT}`);
  return true;
}
