/**
 * Restarts the containers that started before the device had a name server, once it has one. Podman writes a container's
 * `resolv.conf` only when it starts it, and at boot that is often before DHCP has answered.
 *
 * Only a restart helps, since `pasta`, which connects rootless containers, also takes its addresses only when it
 * starts. Watching for the network to come up would miss a network that comes up before the agent does.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { Logger } from "../../../lib/log.ts";
import type { ContainerEngine, EngineContainer } from "../../podman/port.ts";
import { ownershipOf } from "../container_labels.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import type { MutationGate } from "../mutation_gate.ts";
import type { RestartCounts } from "../observe/restart_counts.ts";
import { belongsTo, containerOf, type Owned } from "../plan/deployment_record.ts";

interface LateDnsOptions {
  readonly deviceId: string;
  readonly engine: Pick<ContainerEngine, "networking" | "start" | "stop">;
  readonly gate: MutationGate;
  readonly log: Logger;
  readonly onProgress: () => void;
}

type Serving = Owned & { readonly wanted: WorkloadContainer };

export class LateDns {
  readonly #options: LateDnsOptions;
  readonly #restarts: Pick<RestartCounts, "excuse">;
  /** The device's name servers, and the IDs of the containers that have been checked since they are these. */
  #checked = { servers: "", ids: new Set<string>() };

  constructor(options: LateDnsOptions, restarts: Pick<RestartCounts, "excuse">) {
    this.#options = options;
    this.#restarts = restarts;
  }

  /** @returns whether it changed a container, which makes the listing stale */
  async tend(listed: readonly EngineContainer[], records: ReadonlyMap<string, DeploymentRecord>): Promise<boolean> {
    const { engine, gate, log, onProgress } = this.#options;
    // A restart would fail a trial, and Podman renews what its networks share only when none of their containers runs.
    if (!gate.isOpen || [...records.values()].some(({ switching }) => switching?.next)) return false;
    const running = this.#restartable(listed, records).filter(({ container }) => container.phase === "running");
    if (running.length === 0) return false;
    try {
      const servers = (await engine.networking.nameServers()).join(" ");
      const known = servers === this.#checked.servers ? this.#checked.ids : new Set();
      const late: Serving[] = [];
      for (const one of running.filter(({ container }) => servers !== "" && !known.has(container.id))) {
        onProgress();
        if (await engine.networking.lacksNameServers(one.container.id)) late.push(one);
      }
      const ids = listed.map(({ id }) => id).filter((id) => known.has(id));
      this.#checked = { servers, ids: new Set([...ids, ...running.map(({ container }) => container.id)]) };
      return late.length > 0 && (await gate.run(() => this.#restart(late))).admitted;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.state("late-dns", "cannot check the containers' name servers", { error: errorText(error) }, "warn");
      return false;
    }
  }

  /** The containers of the workloads in service, except jobs that must not run twice. */
  #restartable(listed: readonly EngineContainer[], records: ReadonlyMap<string, DeploymentRecord>): Serving[] {
    return listed.flatMap((container) => {
      const owner = ownershipOf(this.#options.deviceId, container);
      const current = owner && records.get(owner.deploymentId)?.current;
      const wanted = current && containerOf(current, owner);
      return wanted && wanted.restartPolicy !== "no" && belongsTo(current, { owner })
        ? [{ container, owner, wanted }]
        : [];
    });
  }

  /** The upkeep starts those that have dependencies, and those that fail to start here. */
  async #restart(late: readonly Serving[]): Promise<void> {
    const { engine, log, onProgress } = this.#options;
    const containers = late.map(({ container }) => container.name).join(" ");
    log.info("restarting containers that started before the device had a name server", { containers });
    for (const { container } of late) this.#restarts.excuse(container.id);
    await Promise.allSettled(
      late.map(({ container, wanted }) => engine.stop(container.id, wanted.restartPolicy === "on-failure")),
    );
    for (const { container } of late.filter(({ wanted }) => !wanted.dependsOn?.length)) {
      onProgress();
      await engine.start(container.id).catch(() => {});
    }
  }
}
