/**
 * A device's deployments as the broker sees them: it reads the desired state by the agent's own rule,
 * and reports, by a script instead of by Podman.
 *
 * @module
 */
import { identityOf } from "../../agent/workloads/report/deployment_view.ts";
import {
  applySnapshot,
  type DesiredState,
  type DesiredStateEntry,
  NO_DESIRED_STATE,
  readSnapshot,
} from "../../agent/workloads/desired_state.ts";
import { BUCKETS, deploymentStatusKey, desiredStateFilter } from "../../contracts/buckets.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import type { DeploymentPhase, DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";

/** What becomes of a deployment on a device. */
export type WorkloadOutcome = "ready" | "pending" | "failed" | "silent";

/** What a device does with its deployments. */
export interface WorkloadScript {
  /** Default `ready`. */
  readonly outcome?: (name: string, generation: number) => WorkloadOutcome;
  /** The containers that it reports for a ready deployment. Default none. */
  readonly containers?: DeploymentStatus["containers"];
}

/** Deployments of one device. */
export class ScriptedWorkloads {
  readonly id: string;
  /** What it did, in order: `+name`, `~name` for a change, `-name`. */
  readonly history: string[] = [];
  readonly #bus: Bus;
  readonly #script: WorkloadScript;
  #desiredState: DesiredState = NO_DESIRED_STATE;

  constructor(bus: Bus, id: string, script: WorkloadScript = {}) {
    this.#bus = bus;
    this.id = id;
    this.#script = script;
  }

  /** What runs, as `name generation`, in order of name. */
  get running(): string[] {
    return [...this.#desiredState.entries.values()].map(({ name, generation }) => `${name} ${generation}`).sort();
  }

  /** What runs, as `name image`, in order of name. */
  get images(): string[] {
    return [...this.#desiredState.entries.values()].map(({ name, workload }) =>
      `${name} ${workload.kind === "containers" ? workload.containers[0]?.image : workload.reason}`
    ).sort();
  }

  /** Follows the desired state until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const bucket = await this.#bus.bucket(BUCKETS.desiredState);
    for await (const event of bucket.watch(desiredStateFilter(this.id), signal)) {
      if (event.kind === "restarted") continue;
      // While the broker is down nothing is taken; the watch reports when it is back.
      await this.take().catch(() => {});
    }
  }

  /** Takes one snapshot, as an agent does for every change. */
  async take(): Promise<void> {
    const snapshot = await snapshotMap(await this.#bus.bucket(BUCKETS.desiredState), desiredStateFilter(this.id));
    const before = this.#desiredState;
    const change = applySnapshot(before, readSnapshot(this.id, [...snapshot.values()]));
    this.#desiredState = change.desiredState;
    const nameOf = (token: string) =>
      (change.desiredState.entries.get(token) ?? before.entries.get(token))?.name ?? token;
    for (const [mark, tokens] of [["+", change.added], ["~", change.changed], ["-", change.removed]] as const) {
      this.history.push(...tokens.map((token) => mark + nameOf(token)));
    }
    for (const token of change.removed) {
      await (await this.#bus.bucket(BUCKETS.deploymentStatus)).delete(deploymentStatusKey(this.id, token));
    }
    for (const [token, entry] of change.desiredState.entries) {
      const earlier = before.entries.get(token);
      const isSame = earlier !== undefined && canonicalJson(identityOf(earlier)) === canonicalJson(identityOf(entry));
      if (!isSame) await this.#report(token, entry);
    }
  }

  /** Publishes a deployment's status. */
  async publish(uid: string, phase: DeploymentPhase, changes: Partial<DeploymentStatus> = {}): Promise<void> {
    const now = new Date().toISOString();
    const status: DeploymentStatus = {
      schema: 1,
      deviceId: this.id,
      deploymentId: uid,
      phase,
      containers: [],
      since: now,
      updatedAt: now,
      ...changes,
    };
    const bucket = await this.#bus.bucket(BUCKETS.deploymentStatus);
    await bucket.put(deploymentStatusKey(this.id, uid), new TextEncoder().encode(JSON.stringify(status)));
  }

  async #report(uid: string, entry: DesiredStateEntry) {
    const { name, generation } = entry;
    const outcome = this.#script.outcome?.(name, generation) ?? "ready";
    if (outcome === "silent") return;
    const failure = outcome === "failed" ? { reason: "ImageUnavailable", error: `app: no image for ${name}` } : {};
    const containers = outcome === "ready" ? this.#script.containers ?? [] : [];
    await this.publish(uid, outcome, { ...identityOf(entry), ...failure, containers });
  }
}
