/**
 * The part of the inventory that only root can read: hardware and network addresses. Each change causes a write of the
 * device info and of the Device's status. Addresses are therefore reread rarely, on request, and never on a timer.
 *
 * @module
 */
import type { Inventory } from "../../contracts/devices/inventory.ts";
import type { Clock } from "../../lib/deadline.ts";
import { type Addresses, readAddresses } from "./addresses.ts";
import { readHardware } from "./hardware.ts";

/**
 * Length of the updater's startup period, in ms. Every request in that period rereads the addresses, because the
 * network interfaces get their addresses one by one during boot.
 */
const SETTLING_MS = 2 * 60_000;
/** Time between reads while the addresses stay the same, in ms. */
const REREAD_MS = 5 * 60_000;
/**
 * Time until the next read after the addresses have changed, in ms. It is long to rate-limit status writes, because a
 * mobile link can get a new address every few minutes.
 */
const AFTER_CHANGE_MS = 60 * 60_000;

/**
 * Returns a function that reports the machine's hardware and network addresses.
 *
 * @param root Prefix of `/proc` and `/sys`
 */
export function machineInventory(clock: Pick<Clock, "monotonicMs">, root = ""): () => Inventory {
  const hardware = readHardware(root);
  let known: Addresses = readAddresses(root);
  const settledAtMs = clock.monotonicMs() + SETTLING_MS;
  let nextReadMs = settledAtMs;

  function reread(nowMs: number): void {
    const found = readAddresses(root);
    // Keep the last known addresses while the link is down and has none. They still help to find the device, which
    // usually gets them back.
    if (found.addresses.length === 0) return;
    const hasChanged = JSON.stringify(found) !== JSON.stringify(known);
    known = found;
    if (nowMs >= settledAtMs) nextReadMs = nowMs + (hasChanged ? AFTER_CHANGE_MS : REREAD_MS);
  }

  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs < settledAtMs || nowMs >= nextReadMs) reread(nowMs);
    return { ...known, ...hardware };
  };
}
