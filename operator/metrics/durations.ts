/**
 * Records duration histograms. They count only events since this process started. Old statuses are reread at every
 * start, and counting them would look like a burst of upgrades.
 *
 * @module
 */
import { agentUpgradeStatus, isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import type { TaskResult } from "../../fleet/tasks/workload.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { UpgradeStatusReport } from "../../fleet/devices/device_plan.ts";
import type { WatchedTime } from "../runtime/broker_time.ts";
import type { Reconcile } from "../runtime/work_queue.ts";
import { Histogram } from "./exposition.ts";

type Report = Pick<UpgradeStatusReport, "attemptId" | "phase" | "rolledBack"> | null | undefined;

export class Durations {
  readonly #time: WatchedTime;
  readonly #clock: Clock;
  readonly #upgrade = new Histogram("upgrade_duration_seconds", [1, 5, 15, 60, 180, 600, 1_800]).declare(
    "complete",
    "failed",
    "rolled_back",
    "quarantined",
  );
  readonly #gap = new Histogram("agent_gap_seconds", [0.5, 1, 2, 5, 15, 60, 300]).declare("complete", "rolled_back");
  readonly #systemUpgrade = new Histogram("system_upgrade_duration_seconds", [30, 120, 300, 900, 1_800, 3_600, 14_400])
    .declare("succeeded", "failed");
  readonly #reconcile = new Histogram("reconcile_duration_seconds", [0.001, 0.005, 0.025, 0.1, 0.5, 1, 5]);

  constructor(time: WatchedTime, clock: Clock) {
    this.#time = time;
    this.#clock = clock;
  }

  instrument(queue: string, reconcile: Reconcile): Reconcile {
    this.#reconcile.declare(queue);
    return (key) => {
      const startMs = this.#clock.monotonicMs();
      return reconcile(key).finally(() => this.#reconcile.observe(queue, this.#clock.monotonicMs() - startMs));
    };
  }

  /**
   * Records the durations of an agent upgrade when it ends. `entry` holds the device's new upgrade status from NATS.
   * `before` and `after` summarize its previous status and the new one.
   */
  onUpgradeStatus(entry: BusEntry, before: Report, after: Report): void {
    if (after?.attemptId === undefined || !isTerminalPhase(after.phase) || !this.#isNew(entry.receivedAtMs)) return;
    // Count each upgrade only once, even if the agent publishes its final status again.
    if (before?.attemptId === after.attemptId && isTerminalPhase(before.phase)) return;
    // The cached status has no timestamps of the phases, so decode the full status again. Doing that once per upgrade
    // is cheaper than caching the timestamps for every device.
    const status = decodeBytes(agentUpgradeStatus, entry.value, documentMaxBytes(BUCKETS.upgradeStatus));
    const outcome = after.phase === "rollback-failed" ? "quarantined" : after.rolledBack ? "rolled_back" : after.phase;
    const endMs = Date.parse(status.transitions.at(-1)?.at ?? status.updatedAt);
    const stopping = status.transitions.find(({ phase }) => phase === "stopping");
    this.#upgrade.observe(outcome, endMs - Date.parse(status.startedAt));
    if (stopping !== undefined) this.#gap.observe(outcome, endMs - Date.parse(stopping.at));
  }

  /** Records how long a device took for a task. Ignores old results, and results without a duration. */
  onTaskResult(result: TaskResult, receivedAtMs: number): void {
    if ("durationMs" in result && this.#isNew(receivedAtMs)) {
      this.#systemUpgrade.observe(result.kind, result.durationMs);
    }
  }

  render(): string {
    return [this.#upgrade, this.#gap, this.#systemUpgrade, this.#reconcile].map((each) => each.render()).join("");
  }

  #isNew(receivedAtMs: number): boolean {
    return receivedAtMs >= (this.#time.watchedSinceMs ?? Infinity);
  }
}
