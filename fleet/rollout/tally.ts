/**
 * Counts the progress of a release, deployment or task across its devices. Callers add each device's state. Statuses,
 * metrics, warnings and history all take their totals from here.
 *
 * The cost of updating one device does not grow with the fleet. The order of updates does not matter, so every process
 * arrives at the same totals.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type Device, DEVICE_ID_LABEL } from "../../contracts/membership/device_resource.ts";
import type { DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { bounded } from "../../contracts/core/formats.ts";
import type { FailureReason, ProgressPoint } from "../../contracts/history/history_records.ts";
import { HISTORY_ERROR_MAX_CHARS, HISTORY_REASONS_MAX, PROGRESS_POINTS_MAX } from "../../contracts/core/limits.ts";
import { addCount, Timeline } from "./timeline.ts";

/**
 * How many devices must fail or go offline for a problem to be urgent. With only one or two, the fault usually lies
 * with the devices themselves.
 */
export const URGENT_DEVICES_MIN = 3;
/**
 * A trait, such as a label, is reported as a likely cause only if at least this percentage of failed devices have it.
 */
const TRAIT_FAILED_PERCENT = 80;
/**
 * A trait, such as a label, is not reported as a cause of failure if more than this percentage of successful devices
 * have it.
 */
const TRAIT_SUCCEEDED_PERCENT = 30;
/**
 * The minimum number of successful devices needed to report a trait that sets the failed devices apart. With fewer, any
 * trait could seem to be the cause by chance.
 */
const TRAIT_SUCCESSES_MIN = 10;

/** How a change or run ended on one device. `atMs` is the broker's time, or 0 if that is unknown. */
export interface Outcome {
  readonly kind: "succeeded" | "failed";
  readonly atMs: number;
  readonly reason?: string | undefined;
  readonly error?: string | undefined;
  /** For a failed deployment: which containers are in use on the device, such as the desired or the previous ones. */
  readonly serving?: DeploymentStatus["serving"];
  readonly failedContainer?: string | undefined;
}

/** What one device adds to the progress counts of a release, deployment or task. */
export interface Standing<Count extends string = never> {
  /** The amounts that this device adds to named totals, such as `{ failed: 1 }`. */
  readonly counts?: Readonly<Partial<Record<Count, number>>>;
  /** The device's result. Undefined if the device has not finished. */
  readonly outcome?: Outcome | undefined;
  /** If set, {@link Tally.commonTrait} takes this device's architecture, operating system and labels into account. */
  readonly device?: Device | undefined;
}

/** Something that most failed devices have and few successful ones do, with the number of devices that have it. */
export interface CommonTrait {
  /** The trait in words, such as `architecture aarch64` or `label site=harbour`. */
  readonly trait: string;
  readonly failed: number;
  readonly succeeded: number;
  readonly unfinished: number;
}

export class Tally<Count extends string = never> {
  readonly succeeded = new Timeline();
  readonly failed = new Timeline();
  readonly #counts = new Map<string, number>();
  /** The failures, keyed by reason and then by device id. */
  readonly #failures = new Map<string, Map<string, Outcome>>();
  readonly #traits = {
    failed: new Map<string, number>(),
    succeeded: new Map<string, number>(),
    unfinished: new Map<string, number>(),
  };
  #size = 0;

  /**
   * Adds one device to the counts.
   *
   * @param by -1 undoes an earlier call with the same arguments
   */
  add(deviceId: string, { counts, device, outcome }: Standing<Count>, by: 1 | -1 = 1): void {
    this.#size += by;
    for (const name in counts) addCount(this.#counts, name, by * (counts[name] ?? 0));
    for (const trait of device ? traitsOf(device) : []) {
      addCount(this.#traits[outcome?.kind ?? "unfinished"], trait, by);
    }
    if (outcome !== undefined) this[outcome.kind].add(outcome.atMs, by);
    if (outcome?.kind === "failed") this.#addFailure(deviceId, outcome, by);
  }

  /** How many devices have been added. */
  get size(): number {
    return this.#size;
  }

  count(name: Count): number {
    return this.#counts.get(name) ?? 0;
  }

  /** The totals by name, such as the number of devices in each state. Totals of zero are omitted. */
  get counts(): ReadonlyMap<string, number> {
    return this.#counts;
  }

  /** The latest failure that has an error message, together with the id of the device. */
  get lastFailure(): (Outcome & { readonly device: string }) | undefined {
    let latest: (Outcome & { readonly device: string }) | undefined;
    for (const [device, outcome] of this.failedDevices()) {
      const { atMs, error } = outcome;
      // The id breaks ties, so that every operator process names the same device.
      const isLater = latest === undefined || atMs > latest.atMs || (atMs === latest.atMs && device > latest.device);
      if (isLater && error !== undefined) latest = { ...outcome, device };
    }
    return latest;
  }

  /** The latest error message as one line, in the form `DEVICE: ERROR`. */
  get lastError(): string | undefined {
    const { lastFailure } = this;
    return lastFailure && bounded(`${lastFailure.device}: ${lastFailure.error}`);
  }

  /** Returns the details of the example failure that an item from {@link reasons} refers to. */
  exampleOf({ deviceId = "", reason }: FailureReason): Outcome | undefined {
    return this.#failures.get(reason)?.get(deviceId);
  }

  *failedDevices(): Generator<[deviceId: string, outcome: Outcome]> {
    for (const failures of this.#failures.values()) yield* failures;
  }

  failedWith(reason: string): number {
    return this.#failures.get(reason)?.size ?? 0;
  }

  /**
   * The most frequent failure reasons, most frequent first, with an example device where there is one.
   *
   * @param timedOut Devices that count as failed because they reported no result in time
   */
  reasons(timedOut = 0): FailureReason[] {
    const reasons = Array.from(this.#failures, ([reason, failures]): FailureReason => {
      const deviceId = failures.keys().reduce((a, b) => a < b ? a : b);
      const error = failures.get(deviceId)?.error;
      return defined({
        reason,
        devices: failures.size,
        deviceId,
        error: error && bounded(error, HISTORY_ERROR_MAX_CHARS),
      });
    });
    if (timedOut > 0) reasons.push({ reason: "NoResultInTime", devices: timedOut });
    reasons.sort((a, b) => b.devices - a.devices || (a.reason < b.reason ? -1 : 1));
    return reasons.slice(0, HISTORY_REASONS_MAX);
  }

  /**
   * Returns up to {@link PROGRESS_POINTS_MAX} points for a progress chart, from `startMs` to the last result. Each
   * point has exact totals. Points are denser where many devices finished, so the busy first hour keeps its detail even
   * if one device finishes weeks later.
   */
  progress(startMs: number): ProgressPoint[] {
    const steps = new Map([[startMs, { succeeded: 0, failed: 0 }]]);
    for (const kind of ["succeeded", "failed"] as const) {
      for (const [eventMs, count] of this[kind]) {
        const atMs = Math.max(startMs, eventMs);
        const step = steps.get(atMs) ?? { succeeded: 0, failed: 0 };
        step[kind] += count;
        steps.set(atMs, step);
      }
    }
    const sorted = [...steps].sort(([a], [b]) => a - b);
    const spanMs = (sorted.at(-1)?.[0] ?? startMs) - startMs;
    const total = this.succeeded.size + this.failed.size;
    const points = new Map<number, { atMs: number; succeeded: number; failed: number }>();
    let [succeeded, failed] = [0, 0];
    for (const [index, [atMs, step]] of sorted.entries()) {
      succeeded += step.succeeded;
      failed += step.failed;
      const share = index === 0 ? 0 : ((atMs - startMs) / spanMs + (succeeded + failed) / total) / 2;
      const slot = sorted.length <= PROGRESS_POINTS_MAX ? index : Math.ceil(share * (PROGRESS_POINTS_MAX - 1));
      points.set(slot, { atMs, succeeded, failed });
    }
    return Array.from(points.values(), ({ atMs, ...totals }) => ({ at: new Date(atMs).toISOString(), ...totals }));
  }

  /**
   * Finds the trait, such as an architecture or a label, that best separates failed devices from successful ones.
   * Returns undefined if none does so clearly.
   *
   * @param ignored Traits to skip because success itself changes them, such as the kernel version in a system upgrade
   */
  commonTrait(ignored?: RegExp): CommonTrait | undefined {
    const [failures, successes] = [this.failed.size, this.succeeded.size];
    if (failures < URGENT_DEVICES_MIN || successes < TRAIT_SUCCESSES_MIN) return undefined;
    const candidates: CommonTrait[] = [];
    for (const [trait, failed] of this.#traits.failed) {
      const succeeded = this.#traits.succeeded.get(trait) ?? 0;
      if (100 * failed < TRAIT_FAILED_PERCENT * failures || ignored?.test(trait)) continue;
      if (100 * succeeded > TRAIT_SUCCEEDED_PERCENT * successes) continue;
      candidates.push({ trait, failed, succeeded, unfinished: this.#traits.unfinished.get(trait) ?? 0 });
    }
    const contrast = ({ failed, succeeded }: CommonTrait) => failed / failures - succeeded / successes;
    return candidates.sort((a, b) => contrast(b) - contrast(a) || (a.trait < b.trait ? -1 : 1))[0];
  }

  #addFailure(deviceId: string, failure: Outcome, by: 1 | -1): void {
    const { reason = "Unknown" } = failure;
    const failures = this.#failures.get(reason) ?? new Map<string, Outcome>();
    if (by > 0) failures.set(deviceId, failure);
    else failures.delete(deviceId);
    if (failures.size === 0) this.#failures.delete(reason);
    else this.#failures.set(reason, failures);
  }
}

function traitsOf({ metadata, status }: Device): string[] {
  const { arch, os } = status ?? {};
  const labels = Object.entries(metadata.labels ?? {}).filter(([name]) => name !== DEVICE_ID_LABEL);
  return [
    ...arch === undefined ? [] : [`architecture ${arch}`],
    ...os === undefined ? [] : [`system ${os.name} ${os.version}`, `kernel ${os.kernel}`],
    ...labels.map(([name, value]) => `label ${name}=${value}`),
  ];
}
