import { BUCKETS } from "../../contracts/buckets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { EmbeddedStore, type EmbeddedStoreOptions } from "../stores/embedded.ts";
import type { ClusterAccess } from "../stores/kubernetes/kubeconfig.ts";
import { KubernetesStore, type KubernetesStoreOptions } from "../stores/kubernetes/store.ts";
import type { ResourceStore } from "../resource_store.ts";

/** Where the fleet's resources are stored. */
export interface StoreConfig extends EmbeddedStoreOptions {
  readonly bus: Pick<Bus, "bucket">;
  /** Selects the Kubernetes store. Default the embedded one. */
  readonly cluster?: ClusterAccess | undefined;
  readonly clusterOptions?: Partial<KubernetesStoreOptions>;
  /** An operator keeps the ledger of deletions, and an observing one reads it. Default `client`. */
  readonly role?: "client" | "observer" | "operator";
}

/**
 * Opens the resource store. Every program gets its store here, so this is the one place to add another kind of store.
 *
 * @throws {FleetError} `E_BUS_*`; `E_BUS_NO_BUCKET` if the operator has never run
 */
export async function openStore(config: StoreConfig): Promise<ResourceStore> {
  const { bus, cluster, clusterOptions, role = "client", ...options } = config;
  if (cluster !== undefined) {
    const identity = role === "client" ? { fieldManager: "fleetctl", yieldsFields: true } : {
      fieldManager: "fleet-operator",
      ledger: { bucket: await bus.bucket(BUCKETS.resources), readOnly: role === "observer" },
    };
    return new KubernetesStore(cluster, { onMalformed: options.onMalformed, ...identity, ...clusterOptions });
  }
  return new EmbeddedStore(await bus.bucket(BUCKETS.resources), options);
}
