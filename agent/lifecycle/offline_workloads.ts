/**
 * Runs the container loop while an agent that has just started cannot finish its startup, most often because it cannot
 * reach NATS. Without a desired state, the loop looks after the workloads that the device has recorded, and finishes
 * the changes that it has begun. This work cannot wait for NATS, because a broken workload could be the reason why the
 * network is down.
 *
 * A newly upgraded agent does none of this while the updater can still roll it back, because a rollback must leave the
 * device as it was.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { type AgentConfig, UNUSED_IMAGES_KEPT } from "../config.ts";
import { exposedBinds } from "../podman/volumes/exposed_binds.ts";
import type { ContainerEngine } from "../podman/port.ts";
import { Blockers } from "../reporting/heartbeat.ts";
import { isCandidate, type UpdaterClient } from "../upgrade/updater_client.ts";
import { NO_DESIRED_STATE } from "../workloads/desired_state.ts";
import type { FormerIds } from "../workloads/former_ids.ts";
import { KeptWorkloadsFile } from "../workloads/kept_workloads.ts";
import { MutationGate } from "../workloads/mutation_gate.ts";
import { WorkloadLoop } from "../workloads/loop/workload_loop.ts";

interface Ports {
  readonly client: Pick<UpdaterClient, "status">;
  readonly clock: Clock;
  readonly fileSystem: FileSystem;
  readonly formerIds?: FormerIds;
  readonly log: Logger;
  readonly random: () => number;
}

/** Builds the container loop's options, except those that depend on NATS. */
export function deviceOptions(config: AgentConfig, ports: Ports, engine: ContainerEngine, bootId: string) {
  const { clock, fileSystem, formerIds, log, random } = ports;
  const { bounds, deviceId, paths, podman } = config;
  return {
    deviceId,
    bootId,
    formerIds,
    engine,
    exposedBinds: exposedBinds(config),
    clock,
    log,
    backoff: { random, retryMinMs: bounds.workloadRetryMinMs, retryMaxMs: bounds.workloadRetryMaxMs },
    resyncMs: bounds.workloadResyncMs,
    kept: new KeptWorkloadsFile(fileSystem, paths.keptWorkloads, log),
    unusedImages: podman?.unusedImages ?? UNUSED_IMAGES_KEPT,
    provenMs: bounds.containerProvenMs,
  };
}

export class OfflineWorkloads implements AsyncDisposable {
  readonly #run: (signal: AbortSignal) => Promise<void>;
  readonly #ending = new AbortController();
  #running: Promise<void> | undefined;

  constructor(config: AgentConfig, ports: Ports, engine: ContainerEngine | null, bootId: string) {
    this.#run = async (signal) => {
      if (engine !== null) await runOffline(deviceOptions(config, ports, engine, bootId), ports.client, signal);
    };
  }

  /** Starts managing the containers without NATS. Later calls do nothing. */
  start(): void {
    this.#running ??= this.#run(this.#ending.signal);
  }

  /**
   * Stops the offline loop and waits for it, because it must end before the regular container loop starts. If the loop
   * hangs, the service manager restarts the agent.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    await this.#running;
  }
}

async function runOffline(
  options: ReturnType<typeof deviceOptions>,
  client: Ports["client"],
  signal: AbortSignal,
): Promise<void> {
  try {
    const { deployments = [] } = await options.kept.read();
    if (deployments.length === 0) return;
    if (await isCandidate(client, signal) || signal.aborted) return;
    const gate = new MutationGate();
    gate.open();
    const unreported = { statuses: { show: () => {} }, blockers: new Blockers(), onProgress: () => {} };
    await new WorkloadLoop({ ...options, ...unreported, gate, desiredState: () => NO_DESIRED_STATE }).run(signal);
  } catch (error) {
    // A bug in this loop must not stop the agent from connecting, because the fix can only arrive over the network.
    options.log.error("cannot manage the workloads without NATS", { error: errorText(error) });
  }
}
