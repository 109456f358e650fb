import { BUCKETS } from "../../contracts/buckets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { EmbeddedStore, type EmbeddedStoreOptions } from "./embedded.ts";
import { LEDGER_KINDS, positionKey } from "./kubernetes/deletion_ledger.ts";
import type { ClusterAccess } from "./kubernetes/kubeconfig.ts";
import { KubernetesStore, type KubernetesStoreOptions } from "./kubernetes/store.ts";
import type { ResourceStore } from "./port.ts";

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
    const identity = role === "client" ? { fieldManager: "fleetctl" } : {
      fieldManager: "fleet-operator",
      ledger: { bucket: await bus.bucket(BUCKETS.resources), readOnly: role === "observer" },
    };
    return new KubernetesStore(cluster, { onMalformed: options.onMalformed, ...identity, ...clusterOptions });
  }
  const bucket = await bus.bucket(BUCKETS.resources);
  if (role === "operator" && await isOnKubernetes(bus)) {
    // The fleet has moved back. What is deleted in the cluster from now on says nothing about it.
    for (const kind of LEDGER_KINDS.toReversed()) await bucket.delete(positionKey(kind));
  }
  return new EmbeddedStore(bucket, options);
}

/** Whether the fleet's operator last ran on the Kubernetes store, which leaves the embedded one outdated. */
export async function isOnKubernetes(bus: Pick<Bus, "bucket">): Promise<boolean> {
  return await (await bus.bucket(BUCKETS.resources)).get(positionKey("Device")) !== null;
}
