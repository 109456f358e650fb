/**
 * The UID and generation by which a resource is known outside its store. Every store assigns its own, so a moved resource
 * carries the old ones in an annotation. Otherwise devices would replace a deployment's containers, and a release
 * would start its rollout over.
 *
 * @module
 */
import { IDENTITY_ANNOTATION, type StoredMetadata } from "./resource.ts";

export interface ResourceIdentity {
  readonly uid: string;
  readonly generation: number;
}

/**
 * The identity of a resource, from its annotation or else from its metadata. The annotation counts only if it contains
 * the resource's own name, so a renamed copy of a manifest is a new resource.
 */
export function resourceIdentity(
  { annotations, generation, name, uid }: Pick<StoredMetadata, "annotations" | "generation" | "name" | "uid">,
): ResourceIdentity {
  const [owner, id = uid, offset] = annotations?.[IDENTITY_ANNOTATION]?.split("/") ?? [];
  if (owner !== name) return { uid, generation };
  return { uid: id, generation: Math.max(1, generation + Number(offset)) };
}

/**
 * Returns the annotation that gives a resource the UID and generation that it had in another store. `storedGeneration`
 * is the resource's `metadata.generation` in its new store.
 */
export function identityAnnotations(name: string, { generation, uid }: ResourceIdentity, storedGeneration: number) {
  return { [IDENTITY_ANNOTATION]: `${name}/${uid}/${generation - storedGeneration}` };
}
