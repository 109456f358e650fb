/**
 * What every resource of `fleet.nationtech.io/v1alpha1` has: names, versions and conditions as in Kubernetes, so that
 * the same document works against the embedded store and a cluster.
 *
 * @module
 */
import {
  accepts,
  type Decoder,
  integer,
  list,
  object,
  oneOf,
  optional,
  type OptionalDecoder,
  text,
} from "../core/codec.ts";
import { detail, instant, labels, reason, resourceName, shortText, uuid } from "../core/formats.ts";
import { CONDITIONS_MAX, RESOURCE_NAME_MAX_CHARS } from "../core/limits.ts";
import { described, keyedBy, withSchema } from "../core/schema.ts";

/** The API group and version. */
export const API_VERSION = "fleet.nationtech.io/v1alpha1";

/** Kinds of resources. */
export const RESOURCE_KINDS = ["Device", "AgentRelease", "FleetDeployment", "TaskRun", "TaskSchedule"] as const;
/** One of {@link RESOURCE_KINDS}. */
export type ResourceKind = (typeof RESOURCE_KINDS)[number];

/** The annotation in which a resource keeps its UID and generation when it moves to another store. */
export const IDENTITY_ANNOTATION = "fleet.nationtech.io/identity";

/**
 * The annotation with kubectl's copy of the whole manifest. It is dropped, because it would double the size of a
 * resource and be stale after the next write.
 */
const LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration";

const ownAnnotations = object({
  [IDENTITY_ANNOTATION]: optional(text({
    what: "NAME/UID/NUMBER, as 'fleetctl export' writes it",
    maxChars: 2 * RESOURCE_NAME_MAX_CHARS,
    pattern: /^[^/]+\/[^/]+\/-?[0-9]{1,15}$/,
    check: (value) => accepts(uuid, value.split("/")[1]) ? undefined : "must have a lower-case UUID as its UID",
  })),
});

/**
 * Decodes stored annotations. Only the identity annotation is validated, so that no other annotation can make a
 * resource unreadable.
 */
export const annotations: Decoder<Annotations> = withSchema({
  type: "object",
  additionalProperties: { type: "string" },
}, (value: unknown, path: string): Annotations => {
  ownAnnotations(value, path);
  const entries = Object.entries(value as object);
  return Object.fromEntries(entries.filter(([key, one]) => typeof one === "string" && key !== LAST_APPLIED_ANNOTATION));
});
/** Notes on a resource, for people and tools. */
export type Annotations = {
  readonly "fleet.nationtech.io/identity"?: string;
  readonly [key: string]: string | undefined;
};

/** Decodes the metadata of a stored resource. */
export const storedMetadata: Decoder<StoredMetadata> = object({
  name: described("Unique among the resources of its kind.", resourceName),
  labels: described("Keys and values that selectors match.", optional(labels)),
  annotations: described("Notes for people and tools. No selector matches them.", optional(annotations)),
  uid: described("Assigned by the store, never reused.", uuid),
  resourceVersion: described("Opaque: compare for equality only.", shortText),
  generation: described("Increases with every change of the spec.", integer(1)),
  creationTimestamp: described("When the resource was created. Set by the store.", instant),
});
/** Metadata of a stored resource. */
export type StoredMetadata = {
  readonly name: string;
  readonly labels?: Record<string, string>;
  readonly annotations?: Annotations;
  readonly uid: string;
  readonly resourceVersion: string;
  readonly generation: number;
  readonly creationTimestamp: string;
};

/** Decodes the generation that a status or condition is about. */
export const observedGeneration: OptionalDecoder<number> = described(
  "The metadata.generation that this is based on.",
  optional(integer(0)),
);

/** Decodes one condition. */
export const condition: Decoder<Condition> = object({
  type: described("What the condition is about, such as Ready.", reason),
  status: described("Whether it holds.", oneOf(["True", "False", "Unknown"])),
  reason: described("Why, as one word for scripts.", reason),
  message: described("Why, for people.", detail),
  lastTransitionTime: described("When the status last changed.", instant),
  observedGeneration,
});
/** One condition. */
export type Condition = {
  readonly type: string;
  readonly status: "True" | "False" | "Unknown";
  readonly reason: string;
  readonly message: string;
  readonly lastTransitionTime: string;
  readonly observedGeneration?: number;
};
/** Decodes a list of conditions. */
export const conditions: Decoder<Condition[]> = described(
  "What the operator has observed, one entry per type.",
  list(condition, CONDITIONS_MAX),
  keyedBy("type"),
);

/** A resource as the store returns it. */
export interface StoredResource<K extends ResourceKind, Spec, Status> {
  /** The API group and version. */
  readonly apiVersion: typeof API_VERSION;
  /** Which resource it is. */
  readonly kind: K;
  /** The resource's name, UID and other metadata. */
  readonly metadata: StoredMetadata;
  /** The desired state. */
  readonly spec: Spec;
  /** The observed state; absent until the operator first writes it. */
  readonly status?: Status;
}
