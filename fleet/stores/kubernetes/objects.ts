/**
 * Builds the API paths of the fleet's resources in Kubernetes, and decodes Kubernetes objects as resources.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { API_VERSION, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { KINDS, qualifiedName } from "../../kinds/registry.ts";
import type { ResourceOf, StoreChange } from "../../ports/resource_store.ts";
import { sameJson } from "../../resources/same_json.ts";
import { resourceOfParts } from "../resource_document.ts";
import { malformedChange, malformedError } from "../unreadable.ts";
import type { KubeObject } from "./client.ts";

/**
 * The default spec for a Kubernetes object that has none. A Device without groups is deliberately created without a
 * spec. Writing an empty `spec.groups` would make us that field's owner, and a user's later server-side apply would
 * conflict.
 */
export const IMPLIED_SPECS: Readonly<Partial<Record<ResourceKind, object>>> = { Device: { groups: [] } };

export function pluralOf(kind: ResourceKind): string {
  return `${kind.toLowerCase()}s`;
}

export function collectionPath(namespace: string, kind: ResourceKind): string {
  return `/apis/${API_VERSION}/namespaces/${namespace}/${pluralOf(kind)}`;
}

export function definitionPath(kind: ResourceKind): string {
  return `/apis/apiextensions.k8s.io/v1/customresourcedefinitions/${pluralOf(kind)}.${API_VERSION.split("/")[0]}`;
}

/**
 * Decodes a Kubernetes object as a resource.
 *
 * @throws {FleetError} `E_STORE_MALFORMED` for an object that breaks a rule which its CRD cannot express
 */
export function resourceOf<K extends ResourceKind>(kind: K, object: KubeObject): ResourceOf[K] {
  const { metadata: { creationTimestamp, labels, name, resourceVersion }, spec = IMPLIED_SPECS[kind] } = object;
  const metadata = {
    ...object.metadata,
    // Set enforced labels such as `device-id` on every read, because a user can omit or change them with kubectl.
    labels: { ...labels, ...KINDS[kind].forcedLabels?.(name) },
    creationTimestamp: new Date(creationTimestamp).toISOString(),
  };
  const status = sameJson(INITIAL_STATUSES[kind], object.status) ? undefined : object.status;
  const parts = { kind, metadata, spec, status };
  try {
    KINDS[kind].name(name, "metadata.name");
    return resourceOfParts(parts, resourceVersion);
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw malformedError(qualifiedName(kind, name), error, parts, resourceVersion);
  }
}

export function storeChangeOf<K extends ResourceKind>(
  kind: K,
  object: KubeObject,
): Exclude<StoreChange<K>, { kind: "delete" }> {
  try {
    return { kind: "put", resource: resourceOf(kind, object) };
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return malformedChange(object.metadata.name, error);
  }
}

const UNSEEN = { observedGeneration: 0 };

/**
 * The default status of each kind of resource in Kubernetes, until the fleet's operator process writes a real one.
 *
 * Helm and Flux treat a resource without a status as healthy, whereas `observedGeneration: 0` makes them wait. The
 * customary -1 is avoided, because operator 0.1.0 would never process a resource with that value. Each default must be
 * a valid status, because older releases decode it.
 */
export const INITIAL_STATUSES: { readonly [K in ResourceKind]: NonNullable<ResourceOf[K]["status"]> } = {
  Device: {
    liveness: "Unknown",
    livenessSince: "1970-01-01T00:00:00.000Z",
    quarantined: false,
    failedIdentities: [],
    ...UNSEEN,
  },
  AgentRelease: {
    targets: 0,
    current: 0,
    upgrading: 0,
    failed: 0,
    rolledBack: 0,
    quarantined: 0,
    lost: 0,
    ineligible: 0,
    ...UNSEEN,
  },
  FleetDeployment: { targets: 0, ready: 0, failed: 0, pending: 0, ...UNSEEN },
  TaskRun: {
    phase: "Planning",
    targets: 0,
    canaries: 0,
    released: 0,
    succeeded: 0,
    failed: 0,
    incapable: 0,
    ...UNSEEN,
  },
  TaskSchedule: UNSEEN,
};
