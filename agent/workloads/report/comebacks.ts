/**
 * Keeps a deployment `ready` during an expected restart, while its containers wait for health checks or for each other.
 * If the deployment left `ready` and came back, `fleet-operator` would count a crash and hold the rollout.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { DeploymentView } from "./deployment_view.ts";

/** The longest time that a restarted deployment stays `ready` while its containers are still starting, in ms. */
const COMEBACK_MAX_MS = 60 * 60_000;

export class Comebacks {
  readonly #clock: Clock;
  #shown: readonly DeploymentView[] = [];
  /** The deployments that were ready before their restart and are not ready again yet, keyed by deployment ID. */
  readonly #expected = new Map<string, { readonly entry: string; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Notes that a deployment is about to be restarted, so that its status stays `ready` meanwhile. Does nothing unless
   * the deployment was last reported as `ready`.
   */
  expect(deploymentId: string): void {
    const before = this.#shown.find((view) => view.deploymentId === deploymentId);
    if (before?.phase !== "ready") return;
    this.#expected.set(deploymentId, { entry: entryOf(before), untilMs: this.#clock.monotonicMs() + COMEBACK_MAX_MS });
  }

  /** @param stopping The IDs of the deployments that wait for a slow stop. They keep the status that they had before */
  maskExpectedRestarts(found: readonly DeploymentView[], stopping: ReadonlySet<string>): readonly DeploymentView[] {
    const views = found.map((view) =>
      stopping.has(view.deploymentId) && this.#shown.find((one) => one.deploymentId === view.deploymentId) || view
    );
    const nowMs = this.#clock.monotonicMs();
    for (const [id, { entry, untilMs }] of this.#expected) {
      if (stopping.has(id)) continue;
      const view = views.find(({ deploymentId }) => deploymentId === id);
      const isStarting = view?.phase === "progressing" || view?.phase === "pending";
      if (!isStarting || entryOf(view) !== entry || nowMs >= untilMs) this.#expected.delete(id);
    }
    this.#shown = views.map((view) =>
      this.#expected.has(view.deploymentId) ? defined({ ...view, phase: "ready" as const, reason: undefined }) : view
    );
    return this.#shown;
  }
}

/** Returns a key that changes whenever the deployment gets a new version, a retry, or new secrets or labels. */
function entryOf({ generation, revision, values, version }: DeploymentView): string {
  return JSON.stringify([generation, version, revision, values]);
}
