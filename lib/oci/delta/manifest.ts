/**
 * The manifest that lists an image's deltas. It is stored in the image's repository, under a tag made of the image's ID.
 * A tag works with every registry and mirror, which the referrers API does not.
 *
 * @module
 */
import { type Decoder, integer, list, object, text } from "../../../contracts/core/codec.ts";
import { OCI_LAYERS_MAX } from "../../../contracts/core/limits.ts";
import { OCI_MANIFEST_TYPE, type OciDescriptor, ociDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import type { ImageManifest } from "../image_manifest.ts";
import type { RegistrySession } from "../registry_session.ts";
import { LAYER_DELTA_TYPE } from "./format.ts";

/**
 * The type of the manifest's placeholder configuration. GitLab's registry accepts layers of any type, but only the
 * artifact and configuration types on its list, such as this one. OCI's empty type would require an `artifactType`.
 */
export const DELTA_CONFIG_TYPE = "application/vnd.unknown.config.v1+json";

const FROM = "fleet.nationtech.io/from";
const TO = "fleet.nationtech.io/to";
const SIZE = "fleet.nationtech.io/size";

/** A published delta. It names layers by their diff IDs, the digests of their uncompressed archives. */
export interface LayerDelta {
  readonly blob: OciDescriptor;
  readonly from: string;
  readonly to: string;
  /** The size of the new layer's uncompressed archive. */
  readonly archiveBytes: number;
}

const diffId = text({ what: "a digest", maxChars: 256 });
const decimal = text({
  what: "a size",
  maxChars: 15,
  check: (value) => /^\d+$/.test(value) ? undefined : "is not a number",
});
const annotated = object({ annotations: object({ [FROM]: diffId, [TO]: diffId, [SIZE]: decimal }) });

/** Decodes a {@link LayerDelta} that a device has stored. */
export const storedDelta: Decoder<LayerDelta> = object({
  blob: ociDescriptor,
  from: diffId,
  to: diffId,
  archiveBytes: integer(0),
});

/** Decodes an entry of the manifest. An entry of another format is skipped, so that a later format can be added. */
function listedDelta(value: unknown, path: string): LayerDelta | undefined {
  const blob = ociDescriptor(value, path);
  if (blob.mediaType !== LAYER_DELTA_TYPE) return undefined;
  const { annotations } = annotated(value, path);
  return { blob, from: annotations[FROM], to: annotations[TO], archiveBytes: Number(annotations[SIZE]) };
}

const deltaList = object({ layers: list(listedDelta, OCI_LAYERS_MAX) });

export function deltaTag({ config }: ImageManifest): string {
  return config.digest.replace("sha256:", "delta-");
}

/**
 * Reads the list of an image's deltas. If the image has none, that takes one request, which does not count as a pull.
 *
 * @throws {FleetError} `E_FETCH_*`, `E_DECODE`
 */
export async function readDeltas(session: RegistrySession, image: ImageManifest): Promise<LayerDelta[]> {
  const tag = deltaTag(image);
  if (!await session.hasManifest(tag)) return [];
  const { layers } = deltaList(await session.readJson(tag, [OCI_MANIFEST_TYPE]), "");
  return layers.filter((delta) => delta !== undefined);
}

/**
 * Builds the manifest for an image's deltas.
 *
 * @param config The descriptor of an empty configuration of the type {@link DELTA_CONFIG_TYPE}
 */
export function deltaManifest(deltas: readonly LayerDelta[], config: OciDescriptor): Record<string, unknown> {
  const layers = deltas.map(({ archiveBytes, blob, from, to }) => ({
    ...blob,
    annotations: { [FROM]: from, [TO]: to, [SIZE]: `${archiveBytes}` },
  }));
  return { schemaVersion: 2, mediaType: OCI_MANIFEST_TYPE, config, layers };
}
