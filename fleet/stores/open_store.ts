import { BUCKETS } from "../../contracts/buckets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { EmbeddedStore, type EmbeddedStoreOptions } from "./embedded.ts";
import type { ResourceStore } from "./port.ts";

/** Where the fleet's resources are stored. */
export interface StoreConfig extends EmbeddedStoreOptions {
  readonly bus: Pick<Bus, "bucket">;
}

/**
 * Opens the resource store. Every program gets its store here, so this is the one place to add another kind of store.
 *
 * @throws {FleetError} `E_BUS_*`; `E_BUS_NO_BUCKET` if the operator has never run
 */
export async function openStore({ bus, ...options }: StoreConfig): Promise<ResourceStore> {
  return new EmbeddedStore(await bus.bucket(BUCKETS.resources), options);
}
