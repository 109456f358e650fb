/**
 * Describes a *planned stop*: the agent stops containers that have not failed. Nothing may mistake such a stop, or what
 * follows from it, for a crash. This module decides what each kind of stop entails, and has no side effects.
 *
 * | Kind | Excuses the clients of | The record notes | The status stays `ready` |
 * |---|---|---|---|
 * | `change` | the changed containers | the switch | no |
 * | `abandoned-change` | the changed containers | that the switch is over | no |
 * | `restart` | the restarted containers | that they must start again | yes |
 * | `swap` | the restarted containers | that they must start again | yes, but a soak starts over |
 * | `late-dns` | all containers, as a boot does | that an `on-failure` container must start again | no |
 * | `misplaced` | the restarted container | nothing | yes |
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { EngineContainer } from "../../podman/port.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import { abandonSwitch, beginRestart, beginSwitch, type Owned } from "./deployment_record.ts";
import type { Interruption } from "./excused_exits.ts";
import type { ChangePlan } from "./plan_change.ts";
import type { RestartPlan } from "./plan_restart.ts";

export type PlannedStop =
  /** A change replaces the old containers. */
  | { readonly kind: "change"; readonly change: ChangePlan }
  /** The old containers come back in place of the new ones. */
  | { readonly kind: "abandoned-change"; readonly change: ChangePlan }
  /** A person, an export or a remedy has asked for a restart. */
  | { readonly kind: "restart"; readonly restart: RestartPlan }
  /** An import or its undo replaces the content of the deployment's volumes. */
  | { readonly kind: "swap"; readonly restart: RestartPlan }
  /** A container restarts, because it started before the device had a name server. */
  | Owned & { readonly kind: "late-dns"; readonly wanted: WorkloadContainer }
  /** A container restarts to get its address back. */
  | Owned & { readonly kind: "misplaced" };

/** What the agent must note before a planned stop. */
export interface StopEffects {
  readonly deploymentId: string;
  /** The containers whose next start is no restart. */
  readonly stopped: readonly EngineContainer[];
  /** Whose absence excuses exits. */
  readonly interruption: Interruption;
  /** Whether a deployment that is `ready` keeps that status until its containers are back. */
  readonly staysReady: boolean;
  /**
   * Set if the deployment's crashes so far no longer count. A change may replace the server that has made an untouched
   * client crash, and must not be blamed for those crashes.
   */
  readonly forgivesCrashes?: true;
  /** Set if the time for which the deployment has run so far proves nothing any more. */
  readonly restartsSoak?: true;
  /** Changes the deployment's record, for a stop that the next agent process must know about. */
  readonly amendRecord?: (record: DeploymentRecord) => DeploymentRecord;
}

export function effectsOf(stop: PlannedStop): StopEffects {
  switch (stop.kind) {
    case "change":
      return changeEffects(stop.change);
    case "abandoned-change":
      return {
        deploymentId: stop.change.deploymentId,
        stopped: [],
        interruption: { kind: "containers", names: changedNames(stop.change) },
        staysReady: false,
        amendRecord: abandonSwitch,
      };
    case "restart":
      return restartEffects(stop.restart);
    case "swap":
      return { ...restartEffects(stop.restart), forgivesCrashes: true, restartsSoak: true };
    case "late-dns":
      return lateDnsEffects(stop, stop.wanted);
    case "misplaced":
      return {
        deploymentId: stop.owner.deploymentId,
        stopped: [stop.container],
        interruption: { kind: "containers", names: [stop.owner.container] },
        staysReady: true,
      };
  }
}

function changeEffects(change: ChangePlan): StopEffects {
  const { deploymentId, incoming, outgoing, workload } = change;
  // A quick rollback starts these containers again, which would look as if they had crashed.
  const stopped = outgoing.map(({ container }) => container).filter(({ phase }) => phase === "running");
  const alreadyStarted = incoming.filter(({ started }) => started !== undefined).map(({ owner }) => owner.container);
  return {
    deploymentId,
    stopped,
    interruption: { kind: "containers", names: changedNames(change), alreadyStarted },
    staysReady: false,
    forgivesCrashes: true,
    amendRecord: (record) => beginSwitch(record, workload, stopped),
  };
}

function changedNames({ slots }: ChangePlan): string[] {
  return slots.map(({ owner }) => owner.container);
}

function restartEffects({ containers, deploymentId }: RestartPlan): StopEffects {
  const stopped = containers.map(({ container }) => container);
  return {
    deploymentId,
    stopped,
    interruption: { kind: "containers", names: containers.map(({ name }) => name) },
    staysReady: true,
    amendRecord: (record) => beginRestart(record, stopped),
  };
}

function lateDnsEffects({ container, owner }: Owned, { restartPolicy }: WorkloadContainer): StopEffects {
  const stopped = [container];
  const effects: StopEffects = {
    deploymentId: owner.deploymentId,
    stopped,
    interruption: { kind: "boot" },
    staysReady: false,
  };
  if (restartPolicy !== "on-failure") return effects;
  // If such a container exits with 0 on the stop signal, only the record tells it from a finished job.
  return { ...effects, amendRecord: (record) => beginRestart(record, stopped) };
}
