/**
 * Asks the updater for facts about this machine (its inventory), which the agent sends when it asks to join the fleet.
 * The facts only help a person to approve the device, so the agent goes ahead without them if the updater does not
 * answer.
 *
 * @module
 */
import type { Inventory } from "../../contracts/devices/inventory.ts";
import { SOCKET_STATUS_TIMEOUT_MS } from "../../contracts/core/limits.ts";
import { WakeUp } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { UpdaterClient } from "../upgrade/updater_client.ts";

/** How long a request to join waits for the updater, in ms. A healthy updater answers within a few ms. */
export const INVENTORY_WAIT_MS = 1_000;

export class JoinInventory {
  readonly #client: Pick<UpdaterClient, "status">;
  readonly #clock: Clock;
  #known: Inventory | undefined;
  #isAsking = false;

  constructor(client: Pick<UpdaterClient, "status">, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Asks the updater for the inventory, and returns its latest answer. A late answer is kept for the next call. */
  async read(signal: AbortSignal): Promise<Inventory | undefined> {
    if (this.#isAsking) return this.#known;
    const answered = new WakeUp(this.#clock);
    void this.#ask(signal).then(() => answered.wake());
    await answered.pause(INVENTORY_WAIT_MS, signal);
    return this.#known;
  }

  async #ask(signal: AbortSignal): Promise<void> {
    this.#isAsking = true;
    const state = await this.#client.status(SOCKET_STATUS_TIMEOUT_MS, signal).catch(() => null);
    this.#known = state?.inventory ?? this.#known;
    this.#isAsking = false;
  }
}
