/**
 * Tracks the containers that the agent or a boot has interrupted, from their stop until a minute after their start.
 * `../plan/excused_exits.ts` decides whose exits that excuses. A crash begins no downtime and prolongs none.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Ownership } from "../container_labels.ts";
import type { DeploymentRecord, KeptDowntime, KeptWorkloads } from "../kept_workloads.ts";
import {
  afterInterruption,
  type Interruption,
  isAwayAt,
  isExcused,
  type PlannedDowntime,
  type ServerState,
} from "../plan/excused_exits.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { slotKey } from "../plan/plan_slots.ts";

/** How long a server may take from its start until it serves its clients, in ms. */
export const SERVER_START_MS = 60_000;
/** The interval between listings during that time, in ms. It is short enough to notice a client's crash loop. */
const DOWNTIME_LOOK_MS = 5_000;

type Kept = Pick<KeptWorkloads, "bootId" | "downtimes">;
type Name = Pick<Ownership, "container" | "deploymentId">;

export class PlannedDowntimes {
  readonly #clock: Clock;
  readonly #bootId: string;
  readonly #records: () => ReadonlyMap<string, DeploymentRecord>;
  /** The latest downtime of each deployment, keyed by deployment ID. */
  readonly #downtimes = new Map<string, PlannedDowntime>();

  constructor(clock: Clock, bootId: string, records: () => ReadonlyMap<string, DeploymentRecord>) {
    this.#clock = clock;
    this.#bootId = bootId;
    this.#records = records;
  }

  /** Resumes the downtimes of the previous agent process, or begins those of a boot. The records must be restored. */
  restore({ bootId = this.#bootId, downtimes = [] }: Kept): void {
    for (const downtime of downtimes) this.#resume(downtime);
    if (bootId === this.#bootId) return;
    for (const deploymentId of this.#records().keys()) this.begin(deploymentId, { kind: "boot" });
  }

  #resume({ deploymentId, endsAtS = {}, servers: names, touched }: KeptDowntime): void {
    const servers = new Map<string, ServerState>(names.map((name) => [name, { kind: "stopped" }]));
    for (const [name, atS] of Object.entries(endsAtS)) {
      // The wall clock may have been set back since the end was saved.
      const leftMs = Math.min(atS * 1_000 - this.#clock.nowMs(), SERVER_START_MS);
      // A downtime that is over still excuses the exits that this process finds at its first listing.
      servers.set(name, { kind: "started", endsMs: this.#clock.monotonicMs() + Math.max(0, leftMs) });
    }
    this.#downtimes.set(deploymentId, { servers, excusedByDependenciesOnly: touched });
  }

  /** What to save for the next agent process. A container that is alone in its deployment has no clients there. */
  get kept(): Kept {
    if (!this.#records().keys().some((id) => this.#containersOf(id).length > 1)) return {};
    const downtimes = [...this.#downtimes].map(([deploymentId, downtime]) => this.#toKeep(deploymentId, downtime))
      .filter(({ servers }) => servers.length > 0);
    return { bootId: this.#bootId, ...downtimes.length > 0 && { downtimes } };
  }

  #toKeep(deploymentId: string, downtime: PlannedDowntime): KeptDowntime {
    const names = this.#containersOf(deploymentId).map(({ name }) => name);
    const monotonicMs = this.#clock.monotonicMs();
    const servers: string[] = [];
    const endsAtS: Record<string, number> = {};
    for (const name of names) {
      const state = downtime.servers.get(name);
      if (state === undefined || !isAwayAt(state, monotonicMs)) continue;
      servers.push(name);
      if (state.kind === "stopped") continue;
      endsAtS[name] = Math.round((this.#clock.nowMs() + state.endsMs - monotonicMs) / 1_000);
    }
    const touched = names.filter((name) => downtime.excusedByDependenciesOnly.includes(name));
    return { deploymentId, servers, touched, endsAtS };
  }

  /** Notes that containers of a deployment are about to be stopped or created. */
  begin(deploymentId: string, interruption: Interruption): void {
    const earlier = this.#downtimes.get(deploymentId);
    const containers = this.#containersOf(deploymentId);
    this.#downtimes.set(deploymentId, afterInterruption(earlier, interruption, containers, this.#clock.monotonicMs()));
  }

  /** Notes a container's start. Only its first start after {@link begin} counts. */
  noteStart({ container, deploymentId }: Name): void {
    const servers = this.#downtimes.get(deploymentId)?.servers;
    if (servers?.get(container)?.kind !== "stopped") return;
    servers.set(container, { kind: "started", endsMs: this.#clock.monotonicMs() + SERVER_START_MS });
  }

  /**
   * Begins the downtime of each new deployment. Also counts a container as started if no start is planned for it,
   * because Podman has started it at boot, it is a finished job, or a change has removed it.
   */
  follow({ deployments, slots, stopping, startupChecks }: PassPlan): void {
    for (const [id, { isNew, record }] of deployments) {
      if (!isNew) continue;
      this.begin(id, { kind: "containers", names: record.current?.containers.map(({ name }) => name) ?? [] });
    }
    const unstarted = slots.filter(({ awaitsOthers, steps }) =>
      awaitsOthers || steps.some(({ kind }) => kind === "start")
    );
    const awaited = new Set([
      ...unstarted.filter(({ owner }) => !startupChecks.has(owner.deploymentId)),
      ...startupChecks.values().flatMap(({ change }) => change.incoming),
    ].map(({ key }) => key));
    for (const [deploymentId, { servers }] of this.#downtimes) {
      if (!deployments.has(deploymentId)) this.#downtimes.delete(deploymentId);
      if (stopping.has(deploymentId)) continue;
      for (const container of servers.keys()) {
        if (!awaited.has(slotKey(deploymentId, container))) this.noteStart({ container, deploymentId });
      }
    }
  }

  /** Whether the exits of a container since `sinceMs`, on the monotonic clock, are no crashes. */
  excuses({ container, deploymentId }: Name, sinceMs: number): boolean {
    const downtime = this.#downtimes.get(deploymentId);
    return downtime !== undefined && isExcused(container, this.#containersOf(deploymentId), downtime, sinceMs);
  }

  /** When to list the containers again. A listing at the end of a downtime tells excused exits from later ones. */
  nextDueMs(listedMs: number): number {
    const ends = [...this.#downtimes].filter(([id, { servers }]) =>
      servers.size > 1 || this.#containersOf(id).length > 1
    )
      .flatMap(([, { servers }]) => [...servers.values()])
      .flatMap((state) => state.kind === "started" && state.endsMs > listedMs ? [state.endsMs] : []);
    return ends.length === 0 ? Infinity : Math.min(this.#clock.monotonicMs() + DOWNTIME_LOOK_MS, ...ends);
  }

  #containersOf(deploymentId: string): readonly WorkloadContainer[] {
    const { current, switching } = this.#records().get(deploymentId) ?? {};
    return (switching?.next ?? current)?.containers ?? [];
  }
}
