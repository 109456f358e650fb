/**
 * Writes and reads the file of `fleetctl export`. It is a JSON `List` with one resource per line. Each resource is
 * renumbered to generation 1, because the import creates it anew.
 *
 * @module
 */
import { accepts, decodeError, list, object, oneOf, optional } from "../../contracts/core/codec.ts";
import { errorText, FleetError } from "../../contracts/core/errors.ts";
import { detail, labels, resourceName } from "../../contracts/core/formats.ts";
import {
  type Annotations,
  annotations,
  API_VERSION,
  RESOURCE_KINDS,
  type ResourceKind,
} from "../../contracts/resources/resource.ts";
import { identityAnnotations, resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { KINDS, qualifiedName } from "../../fleet/kinds/registry.ts";
import type { OnMalformed, ResourceInput, ResourceOf } from "../../fleet/ports/resource_store.ts";
import { isUnreadable, type MaybeReadable } from "../../fleet/stores/unreadable.ts";
import { decodeWrittenText } from "../../lib/config/written_text.ts";

/**
 * Maximum size of a file that `fleetctl import` reads, in bytes. It allows for 100,000 devices at 4 KiB each. A typical
 * device needs half of that.
 */
export const IMPORT_MAX_BYTES = 400 * 1_024 * 1_024;

/**
 * The kinds that are exported and imported. Devices come before releases, because a Device's status records which
 * releases have failed on it and must not be tried again. Tasks are left out, because an imported task would get a new
 * UID and run again.
 */
export const MOVED_KINDS = RESOURCE_KINDS.filter((kind) => kind !== "TaskRun");

/** The kinds whose UID must survive an export and import, because devices and rollout records refer to it. */
const IDENTIFIED_KINDS: readonly ResourceKind[] = ["AgentRelease", "FleetDeployment"];

/**
 * The kinds of resources that an import can safely skip if they are unreadable. A skipped Device would lose its groups,
 * and so its containers. Skipping an AgentRelease would downgrade the agents that it targets.
 */
const DISPENSABLE_KINDS: readonly ResourceKind[] = ["FleetDeployment", "TaskSchedule"];

export interface MovedResource<K extends ResourceKind = ResourceKind> extends ResourceInput<K> {
  readonly kind: K;
  readonly annotations?: Annotations;
  /**
   * The resource's status. It is exported because the operator cannot work out all of it again, such as the releases
   * that have failed on a device.
   */
  readonly status?: ResourceOf[K]["status"];
}

/**
 * Converts a resource to an item of the export file. An unreadable resource is exported as it is stored, with its
 * problem, so that it can be corrected in the file.
 */
export function exportedItem(resource: MaybeReadable<ResourceKind>): object {
  const { apiVersion, kind, metadata, spec, status } = resource;
  const { generation, labels, name } = metadata;
  const annotations = IDENTIFIED_KINDS.includes(kind)
    ? { ...metadata.annotations, ...identityAnnotations(name, resourceIdentity(metadata), 1) }
    : metadata.annotations;
  return {
    apiVersion,
    kind,
    metadata: { name, labels, annotations },
    spec,
    status: status && renumberStatus(status, generation, 1),
    unreadable: isUnreadable(resource) ? resource.problem : undefined,
  };
}

/**
 * Updates `observedGeneration` in a status when its resource is renumbered from generation `from` to `to`. A status
 * that described another generation gets 0, so that it still looks out of date.
 */
export function renumberStatus<S extends object>(status: S, from: number, to: number): S {
  const renumber = (member: string, value: unknown) =>
    member === "observedGeneration" && value !== undefined ? (value === from ? to : 0) : value;
  return JSON.parse(JSON.stringify(status, renumber));
}

const itemHead = object({ apiVersion: oneOf([API_VERSION]), kind: oneOf(MOVED_KINDS) });

function movedResource(value: unknown, path: string): MovedResource {
  const { kind } = itemHead(value, path);
  const { name, spec, status } = KINDS[kind];
  const { metadata, ...content } = object({
    metadata: object({ name, labels, annotations: optional(annotations) }),
    spec,
    status: optional<NonNullable<MovedResource["status"]>>(status),
  })(value, path);
  if (IDENTIFIED_KINDS.includes(kind) && resourceIdentity({ ...metadata, uid: "", generation: 1 }).uid === "") {
    throw decodeError(`${path}.metadata.annotations`, "lacks the identity that 'fleetctl export' writes");
  }
  return { kind, ...metadata, ...content };
}

const unreadableItem = object({
  kind: oneOf(DISPENSABLE_KINDS),
  metadata: object({ name: resourceName }),
  unreadable: detail,
});

/**
 * Parses and validates an export file.
 *
 * @param onSkipped Called for each deployment or schedule that was exported as unreadable and is still invalid
 * @throws {FleetError} `E_MANIFEST` with the first problem
 */
export function readExport(file: string, bytes: Uint8Array, onSkipped?: OnMalformed): MovedResource[] {
  const item = (value: unknown, path: string): MovedResource[] => {
    // Check `hasOwn` first, for speed. `accepts` is slow when it fails, and it would fail for every normal item.
    const isMarked = Object.hasOwn(Object(value), "unreadable") && accepts(unreadableItem, value);
    if (!isMarked || accepts(movedResource, value)) return [movedResource(value, path)];
    const { kind, metadata, unreadable } = unreadableItem(value, path);
    onSkipped?.(kind, metadata.name, unreadable);
    return [];
  };
  const exportFile = object({ kind: oneOf(["List"]), items: list(item, Number.MAX_SAFE_INTEGER) });
  try {
    if (bytes.length > IMPORT_MAX_BYTES) throw new Error(`it has more than ${IMPORT_MAX_BYTES} bytes`);
    const items = exportFile(JSON.parse(decodeWrittenText(bytes)), "").items.flat();
    const seen = new Set<string>();
    for (const name of items.map(({ kind, name }) => qualifiedName(kind, name))) {
      if (seen.has(name)) throw new Error(`it has ${name} twice`);
      seen.add(name);
    }
    return items;
  } catch (error) {
    const problem = error instanceof SyntaxError
      ? "it is cut off, or not the JSON of 'fleetctl export'"
      : errorText(error);
    throw new FleetError(`Cannot import ${file}: ${problem}`, { code: "E_MANIFEST", failureClass: "policy" });
  }
}
