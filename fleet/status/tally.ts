/**
 * How a release, run or deployment is going on its devices, and what the failed ones have in common.
 *
 * @module
 */
import { type Device, DEVICE_ID_LABEL } from "../../contracts/device_resource.ts";
import { type Outcome, Outcomes } from "../rollout/outcomes.ts";
import { addCount } from "../rollout/timeline.ts";

/** Devices that must fail or fall silent before it is urgent. One or two are usually a problem of those devices. */
export const URGENT_DEVICES_MIN = 3;
/** Percentage of the failed devices that must share a trait for it to be reported. */
const TRAIT_FAILED_PERCENT = 80;
/** Highest percentage of the successful devices that may have that trait too. */
const TRAIT_SUCCEEDED_PERCENT = 30;
/** Successful devices needed for that comparison. With fewer, any trait looks guilty. */
const TRAIT_SUCCESSES_MIN = 10;

/** Something that most failed devices have and few successful ones do, with the number of devices that have it. */
export interface CommonTrait {
  /** Such as `architecture aarch64` or `label site=harbour`. */
  readonly trait: string;
  readonly failed: number;
  readonly succeeded: number;
  readonly unfinished: number;
}

function traitsOf(device: Device | undefined): string[] {
  const { arch, os } = device?.status ?? {};
  const labels = Object.entries(device?.metadata.labels ?? {}).filter(([name]) => name !== DEVICE_ID_LABEL);
  return [
    ...arch === undefined ? [] : [`architecture ${arch}`],
    ...os === undefined ? [] : [`system ${os.name} ${os.version}`, `kernel ${os.kernel}`],
    ...labels.map(([name, value]) => `label ${name}=${value}`),
  ];
}

export class Tally {
  readonly outcomes = new Outcomes();
  readonly #traits = {
    failed: new Map<string, number>(),
    succeeded: new Map<string, number>(),
    unfinished: new Map<string, number>(),
  };

  /**
   * @param device Undefined if it has been deleted
   * @param outcome Undefined if the device has not finished
   * @param by -1 takes back a call with the same arguments
   */
  add(deviceId: string, device: Device | undefined, outcome: Outcome | undefined, by: 1 | -1 = 1): void {
    if (outcome !== undefined) this.outcomes.add(deviceId, outcome, by);
    for (const trait of traitsOf(device)) addCount(this.#traits[outcome?.kind ?? "unfinished"], trait, by);
  }

  /**
   * The trait that best separates failures from successes, if any does.
   *
   * @param ignored Traits that are a result of succeeding rather than a cause of failing
   */
  commonTrait(ignored?: RegExp): CommonTrait | undefined {
    const [failures, successes] = [this.outcomes.failed.size, this.outcomes.succeeded.size];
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
}

export class DeploymentTally extends Tally {
  /** Devices that have had the deployment for long and are not ready, although nothing else is wrong with them. */
  readonly stuck: string[] = [];
}
