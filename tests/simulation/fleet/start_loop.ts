/**
 * Starts the agent's real container loop for a simulated device.
 *
 * @module
 */
import { UNUSED_IMAGES_KEPT } from "../../../agent/config.ts";
import { Blockers } from "../../../agent/reporting/heartbeat.ts";
import { type KeptWorkloads, NOTHING_KEPT } from "../../../agent/workloads/kept_workloads.ts";
import type { WorkloadLoopOptions } from "../../../agent/workloads/loop/loop_parts.ts";
import { WorkloadLoop } from "../../../agent/workloads/loop/workload_loop.ts";
import { MutationGate } from "../../../agent/workloads/mutation_gate.ts";
import { silentLogger } from "../../../lib/log.ts";

/** Stands in for the file in which the loop keeps its records from one agent process to the next. */
export class KeptInMemory {
  #kept = NOTHING_KEPT;

  read(): Promise<KeptWorkloads> {
    return Promise.resolve(this.#kept);
  }

  write(kept: KeptWorkloads): Promise<boolean> {
    this.#kept = kept;
    return Promise.resolve(true);
  }
}

type CommonOption = "exposedBinds" | "gate" | "blockers" | "log" | "backoff" | "unusedImages" | "onProgress";

/** Starts a loop, which runs for as long as its clock ticks. */
export function startLoop(options: Omit<WorkloadLoopOptions, CommonOption>): WorkloadLoop {
  const gate = new MutationGate();
  gate.open();
  const loop = new WorkloadLoop({
    ...options,
    exposedBinds: () => Promise.resolve(undefined),
    gate,
    blockers: new Blockers(),
    log: silentLogger,
    backoff: { random: () => 0.99 },
    unusedImages: UNUSED_IMAGES_KEPT,
    onProgress: () => {},
  });
  // Nobody catches this promise, so a defect of the loop ends the test.
  loop.run(new AbortController().signal);
  return loop;
}
