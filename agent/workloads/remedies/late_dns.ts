/**
 * Keeps containers connected when the device's network comes up late, or its name servers or search domains change.
 *
 * The engine updates a container's name servers and route while the container runs, so a flapping uplink causes no
 * restart. The exception is a container that started before the device had any name server, which is restarted once.
 * Such a container was not given the device's IP address either, and many programs never recover from a start without
 * DNS.
 *
 * The agent inspects the containers instead of waiting for a "network is up" event. It would miss that event if the
 * network came up before the agent started.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { type Clock, doubledMs } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import type { ContainerEngine, EngineContainer } from "../../podman/port.ts";
import type { Blockers } from "../../reporting/heartbeat.ts";
import { isComplete, type StopContainers } from "../act/container_stops.ts";
import type { DeploymentChanges } from "../act/deployment_changes.ts";
import type { AnnounceStop } from "../act/planned_stops.ts";
import { ownershipOf } from "../container_labels.ts";
import type { MutationGate } from "../mutation_gate.ts";
import type { ContainerIdentities } from "../observe/container_identities.ts";
import { belongsTo, containerOf, type Owned, runOf } from "../plan/deployment_record.ts";
import { isAwaitedJob } from "../plan/plan_slots.ts";

/**
 * The delay before retrying a failed refresh of a container's network. It doubles with each failure, because each try
 * can write to the disk.
 */
const RETRY_PAUSE = { minMs: 30_000, maxMs: 60 * 60_000 };
/**
 * How many times in a row the refresh of a container's network must fail before the heartbeat reports it. A single
 * failure may only mean that the container has exited.
 */
const REPORTED_FAILURES_MIN = 2;

interface LateDnsOptions {
  readonly deviceId: string;
  readonly engine: Pick<ContainerEngine, "isDiskFull" | "networking">;
  readonly stopContainers: StopContainers;
  readonly blockers: Pick<Blockers, "set">;
  readonly gate: MutationGate;
  readonly announceStop: AnnounceStop;
  readonly changes: Pick<DeploymentChanges, "records">;
  readonly identities: Pick<ContainerIdentities, "start">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onProgress: () => void;
}

type Serving = Owned & { readonly wanted: WorkloadContainer };

/** The last check of a container. */
interface Check {
  /** Changes when the container restarts or the device's name servers change. Either triggers a new check. */
  readonly subject: string;
  readonly failures: number;
  /** When to try again, on the monotonic clock. Infinity after a success. */
  readonly dueMs: number;
  /** Why the refresh of the container's network failed. */
  readonly error?: string;
  /** Whether the refresh failed because the disk was full. It is then retried as soon as the disk has room. */
  readonly lackedRoom?: boolean;
}

export class LateDns {
  readonly #options: LateDnsOptions;
  /** The last check of each container, keyed by container ID. */
  readonly #checks = new Map<string, Check>();
  /**
   * The IDs of the containers that were restarted because they had started without DNS. Each is restarted only once.
   */
  #restarted = new Set<string>();
  /** The device's name servers when they were last read. Undefined while there is no container to update. */
  #servers: string | undefined;

  constructor(options: LateDnsOptions) {
    this.#options = options;
  }

  /**
   * Checks the name servers of the running containers, and repairs them where needed.
   *
   * @returns true if it restarted a container, so that `listed` is out of date
   */
  async tend(listed: readonly EngineContainer[]): Promise<boolean> {
    const { deviceId, gate } = this.#options;
    const ids = new Set(listed.map(({ id }) => id));
    for (const id of this.#checks.keys()) if (!ids.has(id)) this.#checks.delete(id);
    this.#restarted = this.#restarted.intersection(ids);
    const running = listed.filter((one) => one.phase === "running" && ownershipOf(deviceId, one) !== null);
    this.#reportFailure(running);
    this.#servers = undefined;
    if (!gate.isOpen || running.length === 0) return false;

    const servers = this.#servers = await this.#readServers();
    const due = running.filter((container) => this.#isDue(container, servers));
    const late = await this.#findLate(due);
    if (late.length > 0) return (await gate.run(() => this.#restart(late))).admitted;
    for (const container of due) await gate.run(() => this.#refresh(container, servers));
    this.#reportFailure(running);
    return false;
  }

  /**
   * Makes the heartbeat name a running container whose network refresh keeps failing. Clears that report if there is no
   * such container.
   */
  #reportFailure(running: readonly EngineContainer[]): void {
    const [problem = null] = running.flatMap(({ id, name }) => {
      const { error, failures = 0 } = this.#checks.get(id) ?? {};
      return failures >= REPORTED_FAILURES_MIN ? `${name}: ${error}` : [];
    }).sort();
    this.#options.blockers.set("network", problem);
  }

  /** Whether a change of the device's name servers would have to be passed on to any running container. */
  get isWatching(): boolean {
    return this.#servers !== undefined;
  }

  /** Whether the device's name servers have changed since the last look. Reads a file, and asks Podman nothing. */
  async hasNewServers(): Promise<boolean> {
    if (!this.isWatching) return false;
    const servers = await this.#readServers();
    if (servers === "" || servers === this.#servers) return false;
    this.#servers = servers;
    return true;
  }

  /** Reads the device's name servers with its search domains, because two sites can differ in the domains alone. */
  async #readServers(): Promise<string> {
    const { networking } = this.#options.engine;
    return [...await networking.nameServers(), ...await networking.searchDomains()].join(" ");
  }

  #lastCheck(container: EngineContainer, servers: string): Check {
    const subject = `${runOf(container)} ${servers}`;
    const last = this.#checks.get(container.id);
    return last?.subject === subject ? last : { subject, failures: 0, dueMs: 0 };
  }

  #isDue(container: EngineContainer, servers: string): boolean {
    const { clock, engine } = this.#options;
    const { dueMs, lackedRoom = false } = this.#lastCheck(container, servers);
    return dueMs <= clock.monotonicMs() || lackedRoom && !engine.isDiskFull();
  }

  async #refresh(container: EngineContainer, servers: string): Promise<void> {
    const { clock, engine, log, onProgress } = this.#options;
    const { failures, subject } = this.#lastCheck(container, servers);
    onProgress();
    try {
      if (await engine.networking.refresh(container.id)) {
        log.info("gave a container the device's new name servers", { container: container.name, servers });
      }
      this.#checks.set(container.id, { subject, failures: 0, dueMs: Infinity });
    } catch (error) {
      this.#warn(error);
      const dueMs = clock.monotonicMs() + doubledMs(failures, RETRY_PAUSE);
      const cause = { error: errorText(error), lackedRoom: engine.isDiskFull() };
      this.#checks.set(container.id, { subject, failures: failures + 1, dueMs, ...cause });
    }
  }

  #warn(error: unknown): void {
    if (!isFleetError(error)) throw error;
    this.#options.log.state("late-dns", "cannot refresh a container's network", { error: errorText(error) }, "warn");
  }

  /**
   * Finds the containers that started before the device had a name server, and that the agent is allowed to restart.
   */
  async #findLate(containers: readonly EngineContainer[]): Promise<Serving[]> {
    const { changes, engine, onProgress } = this.#options;
    // Restart nothing while any deployment is switching to new containers, because a restart would fail their startup
    // check. Restarting just the other deployments would not help. Podman sets up outside access once for all its
    // networks, and does so again only after all their containers have stopped.
    if (changes.records.values().some(({ switching }) => switching?.next)) return [];
    const late: Serving[] = [];
    for (const one of containers.flatMap((container) => this.#findRestartable(container) ?? [])) {
      onProgress();
      if (await engine.networking.lacksNameServers(one.container.id).catch((error) => this.#warn(error))) {
        late.push(one);
      }
    }
    return late;
  }

  /**
   * Returns a container with its owner and specification, if it may be restarted to give it DNS. Undefined if it is not
   * part of a current workload, was already restarted for this reason, or is a job that must run to its end.
   */
  #findRestartable(container: EngineContainer): Serving | undefined {
    const owner = ownershipOf(this.#options.deviceId, container);
    const current = owner && this.#options.changes.records.get(owner.deploymentId)?.current;
    const wanted = current && containerOf(current, owner);
    if (!wanted || !belongsTo(current, { owner }) || this.#restarted.has(container.id)) return undefined;
    const isJob = wanted.restartPolicy === "no" || isAwaitedJob(wanted.name, current.containers);
    return isJob ? undefined : { container, owner, wanted };
  }

  /**
   * Restarts the containers together. Any that depend on others, or that fail to start here, are left stopped for the
   * agent's reconcile loop to start.
   */
  async #restart(late: readonly Serving[]): Promise<void> {
    const { announceStop, identities, log, onProgress, stopContainers } = this.#options;
    const containers = late.map(({ container }) => container.name).join(" ");
    log.info("restarting containers that started before the device had a name server", { containers });
    for (const one of late) {
      this.#restarted.add(one.container.id);
      await announceStop({ kind: "late-dns", ...one });
    }
    if (!isComplete(await stopContainers(late))) return;
    for (const one of late.filter(({ wanted }) => !wanted.dependsOn?.length)) {
      onProgress();
      await identities.start(one, one.container.id).catch(() => {});
    }
  }
}
