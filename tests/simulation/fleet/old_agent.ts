/**
 * Makes today's container loop behave like an older agent's, by changing what the loop reads and what it reports.
 *
 * @module
 */
import type { DesiredStateEntry } from "../../../agent/workloads/desired_state.ts";
import type { DeploymentView } from "../../../agent/workloads/report/deployment_view.ts";
import { defined } from "../../../contracts/core/defined.ts";

/** The volume that {@link asOldAgentReads} gives every container. */
export const DATA_VOLUME = { type: "named", source: "data", target: "/data" } as const;

/**
 * An older agent knows no windows, keeps a container that crashes after its trial, and waits for no migration. Today's
 * agent treats a workload in that way if it has a writable volume and no `rollBack`.
 */
export function asOldAgentReads(entry: DesiredStateEntry): DesiredStateEntry {
  const read = defined({ ...entry, rollBack: undefined, startBy: undefined, next: undefined });
  if (entry.workload.kind !== "containers") return read;
  const containers = entry.workload.containers.map((container) => ({ ...container, volumes: [DATA_VOLUME] }));
  return { ...read, workload: { ...entry.workload, containers } };
}

/** Leaves out what an older agent does not report, such as restart counts and which workload serves. */
export function asOldAgentReports(view: DeploymentView): DeploymentView {
  const containers = view.containers.map(({ name, state }) => ({ name, state }));
  return defined({
    ...view,
    excusedExitAt: undefined,
    failedContainer: undefined,
    healthy: undefined,
    restartedAfterRollback: undefined,
    serving: undefined,
    version: undefined,
    revision: undefined,
    containers,
  });
}
