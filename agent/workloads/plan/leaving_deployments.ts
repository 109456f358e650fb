/**
 * Decides which new containers must wait for a removed deployment that is still stopping. Has no side effects.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { hostPortsOf } from "./plan_change.ts";
import type { SlotPlan } from "./plan_slots.ts";

/** A removed deployment that still has containers. */
export interface Leaving {
  readonly name: string;
  /** Undefined if an earlier agent process has dropped the deployment's record. */
  readonly containers: readonly WorkloadContainer[] | undefined;
}

/** Whether a container that is yet to be created may need a name, port, volume or device of a leaving deployment. */
export function needsWhatLeaves({ owner, state, wanted }: SlotPlan, { containers, name }: Leaving): boolean {
  if (wanted === undefined || state.kind === "present") return false;
  if (owner.deployment === name) return true;
  if (containers === undefined) return wanted.networkMode === "host" || claimsOf(wanted).length > 0;
  return containers.some((old) =>
    claimsOf(old).some((claim) => claimsOf(wanted).includes(claim)) || mayTakePorts(old, wanted) ||
    mayTakePorts(wanted, old)
  );
}

/** The parts of the device that two containers cannot safely use at once. */
function claimsOf(container: WorkloadContainer): string[] {
  const { devices = [], volumes = [] } = container;
  const used = [...devices, ...volumes.filter(({ readOnly }) => !readOnly)];
  return [...hostPortsOf(container), ...used.map(({ source }) => source)];
}

/** A container on the host's network declares no ports, so it may listen on any. */
function mayTakePorts(one: WorkloadContainer, other: WorkloadContainer): boolean {
  return one.networkMode === "host" && (other.networkMode === "host" || hostPortsOf(other).length > 0);
}
