/**
 * Reboots the device for a task. Nothing is written, so it works on a full or read-only disk. A request carries the
 * current boot id, so a replay after the reboot is refused.
 *
 * @module
 */
import type { DeviceHold } from "../../contracts/devices/device.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { REBOOT_REQUEST, type RebootRequest } from "../../contracts/updater/reboot.ts";
import type { UpdaterRefusal, UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { Logger } from "../../lib/log.ts";
import type { Mutex } from "../../lib/mutex.ts";
import { type Availability, refuse, refuseIfUnavailable } from "../machine/refusal.ts";
import type { UpgradeHost } from "../system_upgrade/ports.ts";

interface RebootServiceOptions {
  /** Null if this updater cannot reboot its system. */
  readonly host: Pick<UpgradeHost, "reboot"> | null;
  readonly bootId: string | undefined;
  /**
   * The lock that reboots share with agent and system upgrades, so that no upgrade is accepted together with a reboot.
   */
  readonly lock: Mutex;
  readonly upgrades: () => Pick<Availability, "agentUpgradeActive" | "systemUpgradeActive" | "quarantined">;
  readonly readHold: () => Promise<DeviceHold | undefined>;
  readonly log: Logger;
}

export class RebootService {
  readonly #options: RebootServiceOptions;
  readonly #stopping = new AbortController();
  #state: UpdaterState["reboot"];
  #running: Promise<void> | undefined;

  constructor(options: RebootServiceOptions) {
    this.#options = options;
  }

  get capabilities(): string[] {
    const { bootId, host } = this.#options;
    return host === null || bootId === undefined ? [] : [REBOOT_REQUEST];
  }

  /** The last reboot that this process accepted. */
  get state(): UpdaterState["reboot"] {
    return this.#state;
  }

  get active(): boolean {
    return this.#state !== undefined && this.#state.error === undefined;
  }

  /**
   * Handles a request to reboot the device.
   *
   * @returns the refusal, or undefined if the reboot is accepted or this attempt was already accepted
   */
  request({ attemptId, bootId }: RebootRequest): Promise<UpdaterRefusal | undefined> {
    const { host, lock, readHold, upgrades } = this.#options;
    return lock.runExclusive(async () => {
      if (host === null) {
        return refuse("E_UNSUPPORTED_OPERATION", "reboots need systemd and an updater that runs as root");
      }
      if (bootId !== this.#options.bootId) {
        return refuse(
          "E_WRONG_BOOT",
          `the request is for boot ${bootId}, which is not the present one`,
          "policy",
          "bootId",
        );
      }
      if (this.#state?.attemptId === attemptId) return undefined;
      const hold = await readHold();
      const stopping = this.#stopping.signal.aborted;
      const now = { ...upgrades(), hold, stopping, rebootActive: this.active, reserveComplete: true };
      const refused = refuseIfUnavailable(now, "ledger");
      if (refused !== undefined) return refused.refusal;
      this.#state = { attemptId };
      this.#running = this.#reboot(host, attemptId);
      return undefined;
    });
  }

  /** Cancels a pending reboot. A system shutdown that has already begun continues. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#running;
  }

  async #reboot(host: Pick<UpgradeHost, "reboot">, attemptId: string): Promise<void> {
    const { log } = this.#options;
    const { signal } = this.#stopping;
    log.info("rebooting for a task", { attemptId });
    let error: string;
    try {
      const result = await host.reboot(signal);
      error = result.ok ? "the device was not rebooted" : result.failure.error;
    } catch (thrown) {
      // The reboot stops the updater too, so an abort is not a failure.
      if (signal.aborted) return;
      error = errorText(thrown);
    }
    log.error("the reboot has failed", { attemptId, error });
    this.#state = { attemptId, error: bounded(error) };
  }
}
