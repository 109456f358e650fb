/**
 * Decides which deltas a pull uses, and which layers it reuses from earlier deltas.
 *
 * @module
 */
import type { OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import type { LayerDelta } from "../../../lib/oci/delta/manifest.ts";
import type { StoredLayer } from "../disk/podman_storage.ts";
import type { PolicyVerdict } from "../registry/image_sources.ts";

/**
 * Why an image must be pulled without deltas, if it must. After a delta, Podman does not pull the image from its
 * registry, and only that pull checks a signature or makes the image known by its digest.
 */
export function whyNoDeltas(image: string, policy: PolicyVerdict): string | undefined {
  if (image.includes("@")) return "the image is named by its digest";
  return policy === "accept" ? undefined : "policy.json is not known to accept the image without conditions";
}

/** For each of these layers, picks the smallest delta whose old layer the device has. */
export function usableDeltas(
  published: readonly LayerDelta[],
  diffIds: readonly string[],
  stored: readonly StoredLayer[],
): LayerDelta[] {
  const present = new Set(stored.map(({ diffId }) => diffId));
  const usable = published.filter(({ from }) => present.has(from)).sort((a, b) => a.blob.size - b.blob.size);
  return [...new Set(diffIds)].flatMap((diffId) => usable.find(({ to }) => to === diffId) ?? []);
}

/**
 * Finds a layer that Podman received uncompressed, for example from a delta. Podman does not know such a layer by the
 * digest that the registry lists, so its own pull would download the layer again.
 */
export function uncompressedCopy(
  layer: OciDescriptor,
  diffId: string,
  stored: readonly StoredLayer[],
): StoredLayer | undefined {
  if (stored.some(({ blobDigest }) => blobDigest === layer.digest)) return undefined;
  return stored.find((copy) => copy.diffId === diffId && copy.blobDigest === diffId);
}
