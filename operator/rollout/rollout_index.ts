/**
 * What rollouts ask about the fleet, indexed so that a step does not scan it.
 *
 * @module
 */
import { type AgentUpgradeStatus, isTerminalPhase } from "../../contracts/agent_upgrade.ts";
import type { Device } from "../../contracts/device_resource.ts";
import type { Results } from "../../fleet/rollout/rollout.ts";
import { isCanary } from "../../fleet/tasks/targets.ts";

type Report = Pick<AgentUpgradeStatus, "phase" | "failureClass" | "releaseIdentity"> & {
  readonly receivedAtMs: number;
};

/**
 * Results come from the devices' own reports, not from their resources. Every operator receives reports in the same
 * order, so one that has seen a device finish has also counted every earlier failure.
 */
export class RolloutIndex {
  /** Devices with the canary label. */
  readonly canaries = new Set<string>();
  /** Named lists of devices, each with the time of its report. */
  readonly #lists = new Map<string, Map<string, number>>();

  /** Adds a device, or removes it with the arguments that added it. */
  set(device: Device | null, report: Report | null | undefined, isPresent: boolean): void {
    if (device === null) return;
    const { metadata: { name: id, labels = {} }, status } = device;
    if (isCanary({ labels })) this.canaries[isPresent ? "add" : "delete"](id);
    const release = status?.desiredRelease;
    if (status === undefined || release === undefined) return;
    const list = (name: string) => this.#list(`${release} ${name}`, id, isPresent ? report?.receivedAtMs ?? 0 : null);
    const reason = status.desiredReason;
    if (status.liveness === "Online" && (reason === "Queued" || reason === "Upgrading")) list(reason);
    if (report?.releaseIdentity === undefined || !isTerminalPhase(report.phase)) return;
    list(`ended ${report.releaseIdentity}`);
    if (report.phase !== "complete" && report.failureClass === "version") list(`failed ${report.releaseIdentity}`);
  }

  /** A release's online targets with this reason in their status. */
  online(release: string, reason: "Queued" | "Upgrading"): Iterable<string> {
    return this.#lists.get(`${release} ${reason}`)?.keys() ?? [];
  }

  results(release: string, identities: readonly string[], sinceMs: number | undefined): Results {
    const count = (name: string): number => {
      let sum = 0;
      for (const identity of identities) {
        const list = this.#lists.get(`${release} ${name} ${identity}`);
        if (sinceMs === undefined) sum += list?.size ?? 0;
        else for (const atMs of list?.values() ?? []) if (atMs > sinceMs) sum++;
      }
      return sum;
    };
    return { ended: count("ended"), failed: count("failed") };
  }

  #list(name: string, id: string, atMs: number | null): void {
    const list = this.#lists.get(name) ?? new Map<string, number>();
    if (atMs === null) list.delete(id);
    else list.set(id, atMs);
    if (list.size === 0) this.#lists.delete(name);
    else this.#lists.set(name, list);
  }
}
