/**
 * Tracks whether Podman answers. While it does not, containers and their statuses stay as they are, and the heartbeat
 * says why.
 *
 * @module
 */
import { errorText } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { doubledMs } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { WORKLOAD_RETRY_MIN_MS } from "../../config.ts";
import type { Blockers } from "../../reporting/heartbeat.ts";

interface PodmanOutageOptions {
  readonly blockers: Blockers;
  readonly log: Logger;
  /** Schedules another attempt to list and reconcile the containers. */
  readonly lookAgainIn: (delayMs: number) => void;
}

export class PodmanOutage {
  readonly #options: PodmanOutageOptions;
  /** The number of failures to reach Podman since the containers were last listed successfully. */
  #failures = 0;

  constructor(options: PodmanOutageOptions) {
    this.#options = options;
  }

  get isOngoing(): boolean {
    return this.#failures > 0;
  }

  recordFailure(error: unknown): void {
    const { blockers, log, lookAgainIn } = this.#options;
    lookAgainIn(doubledMs(this.#failures++, { minMs: WORKLOAD_RETRY_MIN_MS }));
    blockers.set("podman", bounded(errorText(error)));
    log.state("podman", "Podman is unreachable", { error: errorText(error) }, "warn");
  }

  /**
   * Marks Podman as reachable again. Called only after Podman has listed all containers, because their state is unknown
   * until then.
   */
  end(): void {
    const { blockers, log } = this.#options;
    this.#failures = 0;
    blockers.set("podman", null);
    log.state("podman", "Podman is reachable", {}, "debug");
  }
}
