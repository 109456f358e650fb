/**
 * What a device says of its deployments in NATS.
 *
 * @module
 */
import { BUCKETS, deploymentStatusFilter } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { type DeploymentStatus, deploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { DEPLOYMENT_STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { waitUntil } from "../wait_until.ts";
import { DEVICE_ID } from "../samples/agent_samples.ts";

/** A purge is no write, and a snapshot may fail, so the bucket is read this often in any case. */
const REREAD_MS = 1_000;

/** Statuses of a device; empty while the broker does not answer. */
export async function reportedDeployments(
  bus: Pick<Bus, "bucket">,
  deviceId = DEVICE_ID,
): Promise<DeploymentStatus[]> {
  try {
    const bucket = await bus.bucket(BUCKETS.deploymentStatus);
    const found = await snapshotMap(bucket, deploymentStatusFilter(deviceId));
    return [...found.values()].map(({ value }) => decodeBytes(deploymentStatus, value, DEPLOYMENT_STATUS_MAX_BYTES));
  } catch (error) {
    if (isFleetError(error) && error.retry === "transient") return [];
    throw error;
  }
}

/** Tells the bucket's last write from all others; null if that is not to be had. */
async function lastWrite(bus: Pick<Bus, "bucket">): Promise<string | null> {
  const entry = await bus.bucket(BUCKETS.deploymentStatus).then((bucket) => bucket.last?.()).catch(() => undefined);
  return entry === undefined ? null : `${entry?.revision} ${entry?.receivedAtMs}`;
}

/**
 * Waits until a device says exactly this of its deployments.
 *
 * @param bus Whose connection may read it
 * @param expected `name generation phase`, with the reason behind it where there is one, in order of name
 * @param deviceId The device
 * @param timeoutMs How long
 */
export async function untilReported(
  bus: Pick<Bus, "bucket">,
  expected: readonly string[],
  deviceId = DEVICE_ID,
  timeoutMs = 60_000,
): Promise<DeploymentStatus[]> {
  let last: string[] = [];
  let seen = { write: "", atMs: 0 };
  try {
    return await waitUntil(expected.join(", "), async () => {
      // A snapshot makes the broker create a consumer, which costs many times more than this question.
      const write = await lastWrite(bus);
      if (write === seen.write && performance.now() - seen.atMs < REREAD_MS) return null;
      const found = await reportedDeployments(bus, deviceId);
      seen = { write: write ?? "", atMs: performance.now() };
      last = found.map(({ generation, name, phase, reason }) =>
        [name, generation, phase, reason].filter(Boolean).join(" ")
      );
      return JSON.stringify(last.sort()) === JSON.stringify([...expected].sort()) ? found : null;
    }, timeoutMs);
  } catch (error) {
    throw new Error(`the device says: ${last.join(", ") || "nothing"}`, { cause: error });
  }
}
