/**
 * Condenses a prediction, so that a later one can be compared with it. Only specs, labels and targets count, because
 * the statuses of a large fleet never stand still.
 *
 * @module
 */
import { canonicalDigest } from "../../contracts/core/digest.ts";
import type { Effect } from "../../fleet/ports/forecast.ts";
import type { StagedKind } from "../../fleet/ports/resource_store.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { deviceChanges, type OutlookChange } from "./outlook.ts";
import { byName, type FleetState, ofKind } from "./plan.ts";
import type { TaskImpact } from "./task_preview.ts";

/** The names of the releases or deployments that one device would gain, lose, get changed, and have in the end. */
type Assignment = Readonly<Record<"gained" | "lost" | "changed" | "assigned", readonly string[]>>;

const ASSIGNMENTS: Readonly<Record<StagedKind, (change: OutlookChange) => Assignment>> = {
  FleetDeployment: ({ deployments, will }) => ({ ...deployments, assigned: [...will.deployments.keys()] }),
  AgentRelease({ was, will }) {
    const [had, assigned] = [was?.release ? [was.release] : [], will.release ? [will.release] : []];
    const isSame = was?.release === will.release;
    return { gained: isSame ? [] : assigned, lost: isSame ? [] : had, changed: [], assigned };
  },
};

/** Returns an effect for each release and deployment through which a change reaches devices. */
export function changeEffects(before: FleetState, after: FleetState, nowMs: number): Effect[] {
  const changes = [...deviceChanges(before, after, nowMs)];
  return (["AgentRelease", "FleetDeployment"] as const).flatMap((kind) => {
    const [was, will] = [byName(ofKind(before, kind)), byName(ofKind(after, kind))];
    // An edit such as a retry can reach every target without changing its containers. A pause reaches none.
    const edited = new Set(
      will.entries().filter(([name, { spec }]) => !spec.paused && !sameJson(spec, was.get(name)?.spec))
        .map(([name]) => name),
    );
    const reached = new Map<string, string[]>();
    for (const change of changes) {
      const { assigned, ...moves } = ASSIGNMENTS[kind](change);
      for (const [how, names] of Object.entries({ ...moves, edited: assigned.filter((name) => edited.has(name)) })) {
        for (const name of names) {
          if (!reached.has(name)) reached.set(name, []);
          reached.get(name)?.push(`${change.device.metadata.name} ${how}`);
        }
      }
    }
    return Array.from(reached, ([name, devices]) => {
      const specs = [was, will].map((resources) => resources.get(name)?.spec ?? null);
      return { kind, name, digest: canonicalDigest([specs, devices.sort()]) };
    });
  });
}

export function taskEffect({ canaries, devices, task }: TaskImpact): Effect {
  return { kind: "TaskRun", name: task, digest: canonicalDigest([canaries, devices]) };
}
