/**
 * Tells an agent whether its link is metered, with a document called a metering order.
 *
 * An order is stored only while the setting that the agent reports differs from `spec.metered`. So nothing is stored
 * once they agree, an agent without support for metering gets no order, and a lost order is written again.
 *
 * The order is a key in `system-upgrade-intent`. No other bucket meets both needs: devices already watch it, and older
 * agents and operators skip unknown keys in it. In `desired-state`, an older agent would count the order as a broken
 * entry. A bucket of its own, or a plain message, would need a new server configuration, and another device could forge
 * the message.
 *
 * Metering is a flag and not an interval, so that the safety rules have to hold for only one other pace.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { BUCKETS, meteringKey } from "../../contracts/buckets.ts";
import { DEVICE_SCHEMA, type MeteringOrder } from "../../contracts/devices/device.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { OperatorContext } from "../controller/context.ts";
import { compareAndSet, documentBytes } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";

/**
 * Writes the document that tells an agent to switch metered mode on or off, and removes it once the agent has done so.
 *
 * @param next The status that the operator is about to write. `next.metered` is the mode that the agent reports. This
 * function looks for a document to remove only when that mode differs from the stored status
 * @returns false if another writer was faster
 */
export async function deliverMetering(
  { bucket, store }: Pick<OperatorContext, "bucket" | "store">,
  { metadata: { name }, spec: { metered = false }, status }: Device,
  next: DeviceStatus,
): Promise<boolean> {
  const isNeeded = next.metered === !metered;
  if (!isNeeded && next.metered === status?.metered) return true;
  const [orders, key] = [await bucket(BUCKETS.systemUpgradeIntent), meteringKey(name)];
  const stored = await orders.get(key);
  const bytes = documentBytes({ schema: DEVICE_SCHEMA, metered } satisfies MeteringOrder);
  const isDone = isNeeded ? stored !== null && Buffer.compare(stored.value, bytes) === 0 : stored === null;
  if (isDone) return true;
  // Read `spec.metered` again, because the cached Device could be stale. An order with the stale setting could undo a
  // newer order from another operator process.
  if (((await store.get("Device", name))?.spec.metered ?? false) !== metered) return false;
  const written = isNeeded
    ? await compareAndSet(orders, key, bytes, stored?.revision ?? null)
    : await orders.delete(key, stored?.revision);
  return written.ok || wasObserved(written);
}
