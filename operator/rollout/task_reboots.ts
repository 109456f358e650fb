/**
 * Tells a reboot that the fleet asked for from a crash, for a device that has booted during its soak.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes, systemUpgradeFilter } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import type { Canary, RolloutRecord } from "../../contracts/rollout.ts";
import { isTerminalSystemPhase, systemUpgradeStatus } from "../../contracts/system_upgrade.ts";
import { hasRebooted, hasRestarted, type Target } from "../../fleet/rollout/canaries.ts";
import type { OperatorContext } from "../controller/context.ts";
import { tryDecode } from "../runtime/documents.ts";

type Soak = NonNullable<Canary["soak"]>;

/** A soak that begins anew at a boot may rest on the report from before it, which the containers' start then replaces. */
function mayHaveRebooted(canary: Canary, target: Target | undefined): boolean {
  return hasRebooted(canary, target) || (target?.soaksContainers === true && hasRestarted(canary, target));
}

/** Reads the devices' own reports, because an operator follows only those of active runs. */
export class TaskReboots {
  readonly #bucket: OperatorContext["bucket"];
  /** Soaks that ended in a reboot that no task explains. They need no second look. */
  readonly #unexplained = new WeakSet<Soak>();

  constructor(bucket: OperatorContext["bucket"]) {
    this.#bucket = bucket;
  }

  /** The devices that a task has rebooted since their soak began. */
  async among(record: RolloutRecord, target: (deviceId: string) => Target | undefined): Promise<Set<string>> {
    const rebooted = new Set<string>();
    for (const { id, soak } of [...record.members, ...record.cohorts?.flatMap(({ soaks }) => soaks) ?? []]) {
      if (!soak || this.#unexplained.has(soak) || !mayHaveRebooted({ id, soak }, target(id))) continue;
      if (await this.#explains(id, Date.parse(soak.since))) rebooted.add(id);
      else this.#unexplained.add(soak);
    }
    return rebooted;
  }

  async #explains(deviceId: string, sinceMs: number): Promise<boolean> {
    const name = BUCKETS.systemUpgradeStatus;
    let isExplained = false;
    await (await this.#bucket(name)).snapshot(systemUpgradeFilter(deviceId), ({ receivedAtMs, value: bytes }) => {
      const { value } = tryDecode(() => decodeBytes(systemUpgradeStatus, bytes, documentMaxBytes(name)));
      if (value === undefined) return;
      const wentDown = value.reason === "Rebooted" || value.transitions.some(({ phase }) => phase === "rebooting");
      // A device may go down before it has reported that it will.
      isExplained ||= !isTerminalSystemPhase(value.phase) || (wentDown && receivedAtMs >= sinceMs);
    });
    return isExplained;
  }
}
