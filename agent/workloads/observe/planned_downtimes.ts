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
import { type Downtime, isExcused } from "../plan/excused_exits.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { slotKey } from "../plan/plan_slots.ts";

/** How long a server may take from its start until it serves its clients, in ms. */
const SERVER_START_MS = 60_000;
/** The interval between listings during that time, in ms. It is short enough to notice a client's crash loop. */
const DOWNTIME_LOOK_MS = 5_000;

type Kept = Pick<KeptWorkloads, "bootId" | "downtimes">;
type Name = Pick<Ownership, "container" | "deploymentId">;

export class PlannedDowntimes {
  readonly #clock: Clock;
  readonly #bootId: string;
  readonly #records: () => ReadonlyMap<string, DeploymentRecord>;
  /** The latest downtime of each deployment, keyed by deployment ID. */
  readonly #downtimes = new Map<string, Downtime>();

  constructor(clock: Clock, bootId: string, records: () => ReadonlyMap<string, DeploymentRecord>) {
    this.#clock = clock;
    this.#bootId = bootId;
    this.#records = records;
  }

  /** Resumes the downtimes of the previous agent process, or begins those of a boot. The records must be restored. */
  restore({ bootId = this.#bootId, downtimes = [] }: Kept): void {
    for (const downtime of downtimes) this.#resume(downtime);
    if (bootId === this.#bootId) return;
    for (const deploymentId of this.#records().keys()) this.beginAsAtBoot(deploymentId);
  }

  #resume({ deploymentId, endsAtS = {}, servers, touched }: KeptDowntime): void {
    const endsMs = new Map(servers.map((server) => [server, Infinity]));
    for (const [server, atS] of Object.entries(endsAtS)) {
      // The wall clock may have been set back since the end was saved.
      const leftMs = Math.min(atS * 1_000 - this.#clock.nowMs(), SERVER_START_MS);
      // A downtime that is over still excuses the exits that this process finds at its first listing.
      endsMs.set(server, this.#clock.monotonicMs() + Math.max(0, leftMs));
    }
    this.#downtimes.set(deploymentId, { endsMs, touched });
  }

  /** Notes that all containers of a deployment start again unchanged. */
  beginAsAtBoot(deploymentId: string): void {
    const containers = this.#containersOf(deploymentId);
    // The start of a dependant must not excuse the crashes of its server.
    const named = containers.flatMap(({ dependsOn = [] }) => dependsOn).map(({ name }) => name);
    this.begin(deploymentId, containers.map(({ name }) => name), [...new Set(named)]);
  }

  /** What to save for the next agent process. A container that is alone in its deployment has no clients there. */
  get kept(): Kept {
    if (!this.#records().keys().some((id) => this.#containersOf(id).length > 1)) return {};
    const downtimes = [...this.#downtimes].map(([deploymentId, downtime]) => this.#toKeep(deploymentId, downtime))
      .filter(({ servers }) => servers.length > 0);
    return { bootId: this.#bootId, ...downtimes.length > 0 && { downtimes } };
  }

  #toKeep(deploymentId: string, { endsMs, touched }: Downtime): KeptDowntime {
    const names = this.#containersOf(deploymentId).map(({ name }) => name);
    const leftMs = (name: string) => (endsMs.get(name) ?? 0) - this.#clock.monotonicMs();
    const servers = names.filter((name) => leftMs(name) > 0);
    const started = servers.filter((name) => leftMs(name) < Infinity);
    const ends = started.map((name) => [name, Math.round((this.#clock.nowMs() + leftMs(name)) / 1_000)] as const);
    return {
      deploymentId,
      servers,
      touched: names.filter((name) => touched.includes(name)),
      endsAtS: Object.fromEntries(ends),
    };
  }

  /** Notes that the agent is about to stop or create the containers with the names in `servers`. */
  begin(deploymentId: string, servers: readonly string[], touched = servers): void {
    const earlier = [...this.#downtimes.get(deploymentId)?.endsMs ?? []];
    const endsMs = new Map(earlier.filter(([, ms]) => ms > this.#clock.monotonicMs()));
    for (const server of servers) endsMs.set(server, Infinity);
    this.#downtimes.set(deploymentId, { endsMs, touched });
  }

  /** Notes a container's start. Only its first start after {@link begin} counts. */
  noteStart({ container, deploymentId }: Name): void {
    const { endsMs } = this.#downtimes.get(deploymentId) ?? {};
    if (endsMs?.get(container) === Infinity) endsMs.set(container, this.#clock.monotonicMs() + SERVER_START_MS);
  }

  /**
   * Begins the downtime of each new deployment. Also counts a container as started if no start is planned for it,
   * because Podman has started it at boot, it is a finished job, or a change has removed it.
   */
  follow({ deployments, slots, trials }: PassPlan): void {
    for (const [id, { isNew, record }] of deployments) {
      if (isNew) this.begin(id, record.current?.containers.map(({ name }) => name) ?? []);
    }
    const unstarted = slots.filter(({ awaitsOthers, steps }) =>
      awaitsOthers || steps.some(({ kind }) => kind === "start")
    );
    const awaited = new Set([
      ...unstarted.filter(({ owner }) => !trials.has(owner.deploymentId)),
      ...trials.values().flatMap(({ change }) => change.incoming),
    ].map(({ key }) => key));
    for (const [deploymentId, { endsMs }] of this.#downtimes) {
      if (!deployments.has(deploymentId)) this.#downtimes.delete(deploymentId);
      for (const container of endsMs.keys()) {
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
    const ends = [...this.#downtimes].filter(([id, { endsMs }]) => endsMs.size > 1 || this.#containersOf(id).length > 1)
      .flatMap(([, { endsMs }]) => [...endsMs.values()])
      .filter((endsMs) => endsMs > listedMs && endsMs < Infinity);
    return ends.length === 0 ? Infinity : Math.min(this.#clock.monotonicMs() + DOWNTIME_LOOK_MS, ...ends);
  }

  #containersOf(deploymentId: string): readonly WorkloadContainer[] {
    const { current, switching } = this.#records().get(deploymentId) ?? {};
    return (switching?.next ?? current)?.containers ?? [];
  }
}
