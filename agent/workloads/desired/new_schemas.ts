/**
 * Guards the workloads whose entry schema is too new for the previous release. That release's agent cannot read the
 * record of such a workload, so it would neither finish a change of it nor start all its containers after a boot.
 *
 * @module
 */
import { PREVIOUS_ENTRY_SCHEMA } from "../../../contracts/deployments/entry_schema.ts";
import type { DesiredState, DesiredStateEntry } from "../desired_state.ts";
import type { DeploymentRecord, KeptWorkloads, KeptWorkloadsStore, Workload } from "../kept_workloads.ts";

/**
 * The desired state for an agent that the updater may still roll back. It lacks the workloads of a new schema that the
 * device has not stored yet. It is then not whole, so their deployments go on as they are recorded.
 */
export function withoutNewSchemas(desired: DesiredState, records: readonly DeploymentRecord[]): DesiredState {
  const isStored = ({ deploymentId, generation, schema }: DesiredStateEntry) =>
    records.filter((record) => record.deploymentId === deploymentId).flatMap(workloadsInUse)
      .some((stored) => stored.generation === generation && stored.schema === schema);
  const accepted = [...desired.entries].filter(([, entry]) => entry.schema <= PREVIOUS_ENTRY_SCHEMA || isStored(entry));
  return accepted.length === desired.entries.size ? desired : { ...desired, entries: new Map(accepted), whole: false };
}

/** The highest schema that the device's containers need, if that schema is new. */
export function newSchemaInUse(records: readonly DeploymentRecord[]): number | undefined {
  const highest = Math.max(...records.flatMap(workloadsInUse).map(({ schema }) => schema));
  return highest > PREVIOUS_ENTRY_SCHEMA ? highest : undefined;
}

function workloadsInUse({ current, switching }: DeploymentRecord): Workload[] {
  return [current, switching?.next].filter((workload) => workload !== undefined);
}

/** A store that also shows its deployment records to those outside the container loop. */
export class ObservedRecords implements KeptWorkloadsStore {
  readonly #store: KeptWorkloadsStore;
  #records: readonly DeploymentRecord[] | undefined;

  constructor(store: KeptWorkloadsStore) {
    this.#store = store;
  }

  /** The records as they were last read or written. Undefined before that. */
  get records(): readonly DeploymentRecord[] | undefined {
    return this.#records;
  }

  async read(): Promise<KeptWorkloads> {
    const kept = await this.#store.read();
    this.#records = kept.deployments ?? [];
    return kept;
  }

  write(kept: KeptWorkloads): Promise<boolean> {
    this.#records = kept.deployments ?? [];
    return this.#store.write(kept);
  }
}
