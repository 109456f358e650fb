/**
 * Restarts or recreates the containers that no longer work because something on the device has changed:
 *
 * - Hardware was unplugged and is back. The kernel makes a new device node, and a container keeps the old, dead one.
 * - A disk or share was mounted late, or again. A container keeps the bare folder, or the dead mount.
 * - Podman was upgraded, and cannot start the containers that its earlier version created.
 * - Podman was upgraded, and the address that its earlier version gave `host-gateway` no longer leads to the device.
 *
 * A udev rule would notice replugged hardware sooner, but an agent release cannot install one.
 *
 * @module
 */
import { HOST_GATEWAY } from "../../../contracts/containers/container_settings.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { type Clock, doubledMs } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { namesTakenPort } from "../../podman/engine_error.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { hasAllItNeeds } from "../act/apply_change.ts";
import { type ApplyOptions, isExpectedFailure } from "../act/apply_steps.ts";
import type { SlotAttempts } from "../act/slot_attempts.ts";
import type { Problem } from "../plan/plan_containers.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { isAwaitedJob, type SlotPlan } from "../plan/plan_slots.ts";
import type { Remedy, RequestedRestarts } from "./requested_restarts.ts";

/** The shortest time between two checks, in ms. A check is costly: Podman starts a process for each `/dev` node. */
const CHECK_INTERVAL_MS = 10_000;
/**
 * How long a container must keep failing to start before the agent considers recreating it, in ms. Keep this under
 * three minutes: an agent that cannot reach NATS exits after that time, and the next process counts from zero.
 */
const FAILING_MIN_MS = 60_000;
/** The first pause before a remedy that has not helped is tried again, in ms. It doubles each time. */
const REMEDY_PAUSE_MIN_MS = 60_000;
const REMEDY_PAUSE_MAX_MS = 6 * 60 * 60_000;

const REPLUGGED: Remedy = { recreate: false, why: "whose hardware has been plugged in again" };
const MOUNTED_LATE: Remedy = { recreate: false, why: "whose disk or share was mounted after their start" };
const UNSTARTABLE: Remedy = {
  recreate: true,
  why: "that another version of Podman has created, and that do not start",
};
const GATEWAY_MOVED: Remedy = { recreate: true, why: `whose ${HOST_GATEWAY} is from an earlier version of Podman` };

type Attempts = Pick<SlotAttempts, "failureOf">;
type Restarter = Pick<RequestedRestarts, "restartSlot">;

/** What is known about a container for as long as something is wrong with it. */
interface Trouble {
  readonly sinceMs: number;
  remedies: number;
  /**
   * The earliest time at which the container may be restarted or recreated again. Some programs reset their hardware at
   * each start, which looks like replugging, so without a pause they would be restarted constantly.
   */
  notBeforeMs: number;
  /** The last start failure that `#isDue` has seen, kept so that each failure is handled only once. */
  failure?: Problem | null;
}

export class OutdatedContainers {
  readonly #clock: Clock;
  readonly #attempts: Attempts;
  readonly #restarter: Restarter;
  readonly #log: Logger;
  #nextCheckMs = 0;
  /** The containers that have a problem, keyed by container ID. */
  #troubles = new Map<string, Trouble>();

  constructor(clock: Clock, attempts: Attempts, restarter: Restarter, log: Logger) {
    this.#clock = clock;
    this.#attempts = attempts;
    this.#restarter = restarter;
    this.#log = log;
  }

  /**
   * Restarts or recreates the outdated containers.
   *
   * @returns true if it tried to change any container, so that the caller's list of containers is out of date
   */
  async tend(plan: PassPlan, options: ApplyOptions): Promise<boolean> {
    const { startupChecks, upkeep } = plan;
    // Deployments in their startup check are skipped, because restarting any of their containers could fail it.
    const slots = upkeep.filter(({ owner }) => !startupChecks.has(owner.deploymentId));
    const outdated = await this.#find(slots, plan, options);
    for (const [slot, remedy] of outdated) {
      await this.#restarter.restartSlot(slot, remedy, slots, options);
      if (options.suspended.hasWaited) break;
    }
    return outdated.size > 0;
  }

  /**
   * Finds the containers to restart or recreate now. One that Podman fails to inspect is skipped until a later call.
   */
  async #find(slots: readonly SlotPlan[], plan: PassPlan, options: ApplyOptions): Promise<Map<SlotPlan, Remedy>> {
    const found = new Map<SlotPlan, Remedy>();
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#nextCheckMs) return found;
    this.#nextCheckMs = nowMs + CHECK_INTERVAL_MS;
    const earlier = this.#troubles;
    this.#troubles = new Map();
    for (const slot of slots) {
      if (slot.state.kind !== "present" || slot.wanted === undefined) continue;
      const { container } = slot.state;
      options.onProgress();
      try {
        const remedy = container.phase === "running"
          ? await remedyWhileRunning(container, slot, slots, options)
          : await this.#remedyWhileDown(container, slot, options);
        if (remedy === undefined) continue;
        // The restart of a server would break a job that uses it.
        if (remedy === MOUNTED_LATE && deploymentsWithJobs(plan).has(slot.owner.deploymentId)) continue;
        const trouble = earlier.get(container.id) ?? { sinceMs: nowMs, remedies: 0, notBeforeMs: 0 };
        this.#troubles.set(container.id, trouble);
        if (!this.#isDue(remedy, trouble, slot) || !await hasAllItNeeds(container, slot, options)) continue;
        const pauseMs = doubledMs(trouble.remedies++, { minMs: REMEDY_PAUSE_MIN_MS, maxMs: REMEDY_PAUSE_MAX_MS });
        trouble.notBeforeMs = nowMs + pauseMs;
        found.set(slot, remedy);
      } catch (error) {
        if (!isExpectedFailure(error)) throw error;
        const fields = { container: container.name, error: errorText(error) };
        if (isFleetError(error, "E_ENGINE_TIMEOUT") || isFleetError(error, "E_ENGINE_MOUNT_TABLE")) {
          this.#log.state(`outdated ${slot.key}`, "cannot check a container", fields, "warn");
        }
      }
    }
    return found;
  }

  /**
   * Returns the remedy for a container that fails to start and was created by another version of Podman. The remedy
   * recreates the container with the current version, so it applies once per upgrade of Podman.
   */
  async #remedyWhileDown(container: EngineContainer, slot: SlotPlan, { engine }: ApplyOptions) {
    const failure = this.#attempts.failureOf(slot);
    if (failure?.reason !== "StartFailed") return undefined;
    if (namesTakenPort(failure.error) || failure.missingBytes !== undefined) return undefined;
    return await engine.isFromOtherVersion(container) ? UNSTARTABLE : undefined;
  }

  /**
   * Whether it is time to restart or recreate a container. For a container that fails to start, this returns true at
   * most once per failed start. The agent backs off between starts, so it also backs off between recreations.
   */
  #isDue(remedy: Remedy, trouble: Trouble, slot: SlotPlan): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < trouble.notBeforeMs) return false;
    if (remedy !== UNSTARTABLE) return true;
    const failure = this.#attempts.failureOf(slot);
    const isNew = failure !== trouble.failure;
    trouble.failure = failure;
    return isNew && nowMs - trouble.sinceMs >= FAILING_MIN_MS;
  }
}

async function remedyWhileRunning(
  container: EngineContainer,
  slot: SlotPlan,
  slots: readonly SlotPlan[],
  { engine }: ApplyOptions,
): Promise<Remedy | undefined> {
  // Never restart a job (a container that runs to completion), because it must not run twice. Also, a job that flashes
  // firmware makes its hardware disappear and come back on purpose.
  if (isJob(slot, slots)) return undefined;
  const { devices = [], extraHosts = [], volumes = [] } = slot.wanted ?? {};
  const gateway = extraHosts.find(({ address }) => address === HOST_GATEWAY);
  if (gateway !== undefined && await engine.networking.hasStaleGateway(container.id, gateway.name)) {
    return GATEWAY_MOVED;
  }
  const paths = devices.map(({ source, target = source }) => target);
  if (paths.length > 0 && await engine.hasLostHardware(container, paths)) return REPLUGGED;
  const binds = volumes.filter(({ type }) => type === "bind");
  return binds.length > 0 && await engine.hasMissedMount(container.id, binds) ? MOUNTED_LATE : undefined;
}

/** The IDs of the deployments that run a job, such as a migration, or have to run one again after a rollback. */
function deploymentsWithJobs({ deployments, upkeep }: PassPlan): Set<string> {
  const running = upkeep.filter(({ state }) => state.kind === "present" && state.container.phase === "running");
  const jobs = running.filter((slot) => isJob(slot, upkeep));
  const reruns = [...deployments.values()].flatMap(({ reruns }) => reruns.map(({ slot }) => slot));
  return new Set([...jobs, ...reruns].map(({ owner }) => owner.deploymentId));
}

function isJob({ owner, wanted }: SlotPlan, slots: readonly SlotPlan[]): boolean {
  const siblings = slots.filter((slot) => slot.owner.deploymentId === owner.deploymentId);
  return wanted?.restartPolicy === "no" || isAwaitedJob(owner.container, siblings.flatMap((slot) => slot.wanted ?? []));
}
