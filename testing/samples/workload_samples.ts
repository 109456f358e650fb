/**
 * Workloads that tests of the agent start from.
 *
 * @module
 */
import type { EngineContainer } from "../../agent/podman/port.ts";
import { containerSpec, type Ownership, podmanName, specDigests } from "../../agent/workloads/container_labels.ts";
import { type DesiredState, type DesiredStateEntry, readWorkload } from "../../agent/workloads/desired_state.ts";
import type { DeploymentRecord } from "../../agent/workloads/kept_workloads.ts";
import { workloadOf } from "../../agent/workloads/plan/deployment_record.ts";
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { DEVICE_ID, uuidOf } from "./agent_samples.ts";

/** Image of the samples. */
export const IMAGE = "localhost/app:1";

/** A container as a deployment has it. */
export function containerOf(name: string, changes: Partial<WorkloadContainer> = {}): WorkloadContainer {
  return { name, image: IMAGE, ...changes };
}

/** A desired-state entry as the operator writes it. */
export function entryDocument(
  digit: number,
  containers: readonly WorkloadContainer[],
  generation = 1,
  name = `web-${digit}`,
): Record<string, unknown> {
  return { schema: 1, deploymentId: uuidOf(digit), name, generation, podmanV0: { containers } };
}

/** The same as the agent holds it. */
export function entryOf(...parts: Parameters<typeof entryDocument>): DesiredStateEntry {
  const document = entryDocument(...parts);
  const { deploymentId, generation, name, schema } = document as unknown as DesiredStateEntry;
  return { deploymentId, generation, name, schema, workload: readWorkload(document) };
}

/** A whole desired state. */
export function desiredStateOf(
  entries: readonly DesiredStateEntry[],
  changes: Partial<DesiredState> = {},
): DesiredState {
  return {
    generation: 1,
    entries: new Map(entries.map((entry) => [entry.deploymentId, entry])),
    unreadable: new Map(),
    whole: true,
    ...changes,
  };
}

/** The records of a device on which an entry is in service. */
export function recordsOf(entry: DesiredStateEntry): Map<string, DeploymentRecord> {
  const { deploymentId, name } = entry;
  const current = workloadOf(entry);
  return new Map([[deploymentId, { deploymentId, name, ...current && { current } }]]);
}

/** The ownership of an entry's container. */
export function ownerOf(entry: DesiredStateEntry, container: WorkloadContainer): Ownership {
  const { deploymentId, generation, name: deployment } = entry;
  return {
    deviceId: DEVICE_ID,
    deploymentId,
    deployment,
    container: container.name,
    generation,
    specs: specDigests(container),
  };
}

/** A running container that was made from an entry. */
export function madeFrom(
  entry: DesiredStateEntry,
  container: WorkloadContainer,
  changes: Partial<EngineContainer> = {},
): EngineContainer {
  const owner = ownerOf(entry, container);
  const name = podmanName(owner);
  return {
    id: `id of ${name}`,
    imageId: `id of ${container.image}`,
    name,
    labels: containerSpec(container, owner, name).labels,
    phase: "running",
    state: "running",
    startedAtS: 100,
    exitedAtS: 0,
    exitCode: 0,
    health: null,
    ...changes,
  };
}
