/**
 * Handles stored resources that fail validation. For example, Kubernetes can accept an invalid resource because a CRD
 * cannot express every rule. We keep the readable parts, so that the operator can report the problem in the status, and
 * users can view and overwrite the resource.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { FleetError, type FleetErrorOptions } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  annotations,
  API_VERSION,
  type ResourceKind,
  type StoredMetadata,
} from "../../contracts/resources/resource.ts";
import { shell } from "../../lib/shell_command.ts";
import { conditionsSection, type Description, metadataFields } from "../resources/kind.ts";
import { KINDS, qualifiedName } from "../kinds/registry.ts";
import type { MalformedChange, ResourceOf, ResourceStore, UnreadableResource } from "../ports/resource_store.ts";
import { commandStep } from "../display/suggestions.ts";

/** The parts of a resource, not yet encoded. `spec` and `status` are kept as received, including unknown fields. */
export interface DocumentParts<K extends ResourceKind> {
  readonly kind: K;
  readonly metadata: Omit<StoredMetadata, "annotations" | "resourceVersion"> & { readonly annotations?: object };
  readonly spec: unknown;
  readonly status?: unknown;
}

/** An `E_STORE_MALFORMED` error that carries the parts of the resource that could still be read. */
class UnreadableError extends FleetError {
  readonly remains: UnreadableResource;

  constructor(message: string, options: FleetErrorOptions, remains: UnreadableResource) {
    super(message, options);
    this.remains = remains;
  }
}

/**
 * Builds the error for a resource that cannot be decoded. The error carries the readable parts, which allows callers to
 * overwrite the resource. It carries no parts if the name or the status is invalid. A status that looks invalid could
 * come from a newer Harmony Fleet, and must not be overwritten.
 *
 * @param parts Undefined if not even the metadata could be read
 */
export function malformedError(
  subject: string,
  cause: FleetError,
  parts: DocumentParts<ResourceKind> | undefined,
  resourceVersion: string,
): FleetError {
  const message = `Cannot read ${subject}: ${cause.message}`;
  const options = defined({ code: "E_STORE_MALFORMED", field: cause.field, cause });
  const remains = parts && salvage(parts, resourceVersion, cause);
  return remains === undefined ? new FleetError(message, options) : new UnreadableError(message, options, remains);
}

function salvage(
  { kind, metadata, spec, status }: DocumentParts<ResourceKind>,
  resourceVersion: string,
  cause: FleetError,
): UnreadableResource | undefined {
  const rules = KINDS[kind];
  const { creationTimestamp, generation, name, uid } = metadata;
  if (!accepts(rules.name, name) || (status !== undefined && !accepts<unknown>(rules.status, status))) return undefined;
  const known = accepts(annotations, metadata.annotations) ? annotations(metadata.annotations, "") : {};
  return {
    apiVersion: API_VERSION,
    kind,
    metadata: {
      name,
      // Keep all labels, even if there are too many. Otherwise a user could fix a `Device` and save it without its
      // labels. The device would stop matching its deployments and lose its containers.
      labels: { ...metadata.labels },
      ...(Object.keys(known).length === 0 ? {} : { annotations: known }),
      uid,
      resourceVersion,
      generation,
      creationTimestamp,
    },
    spec: { ...spec as object },
    ...(status === undefined ? {} : { status: rules.status(status, "status") }),
    problem: bounded(cause.message),
    field: cause.field,
  };
}

/**
 * Takes the error from a failed read, and returns the parts of the resource that could still be read.
 *
 * @throws `error` itself if it carries no such parts
 */
export function readablePartsOf<K extends ResourceKind>(error: unknown): UnreadableResource<K> {
  if (error instanceof UnreadableError) return error.remains as UnreadableResource<K>;
  throw error;
}

/** Builds the watch event for a resource that could not be decoded. */
export function malformedChange<K extends ResourceKind>(
  name: string,
  error: FleetError,
): MalformedChange<K> {
  const remains = error instanceof UnreadableError ? { remains: readablePartsOf<K>(error) } : {};
  return { kind: "malformed", name, problem: bounded(error.message), ...remains };
}

/** A stored resource, whether or not it can be read. */
export type MaybeReadable<K extends ResourceKind> = ResourceOf[K] | UnreadableResource<K>;

export function isUnreadable<K extends ResourceKind>(resource: MaybeReadable<K>): resource is UnreadableResource<K> {
  return "problem" in resource;
}

/** Like `store.get`, but for an unreadable resource it returns the parts that can be read instead of throwing. */
export function getOrSalvage<K extends ResourceKind>(
  store: Pick<ResourceStore, "get">,
  kind: K,
  name: string,
): Promise<MaybeReadable<K> | null> {
  return store.get(kind, name).catch(readablePartsOf<K>);
}

/**
 * Returns the resource if it is readable, and otherwise throws `E_STORE_MALFORMED`. Writes that build on the stored
 * content call this function, because they cannot fix an unreadable resource.
 */
export function requireReadable<K extends ResourceKind>(resource: MaybeReadable<K>): ResourceOf[K] {
  if (!isUnreadable(resource)) return resource;
  const message = `Cannot read ${qualifiedName(resource.kind, resource.metadata.name)}: ${resource.problem}`;
  throw new UnreadableError(message, { code: "E_STORE_MALFORMED" }, resource);
}

const UNREADABLE_EFFECT = "The operator ignores it, and devices keep what they run";

/**
 * Returns an unreadable resource without the fields that describe its problem, so that a user can correct it and apply
 * it again.
 */
export function storedDocument(
  { field: _field, problem: _, ...document }: UnreadableResource,
): Omit<UnreadableResource, "field" | "problem"> {
  return document;
}

export function describeUnreadable(resource: UnreadableResource, nowMs: number): Description {
  const { kind, metadata, problem, status } = resource;
  const { singular } = KINDS[kind];
  return {
    data: { [singular]: storedDocument(resource), state: "NotAccepted" },
    blocks: [
      { fields: [...metadataFields(metadata, nowMs), ["State", { text: "NotAccepted", tone: "bad" }]] },
      conditionsSection(status?.conditions, nowMs),
    ],
    advice: [{
      code: "NotAccepted",
      problem: `It cannot be read: ${problem}. ${UNREADABLE_EFFECT}`,
      steps: [
        commandStep("see what is stored", shell`fleetctl get ${singular} ${metadata.name} -o yaml`),
        "correct its manifest and apply it again",
      ],
    }],
  };
}
