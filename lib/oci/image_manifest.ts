/**
 * The documents of a container image in a registry, in OCI's format and in Docker's, as far as they lead to its layers.
 *
 * @module
 */
import { decodeError, type Decoder, list, object, text } from "../../contracts/core/codec.ts";
import { OCI_INDEX_MANIFESTS_MAX, OCI_LAYERS_MAX } from "../../contracts/core/limits.ts";
import {
  OCI_INDEX_TYPE,
  OCI_MANIFEST_TYPE,
  type OciDescriptor,
  ociDescriptor,
  type OciIndexEntry,
  ociIndexEntry,
} from "../../contracts/releases/oci_artifact.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { fetchError, type FetchSubject } from "../http/fetch_error.ts";
import type { RegistrySession } from "./registry_session.ts";

const DOCKER_MANIFEST_TYPE = "application/vnd.docker.distribution.manifest.v2+json";
const DOCKER_INDEX_TYPE = "application/vnd.docker.distribution.manifest.list.v2+json";
const DOCKER_CONFIG_TYPE = "application/vnd.docker.container.image.v1+json";
const OCI_CONFIG_TYPE = "application/vnd.oci.image.config.v1+json";
const IMAGE_TYPES = [OCI_MANIFEST_TYPE, DOCKER_MANIFEST_TYPE, OCI_INDEX_TYPE, DOCKER_INDEX_TYPE];

/** The baseline CPU variant of each architecture, whose images run on every processor of that architecture. */
const BASE_VARIANTS: Readonly<Record<string, string>> = { amd64: "v1", arm64: "v8" };

export interface ImageManifest {
  readonly mediaType: string;
  readonly config: OciDescriptor;
  readonly layers: readonly OciDescriptor[];
}

const imageIndex = object({ manifests: list(ociIndexEntry, OCI_INDEX_MANIFESTS_MAX) });
const imageManifest = object({ config: ociDescriptor, layers: list(ociDescriptor, OCI_LAYERS_MAX, 1) });
/** Decodes an {@link ImageManifest} that a device has stored. */
export const storedManifest: Decoder<ImageManifest> = object({
  mediaType: text({ what: "a media type", maxChars: 256 }),
  config: ociDescriptor,
  layers: list(ociDescriptor, OCI_LAYERS_MAX, 1),
});

/** Decodes an image's configuration. `diff_ids` are the digests of its layers once they are decompressed. */
export const imageConfig: Decoder<{ rootfs: { diff_ids: string[] } }> = object({
  rootfs: object({ diff_ids: list(text({ what: "a digest", maxChars: 256 }), OCI_LAYERS_MAX) }),
});

/**
 * Reads the manifest that a tag or digest names, or that its index names for an architecture.
 *
 * @param architecture As OCI names it: `amd64`
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_MANIFEST` unless it leads to exactly one container image
 */
export async function readImageManifest(
  session: RegistrySession,
  subject: FetchSubject,
  name: string,
  architecture: string,
): Promise<ImageManifest> {
  try {
    const top = await session.readJson(name, IMAGE_TYPES);
    if (!isIndex(top)) return manifestOf(top);
    const entry = entryFor(imageIndex(top, "").manifests, architecture);
    return manifestOf(await session.readJson(entry.digest, IMAGE_TYPES));
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw fetchError(subject, "E_FETCH_MANIFEST", `its manifest: ${error.message}`, "policy", error);
  }
}

function isIndex(document: unknown): boolean {
  return typeof document === "object" && document !== null && "manifests" in document;
}

function manifestOf(document: unknown): ImageManifest {
  const { config, layers } = imageManifest(document, "");
  if (config.mediaType === OCI_CONFIG_TYPE) return { mediaType: OCI_MANIFEST_TYPE, config, layers };
  if (config.mediaType === DOCKER_CONFIG_TYPE) return { mediaType: DOCKER_MANIFEST_TYPE, config, layers };
  throw decodeError("config.mediaType", "is not that of a container image");
}

/**
 * Picks the index entry for an architecture, and throws unless there is exactly one. Container engines differ in which
 * of several entries they prefer, so a guess could download the wrong image.
 */
function entryFor(entries: readonly OciIndexEntry[], architecture: string): OciIndexEntry {
  const found = entries.filter(({ platform }) =>
    platform?.os === "linux" && platform.architecture === architecture &&
    (!platform.variant || platform.variant === BASE_VARIANTS[architecture])
  );
  const [entry] = found;
  if (entry !== undefined && found.length === 1) return entry;
  throw decodeError("manifests", `has ${found.length} images for linux/${architecture}, must have one`);
}
