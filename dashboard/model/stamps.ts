/**
 * Tells whether the resources that a preview is about have changed since the preview was made.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { pendingRemoval } from "../../fleet/deployments/removal.ts";
import { aroundWrites } from "../../fleet/history/changes.ts";
import { KINDS, qualifiedName } from "../../fleet/kinds/registry.ts";
import { isStaged } from "../../fleet/kinds/staged.ts";
import type { ResourceOf, ResourceStore } from "../../fleet/ports/resource_store.ts";
import { activeStop } from "../../fleet/schedules/schedule_plan.ts";
import { getOrSalvage, isUnreadable, type MaybeReadable } from "../../fleet/stores/unreadable.ts";
import { forEachConcurrently } from "../../lib/async.ts";

/** How many resources are read at a time. A Kubernetes API server queues a person's requests beyond about 50. */
const READS_IN_FLIGHT_MAX = 32;

export type ResourceReader = Pick<ResourceStore, "get">;

/** A resource that an action is about. It need not exist. */
export interface Subject {
  readonly kind: ResourceKind;
  readonly name: string;
}

/** A subject, and the state in which a preview found it. */
export interface Stamp extends Subject {
  readonly state: string;
}

/**
 * Returns a text that changes with a resource's spec, labels, rollout hold or pending removal, or with a canary's stop
 * of a schedule. A rollout's progress leaves it unchanged.
 */
function stateOf(resource: MaybeReadable<ResourceKind> | null): string {
  if (resource === null) return "absent";
  const { generation, labels, uid } = resource.metadata;
  const edits = [uid, generation, Object.entries(labels ?? {}).sort()];
  if (isUnreadable(resource)) return JSON.stringify(edits);
  const removal = resource.kind === "FleetDeployment" && pendingRemoval(resource);
  return JSON.stringify([
    ...edits,
    isStaged(resource) && resource.status?.rollout?.hold?.id,
    removal && [removal.removeAt, removal.devices],
    resource.kind === "TaskSchedule" && activeStop(resource)?.task,
  ]);
}

/** Reads a resource from the store, bypassing the view, which may lag. Returns null if there is no such resource. */
export async function readStoredResource<K extends ResourceKind>(
  store: ResourceReader,
  kind: K,
  name: string,
): Promise<ResourceOf[K] | null> {
  return accepts(KINDS[kind].name, name) ? await store.get(kind, name) : null;
}

async function readState(store: ResourceReader, { kind, name }: Subject): Promise<string> {
  return stateOf(accepts(KINDS[kind].name, name) ? await getOrSalvage(store, kind, name) : null);
}

export async function readStamps(store: ResourceReader, subjects: readonly Subject[]): Promise<Stamp[]> {
  const stamps: Stamp[] = [];
  await forEachConcurrently(subjects.entries(), READS_IN_FLIGHT_MAX, async ([index, { kind, name }]) => {
    stamps[index] = { kind, name, state: await readState(store, { kind, name }) };
  });
  return stamps;
}

/** Returns the subjects that have changed since they were stamped. */
export async function readChanged(store: ResourceReader, stamps: readonly Stamp[]): Promise<Subject[]> {
  return (await readStamps(store, stamps)).filter(({ state }, index) => state !== stamps[index]?.state);
}

/**
 * Wraps a command's store so that it refuses to write a subject that somebody else has changed. A command may read a
 * large fleet for seconds before it writes, and after a conflict it would repeat its write on the newer resource.
 */
export function stampCheckingStore(store: ResourceStore, stamps: readonly Stamp[]): ResourceStore {
  const unwritten = new Map(stamps.map((stamp) => [qualifiedName(stamp.kind, stamp.name), stamp]));
  return aroundWrites(store, async (kind, name, write) => {
    const subject = qualifiedName(kind, name);
    const stamp = unwritten.get(subject);
    if (stamp === undefined) return await write();
    if (await readState(store, stamp) !== stamp.state) {
      throw new FleetError(`Cannot change ${subject}: it has changed since your preview`, { code: "E_CONFLICT" });
    }
    // A write that throws may have happened, so only a refused write leaves the subject to be checked again.
    unwritten.delete(subject);
    const written = await write();
    if (!written.ok) unwritten.set(subject, stamp);
    return written;
  });
}
