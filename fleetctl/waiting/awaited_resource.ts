/**
 * Judges one resource of a wait by its goals, and by what the rest of the fleet says about its status.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { conditionOf } from "../../fleet/resources/conditions.ts";
import { targetsOfDeployment } from "../../fleet/deployments/device_list.ts";
import { deploymentProgress, deploymentState } from "../../fleet/deployments/kind.ts";
import { withDetail } from "../../fleet/display/format.ts";
import { awaitedBy, waitingText } from "../../fleet/display/waiting_text.ts";
import { type FleetAccess, reportedValue } from "../../fleet/ports/fleet_access.ts";
import { isStaged } from "../../fleet/kinds/staged.ts";
import type { StagedResource } from "../../fleet/ports/resource_store.ts";
import { isRolledBack } from "../../fleet/deployments/rolled_back.ts";
import { doubledMs } from "../../lib/deadline.ts";
import { type AwaitedChange, presentChange } from "./awaited_change.ts";
import { type Look, whyBlockIsStale, whyReadyIsStale, whyRestoreHolds, whyTargetsRefuse } from "./stale_status.ts";
import { type Goal, isOutdated, isReadyGoal, isStatusGoal, judgeGoal, type Resource, type Verdict } from "./goals.ts";

/** The pauses after which a stale status is checked again. A check may read all devices, so the pauses grow. */
const RECHECK = { minMs: 250, maxMs: 30_000 };
/** How often a wait for an unready rollout reads all devices, to learn whether the server has gone back, in ms. */
const REFUSALS_CHECK_MS = 60_000;

/** What a wait expects of each of its resources. */
export interface Expectation {
  readonly for: readonly Goal[];
  /** Returns the change that a resource is awaited for. By default, that is the one which it has at the start. */
  readonly changeOf?: (resource: Resource) => AwaitedChange;
  /**
   * Says why the status does not reflect the awaited change yet, or returns undefined once it does. Needed for changes
   * that leave `metadata.generation` as it is, such as a secret's new value.
   */
  readonly whyOutdated?: (resource: Resource) => string | undefined;
}

/** One resource of a wait, with what the wait has learned about it. */
export class AwaitedResource {
  /** Why the resource has not met the goals, as the wait last said. */
  text: string | undefined;
  readonly #expectation: Expectation;
  readonly #stored: Resource | undefined;
  #resource: Resource | undefined;
  #change: AwaitedChange | undefined;
  /** While the status is stale: how many checks in a row have found that, and when the next one is due. */
  #stale: { readonly checks: number; readonly dueMs: number } | undefined;
  /** When the resource was last found to have no target that refuses the server. */
  #unrefusedAtMs = -Infinity;

  /** @param stored The resource as it was stored before the watch began */
  constructor(expectation: Expectation, stored?: Resource) {
    this.#expectation = expectation;
    this.#resource = this.#stored = stored;
  }

  /** Undefined if the resource has not been found. */
  get resource(): Resource | undefined {
    return this.#resource;
  }

  /** When to judge the resource again without an event, or null if there is no need. */
  get recheckAtMs(): number | null {
    return this.#stale?.dueMs ?? null;
  }

  /** Takes the watch's copy. @returns false if that copy predates the stored one, and so was ignored */
  update(resource: Resource | undefined): boolean {
    const [seen, stored] = [resource?.metadata, this.#stored?.metadata];
    if (seen !== undefined && seen.uid === stored?.uid && seen.generation < stored.generation) return false;
    this.#resource = resource;
    return true;
  }

  /** Returns the verdict that most needs telling, or undefined if all goals are met. A long wait outlasts a failed read. */
  async judge(look: Look): Promise<Verdict | undefined> {
    const unmet = await this.#unmetGoal(look).catch((error): Verdict => {
      if (!isFleetError(error) || error.retry !== "transient") throw error;
      return { state: "stale", text: errorText(error) };
    });
    const checks = this.#stale?.checks ?? 0;
    const dueMs = performance.now() + doubledMs(checks, RECHECK);
    this.#stale = unmet?.state === "stale" ? { checks: checks + 1, dueMs } : undefined;
    return unmet;
  }

  async #unmetGoal(look: Look): Promise<Verdict | undefined> {
    const { for: goals, whyOutdated } = this.#expectation;
    const resource = this.#resource;
    const verdicts = goals.map((goal) => judgeGoal(goal, resource));
    const unmet = verdicts.find(({ state }) => state === "blocked") ?? verdicts.find(({ state }) => state !== "met");
    if (resource === undefined) return unmet;
    await this.#bindToChange(resource, look);
    const doubt = because("replaced", this.#change?.whyReplaced(resource)) ??
      because("stale", await this.#whyResumeIsNeeded(resource, unmet, look)) ??
      because("outdated", whyOutdated?.(resource));
    if (doubt !== undefined || !isStaged(resource) || !goals.some(isReadyGoal)) return doubt ?? unmet;
    return await (unmet === undefined ? this.#checkReady(resource, look) : this.#checkUnready(resource, unmet, look));
  }

  /** A wait that also has goals for the spec, such as a version, is bound to the change that first meets those goals. */
  async #bindToChange(resource: Resource, look: Look): Promise<void> {
    const { changeOf = (first) => presentChange(first, look), for: goals } = this.#expectation;
    const hasSpec = goals.every((goal) => isStatusGoal(goal) || judgeGoal(goal, resource).state === "met");
    if (this.#change !== undefined || !hasSpec || !goals.some(isStatusGoal)) return;
    // The first listing may already have a later spec than the one that was stored at the start.
    const first = goals.every(isStatusGoal) ? this.#stored : undefined;
    this.#change = await changeOf(first ?? resource);
  }

  /** Checks that a rollout which reads as ready is so with the awaited change. */
  async #checkReady(resource: StagedResource, look: Look): Promise<Verdict | undefined> {
    const stale = await whyReadyIsStale(resource, look);
    // The secrets are read last, because devices that have followed an undo look up to date.
    const lost = resource.kind === "FleetDeployment" ? await this.#change?.whySecretLost?.(resource) : undefined;
    return because("replaced", lost) ?? because("stale", stale);
  }

  /** Checks whether an unready rollout can still become ready by itself. */
  async #checkUnready(resource: StagedResource, unmet: Verdict, look: Look): Promise<Verdict> {
    if (unmet.state !== "blocked" && !await hasRolledBack(resource, look.fleet)) return unmet;
    // A wait with `whyOutdated` knows already that the status covers its secret.
    const mayBeStale = resource.kind === "FleetDeployment" && !this.#expectation.whyOutdated;
    const stale = mayBeStale ? await whyBlockIsStale(resource, look) : undefined;
    const failures = unmet.state === "blocked" ? [] : [failuresOf(resource), awaitedText(resource)];
    return because("stale", stale) ?? { state: "blocked", text: [unmet.text, ...failures].filter(Boolean).join("; ") };
  }

  /** Says so if the awaited status means nothing until `fleetctl nats resume`. A task that has ended stays so. */
  async #whyResumeIsNeeded(resource: Resource, unmet: Verdict | undefined, look: Look): Promise<string | undefined> {
    const { for: goals } = this.#expectation;
    const isWaiting = unmet?.state === "waiting";
    if (!isStaged(resource) || !goals.some(isReadyGoal)) {
      return isWaiting && goals.some(isStatusGoal) ? await whyRestoreHolds(look) : undefined;
    }
    const held = await whyRestoreHolds(look);
    const isChecked = isWaiting && performance.now() - this.#unrefusedAtMs < REFUSALS_CHECK_MS;
    if (held !== undefined || unmet?.state === "blocked" || isChecked) return held;
    const refused = await whyTargetsRefuse(resource, look);
    this.#unrefusedAtMs = refused === undefined ? performance.now() : -Infinity;
    return refused;
  }
}

function because(state: Verdict["state"], text: string | undefined): Verdict | undefined {
  return text === undefined ? undefined : { state, text };
}

export function awaitedText(resource: Resource | undefined): string | undefined {
  const text = resource && isStaged(resource) ? waitingText(awaitedBy(resource)) : undefined;
  return text && `it waits for ${text}`;
}

/** The failures of a release or deployment under its present spec, such as `1 failed (device-1: app: exited …)`. */
export function failuresOf(resource: Resource | undefined): string | undefined {
  if (resource?.kind !== "AgentRelease" && resource?.kind !== "FleetDeployment") return undefined;
  const degraded = conditionOf(resource, "Degraded");
  if (degraded?.status !== "True" || isOutdated(resource)) return undefined;
  return withDetail(degraded.message, resource.status?.lastError);
}

/**
 * Whether a deployment waits only for devices that have rolled back to their previous containers. Waiting is then
 * pointless, because they do not retry for at least an hour. A release needs no such check, because its status says
 * `Stalled`.
 */
async function hasRolledBack(resource: Resource, fleet: FleetAccess): Promise<boolean> {
  if (resource.kind !== "FleetDeployment" || failuresOf(resource) === undefined) return false;
  if (deploymentState(resource) !== "Degraded") return false;
  if (deploymentProgress(resource) !== "blocked") return false;
  // Start with a cheap check. The deployment's status quotes one failed device, and if that device has not rolled back,
  // the answer is false. This avoids reading every device's report while devices are still retrying.
  if (!isRolledBack(resource.status?.lastFailure)) return false;
  const { found } = await fleet.deployments({ deploymentId: resourceIdentity(resource.metadata).uid });
  const failed = targetsOfDeployment(resource, found, new Map()).filter(({ state }) => state === "failed");
  return failed.length === resource.status?.failed && failed.every(({ status }) => isRolledBack(reportedValue(status)));
}
