/**
 * The status that a CRD gives a resource until an operator writes one. Helm and Flux would take a resource without a status
 * for healthy; generation 0 makes them wait. Each is a valid status, because earlier releases of the programs decode it.
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resource.ts";
import type { ResourceOf } from "../resource_store.ts";

const UNSEEN = { observedGeneration: 0 };

export const INITIAL_STATUSES: { readonly [K in ResourceKind]: NonNullable<ResourceOf[K]["status"]> } = {
  Device: {
    liveness: "Unknown",
    livenessSince: "1970-01-01T00:00:00.000Z",
    quarantined: false,
    failedIdentities: [],
    ...UNSEEN,
  },
  AgentRelease: {
    targets: 0,
    current: 0,
    upgrading: 0,
    failed: 0,
    rolledBack: 0,
    quarantined: 0,
    lost: 0,
    ineligible: 0,
    ...UNSEEN,
  },
  FleetDeployment: { targets: 0, ready: 0, failed: 0, pending: 0, ...UNSEEN },
  TaskRun: {
    phase: "Planning",
    targets: 0,
    canaries: 0,
    released: 0,
    succeeded: 0,
    failed: 0,
    incapable: 0,
    ...UNSEEN,
  },
  TaskSchedule: UNSEEN,
};
