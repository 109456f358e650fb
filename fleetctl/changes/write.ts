/**
 * Writes resources by compare-and-set, surviving concurrent status updates and lost replies.
 *
 * @module
 */
import type { AnnotationEdits } from "../../contracts/resources/annotation_edits.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import {
  CONFLICT_RETRIES_MAX,
  type ResourceOf,
  type ResourceStore,
  type SpecMembers,
} from "../../fleet/ports/resource_store.ts";
import { getOrSalvage, type MaybeReadable } from "../../fleet/stores/unreadable.ts";
import { isUnknownOutcome } from "../../fleet/ports/unknown_outcome.ts";
import type { ManifestInput } from "../manifest/decode_manifest.ts";
import { type ApplyResult, conflictError, planApply } from "./plan.ts";

/**
 * How many of one change's writes may go unanswered and be repeated. That outlasts an election in a cluster. A server
 * that has frozen a bucket answers no write at all.
 */
const UNANSWERED_WRITES_MAX = 3;

/** Attempts a write. Returns `unknown` if no reply came. The caller then reads again to see if the write happened. */
export type WriteAttempt = <T>(write: () => Promise<T>) => Promise<T | "unknown">;

/** Returns the function that attempts the writes of one change. It throws once too many have gone unanswered. */
export function writeAttempts(): WriteAttempt {
  let unanswered = 0;
  return async (write) => {
    try {
      return await write();
    } catch (error) {
      if (!isUnknownOutcome(error) || ++unanswered > UNANSWERED_WRITES_MAX) throw error;
      return "unknown";
    }
  };
}

/**
 * Reads a resource and passes it to `update`. Repeats both steps while `update` returns `retry`.
 *
 * @throws {FleetError} `E_CONFLICT` if other writers win every time
 */
export function retryOnConflict<K extends ResourceKind, T>(
  verb: string,
  store: ResourceStore,
  kind: K,
  name: string,
  update: (stored: ResourceOf[K] | null, tryWrite: WriteAttempt) => Promise<T | "retry">,
): Promise<T> {
  const tryWrite = writeAttempts();
  return retryUntilWritten(verb, kind, name, async () => await update(await store.get(kind, name), tryWrite));
}

/**
 * Reads a resource and passes it to `update`, and repeats both while `update` returns `retry`. Use it for writes that
 * replace the whole spec: unlike {@link retryOnConflict}, it accepts a resource whose spec cannot be decoded.
 *
 * @param known The resource from an earlier read. The first attempt uses it instead of reading again
 */
export function retryOverwrite<K extends ResourceKind, T>(
  verb: string,
  store: ResourceStore,
  kind: K,
  name: string,
  update: (stored: MaybeReadable<K> | null, tryWrite: WriteAttempt) => Promise<T | "retry">,
  known?: MaybeReadable<K> | null,
): Promise<T> {
  const tryWrite = writeAttempts();
  return retryUntilWritten(verb, kind, name, async (attempt) => {
    const stored = attempt === 0 && known !== undefined ? known : await getOrSalvage(store, kind, name);
    return await update(stored, tryWrite);
  });
}

async function retryUntilWritten<T>(
  verb: string,
  kind: ResourceKind,
  name: string,
  write: (attempt: number) => Promise<T | "retry">,
): Promise<T> {
  for (let attempt = 0; attempt <= CONFLICT_RETRIES_MAX; attempt++) {
    const result = await write(attempt);
    if (result !== "retry") return result;
  }
  throw conflictError(verb, kind, name, `another writer changed it first, ${CONFLICT_RETRIES_MAX + 1} times in a row`);
}

/**
 * Sets fields of a spec. Returns null if the resource does not exist.
 *
 * @param fields Returns the fields to set, or null if the resource already has the wanted values. If the reply to a
 * write is lost, `fields` is called again with the reread resource. If it then returns null, the write counts as
 * successful
 * @param annotations Edits to make in the same write
 */
export function changeFields<K extends ResourceKind>(
  verb: string,
  store: ResourceStore,
  kind: K,
  name: string,
  fields: (stored: ResourceOf[K]) => SpecMembers<K> | null,
  annotations?: AnnotationEdits,
): Promise<{ readonly resource: ResourceOf[K]; readonly changed: boolean } | null> {
  let maybeWritten = false;
  return retryOnConflict(verb, store, kind, name, async (stored, tryWrite) => {
    if (stored === null) return null;
    const members = fields(stored);
    if (members === null) return { resource: stored, changed: maybeWritten };
    const written = await tryWrite(() =>
      store.changeSpec(kind, name, members, stored.metadata.resourceVersion, annotations)
    );
    if (written === "unknown") maybeWritten = true;
    else if (written.ok) return { resource: written.resource, changed: true };
    return "retry";
  });
}

/**
 * Creates or updates the resource of one document, and retries after a conflict or a lost reply.
 *
 * @param known The resource from an earlier read. The first attempt uses it instead of reading again
 * @throws {FleetError} `E_CONFLICT`, from {@link planApply} or {@link retryOnConflict}
 */
export function applyInput(
  store: ResourceStore,
  input: ManifestInput,
  known?: MaybeReadable<ResourceKind> | null,
): Promise<ApplyResult> {
  const { kind, name } = input;
  const { generation: _generation, resourceVersion: _resourceVersion, ...unconditional } = input;
  let maybeWritten: ApplyResult | undefined;
  return retryOverwrite("apply", store, kind, name, async (stored, tryWrite) => {
    // An earlier attempt might have succeeded although its reply was lost. If the resource now matches the document,
    // return that attempt's result. Otherwise we could report a conflict with our own write.
    if (maybeWritten && planApply(unconditional, stored).result.action === "unchanged") return maybeWritten;
    const { wanted, result } = planApply(input, stored);
    if (result.action === "unchanged") return result;
    const written = await tryWrite(() =>
      stored === null ? store.create(kind, wanted) : store.replace(kind, wanted, stored.metadata.resourceVersion)
    );
    if (written === "unknown") maybeWritten = result;
    else if (written.ok) return result;
    return "retry";
  }, known);
}
