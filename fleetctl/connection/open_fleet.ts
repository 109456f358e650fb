/**
 * Connects to the fleet that the settings name.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { fleetOnBus } from "../../fleet/access/bus_fleet.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import type { OnMalformed } from "../../fleet/ports/resource_store.ts";
import { readRestoreHold } from "../../lib/bus/admin/restore_hold.ts";
import { connectBus } from "../../lib/bus/client/connect.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import { NATS_REQUEST_TIMEOUT_MS } from "../../lib/bus/nats_settings.ts";
import type { ConnectionSettings } from "./settings.ts";

/** Longest time that `fleetctl` repeats a read while a bucket has no leader, in ms. An election takes 4 to 9 s. */
const LEADER_WAIT_MS = 15_000;

/**
 * Connects to the NATS servers that the settings name.
 *
 * @throws {FleetError} `E_BUS_UNREACHABLE`, `E_BUS_AUTH`
 */
export function openBus(settings: ConnectionSettings): Promise<NatsBus> {
  const { servers, auth, caFile, timeoutMs } = settings;
  const bounds = {
    // Divide `--timeout` among the servers, so that trying all of them stays within it.
    connectTimeoutMs: Math.ceil(timeoutMs / servers.length),
    requestTimeoutMs: Math.min(timeoutMs, NATS_REQUEST_TIMEOUT_MS),
    leaderWaitMs: Math.min(timeoutMs, LEADER_WAIT_MS),
  };
  const tls = caFile === undefined ? undefined : { caFile };
  return connectBus(defined({ servers, name: "fleetctl", auth, tls, bounds }));
}

/**
 * Connects to NATS, and opens the fleet's buckets and resource store.
 *
 * @throws {FleetError} `E_BUS_UNREACHABLE`, `E_BUS_AUTH`; `E_BUS_NO_BUCKET` if the operator has never run;
 * `E_RESTORING`
 */
export async function openFleet(settings: ConnectionSettings, onMalformed: OnMalformed): Promise<FleetAccess> {
  const bus = await openBus(settings);
  try {
    return await fleetOnBus(bus, { ...settings, onMalformed });
  } catch (error) {
    throw await explainMissingBucket(bus, error).finally(() => bus.close());
  }
}

/** Replaces the error about a missing bucket if an unfinished restore has deleted that bucket. */
async function explainMissingBucket(bus: NatsBus, error: unknown): Promise<unknown> {
  if (!isFleetError(error, "E_BUS_NO_BUCKET")) return error;
  const hold = await readRestoreHold(bus.core).catch(() => "none");
  if (hold !== "restoring") return error;
  return new FleetError("Cannot open the fleet: a restore has not finished", { code: "E_RESTORING", cause: error });
}
