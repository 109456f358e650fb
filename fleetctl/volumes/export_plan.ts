/**
 * Decides what `fleetctl volume export` asks a device for, and words the device's answer.
 *
 * @module
 */
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { defined } from "../../contracts/core/defined.ts";
import { ARCHIVE_VOLUMES_MAX } from "../../contracts/support/volume_archive.ts";
import type { ExportRequest, VolumePlan } from "../../contracts/support/volume_transfers.ts";
import { inputError } from "../../lib/program.ts";

/** The containers in a deployment's manifest. Undefined if the deployment does not exist. */
export type Manifest = readonly Pick<WorkloadContainer, "name" | "volumes">[] | undefined;

/**
 * Builds the request. Without a manifest, the volumes that the user names count as the deployment's.
 *
 * @param named The values of `--volume`
 * @throws {FleetError} `E_USAGE` if there are too many volumes for one archive
 */
export function exportRequest(deployment: string, named: readonly string[], manifest: Manifest): ExportRequest {
  const chosen = [...new Set(named)];
  const inManifest = manifest?.flatMap(({ volumes = [] }) => volumes).filter(({ type }) => type === "named");
  const known = new Set(inManifest?.map(({ source }) => source) ?? chosen);
  const declared = chosen.length === 0 ? [...known] : chosen.filter((name) => known.has(name));
  if (Math.max(declared.length, chosen.length) > ARCHIVE_VOLUMES_MAX) {
    const problem = `an archive holds at most ${ARCHIVE_VOLUMES_MAX} volumes; choose some with --volume`;
    throw inputError(`Cannot export ${deployment}: ${problem}`);
  }
  return defined({ deployment, only: chosen.length === 0 ? undefined : chosen, declared });
}

/** Lists what an export does not hold. A device that does not run the deployment cannot know its bind mounts. */
export function leftOutOf(plan: VolumePlan, manifest: Manifest = []): string[] {
  if (plan.deployment !== undefined) return plan.leftOut;
  const bindMounts = manifest.flatMap(({ name, volumes = [] }) =>
    volumes.filter(({ type }) => type === "bind").map(({ source }) => `the bind mount ${source} of ${name}`)
  );
  return [...new Set([...plan.leftOut, ...bindMounts])];
}

/**
 * Picks the killed containers whose writes the archive may lack. A device that no longer runs the deployment names all that
 * it has killed, so the manifest decides about those that it knows.
 */
export function killedWriters(killed: readonly string[], plan: VolumePlan, manifest: Manifest = []): string[] {
  if (plan.deployment !== undefined) return [...killed];
  const harmless = manifest.filter(({ volumes = [] }) =>
    !volumes.some(({ readOnly, source, type }) => type === "named" && !readOnly && plan.volumes.includes(source))
  );
  return killed.filter((name) => !harmless.some((container) => container.name === name));
}

/** Says what an export does, to follow "This would …". */
export function exportEffect({ deployment, volumes }: VolumePlan, file: string, exists: boolean): string {
  const names = volumes.join(", ");
  const copy = deployment === undefined ? `copy ${names}` : `stop ${deployment} while the device copies ${names}`;
  return `${copy}, and ${exists ? "replace" : "write"} ${file}`;
}
