/**
 * Counts how each release ended on devices within the last hour. The times come from the devices' statuses, so the
 * counts survive a restart and include failures from before the first scrape, which `delta()` would miss.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import { targetState } from "../../fleet/releases/release_counts.ts";
import { releaseOutcome } from "../../fleet/rollout/history.ts";
import { addCount } from "../../fleet/rollout/timeline.ts";
import { RELEASE_FAILING_WINDOW_MS } from "../../fleet/status/rollout_findings.ts";

const MINUTE_MS = 60_000;

/** Devices by release and minute. Reading it takes one lookup for each minute of the window. */
class Window {
  readonly #byRelease = new Map<string, Map<number, number>>();

  add(release: string, atMs: number, by: 1 | -1): void {
    const minutes = this.#byRelease.get(release) ?? new Map<number, number>();
    addCount(minutes, Math.floor(atMs / MINUTE_MS), by);
    if (minutes.size === 0) this.#byRelease.delete(release);
    else this.#byRelease.set(release, minutes);
  }

  get releases(): string[] {
    return [...this.#byRelease.keys()];
  }

  count(release: string, nowMs: number): number {
    const minutes = this.#byRelease.get(release);
    let sum = 0;
    // One minute more, because the operator only estimates the broker's clock.
    for (let atMs = nowMs - RELEASE_FAILING_WINDOW_MS; atMs <= nowMs + MINUTE_MS; atMs += MINUTE_MS) {
      sum += minutes?.get(Math.floor(atMs / MINUTE_MS)) ?? 0;
    }
    return sum;
  }
}

export class RecentOutcomes {
  readonly succeeded = new Window();
  readonly failed = new Window();
  /** By the release that caused it, which may have been deleted since; "" if none did. */
  readonly quarantined = new Window();

  /** `before` must be what was last counted for this device. */
  replace(before: Device | null, after: Device | null): void {
    if (before !== null) this.#count(before, -1);
    if (after !== null) this.#count(after, 1);
  }

  #count({ spec, status }: Device, by: 1 | -1): void {
    if (status === undefined || spec.retired !== undefined) return;
    const { desiredRelease = "", quarantined, upgrade } = status;
    if (quarantined && upgrade) this.quarantined.add(upgrade.releaseName ?? "", Date.parse(upgrade.updatedAt), by);
    const state = targetState(status);
    const outcome = state && releaseOutcome(status, state);
    if (outcome !== undefined) this[outcome.kind].add(desiredRelease, outcome.atMs, by);
  }
}
