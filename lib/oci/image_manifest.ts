/**
 * The documents of a container image in a registry, in OCI's format and in Docker's, as far as they lead to its layers.
 *
 * @module
 */
import { decodeError, type Decoder, list, map, nullable, object, optional, text } from "../../contracts/core/codec.ts";
import { OCI_INDEX_MANIFESTS_MAX, OCI_LAYERS_MAX, OCI_MANIFEST_MAX_BYTES } from "../../contracts/core/limits.ts";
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
const DOCKER_TAR_TYPE = "application/vnd.docker.image.rootfs.diff.tar";
const OCI_TAR_TYPE = "application/vnd.oci.image.layer.v1.tar";
const IMAGE_TYPES = [OCI_MANIFEST_TYPE, DOCKER_MANIFEST_TYPE, OCI_INDEX_TYPE, DOCKER_INDEX_TYPE];

/** Maximum size of an image's configuration, in bytes. Podman has the same limit. */
export const IMAGE_CONFIG_MAX_BYTES = 4 * 1_024 * 1_024;

/** The baseline CPU variant of each architecture, whose images run on every processor of that architecture. */
const BASE_VARIANTS: Readonly<Record<string, string>> = { amd64: "v1", arm64: "v8" };

export interface ImageManifest {
  readonly mediaType: string;
  readonly config: OciDescriptor;
  readonly layers: readonly OciDescriptor[];
  /** Podman shows these, and passes some of them on to the image's containers. */
  readonly annotations?: Readonly<Record<string, string>> | null;
}

const imageIndex = object({ manifests: list(ociIndexEntry, OCI_INDEX_MANIFESTS_MAX) });
const anyText = text({ what: "a text", minChars: 0, maxChars: OCI_MANIFEST_MAX_BYTES });
const manifestMembers = {
  config: ociDescriptor,
  layers: list(ociDescriptor, OCI_LAYERS_MAX, 1),
  annotations: optional(nullable(map(anyText, anyText, 4_096))),
};
const imageManifest = object(manifestMembers);
/** Decodes an {@link ImageManifest} that a device has stored. */
export const storedManifest: Decoder<ImageManifest> = object({
  mediaType: text({ what: "a media type", maxChars: 256 }),
  ...manifestMembers,
});

/** Decodes an image's configuration. `diff_ids` are the digests of its layers once they are decompressed. */
export const imageConfig: Decoder<{ architecture?: string; rootfs: { diff_ids: string[] } }> = object({
  architecture: optional(anyText),
  rootfs: object({ diff_ids: list(text({ what: "a digest", maxChars: 256 }), OCI_LAYERS_MAX) }),
});

/**
 * Reads the manifest that a tag or digest names, or that its index names for an architecture.
 *
 * @param architecture As OCI names it: `amd64`
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_MANIFEST` unless it leads to exactly one container image
 */
export function readImageManifest(
  session: RegistrySession,
  subject: FetchSubject,
  name: string,
  architecture: string,
): Promise<ImageManifest> {
  return blamingManifest(subject, async () => {
    const top = await session.readJson(name, IMAGE_TYPES);
    if (!isIndex(top)) return manifestOf(top);
    const entry = entryFor(imageIndex(top, "").manifests, architecture);
    return manifestOf(await session.readJson(entry.digest, IMAGE_TYPES));
  });
}

/**
 * Like {@link readImageManifest}, for every architecture for which that function would succeed.
 *
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_MANIFEST` if there is no such architecture
 */
export function readImageManifests(
  session: RegistrySession,
  subject: FetchSubject,
  name: string,
): Promise<ImageManifest[]> {
  return blamingManifest(subject, async () => {
    const top = await session.readJson(name, IMAGE_TYPES);
    if (!isIndex(top)) return [manifestOf(top)];
    const entries = imageIndex(top, "").manifests.filter(isBaseline);
    const manifests: ImageManifest[] = [];
    for (const [entry, ...rivals] of Map.groupBy(entries, ({ platform }) => platform?.architecture).values()) {
      if (entry && rivals.length === 0) manifests.push(manifestOf(await session.readJson(entry.digest, IMAGE_TYPES)));
    }
    if (manifests.length === 0) throw decodeError("manifests", "has no image that a Linux device would choose");
    return manifests;
  });
}

/** Describes a layer's uncompressed archive, in the format of its image's manifest. */
export function uncompressedLayer(
  { mediaType }: Pick<ImageManifest, "mediaType">,
  diffId: string,
  sizeBytes: number,
): OciDescriptor {
  return {
    mediaType: mediaType === DOCKER_MANIFEST_TYPE ? DOCKER_TAR_TYPE : OCI_TAR_TYPE,
    digest: diffId,
    size: sizeBytes,
  };
}

/** Runs `read`, and reports a document that cannot be decoded as `E_FETCH_MANIFEST`. */
async function blamingManifest<T>(subject: FetchSubject, read: () => Promise<T>): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw fetchError(subject, "E_FETCH_MANIFEST", `its manifest: ${error.message}`, "policy", error);
  }
}

function isIndex(document: unknown): boolean {
  return typeof document === "object" && document !== null && "manifests" in document;
}

function manifestOf(document: unknown): ImageManifest {
  const members = imageManifest(document, "");
  if (members.config.mediaType === OCI_CONFIG_TYPE) return { mediaType: OCI_MANIFEST_TYPE, ...members };
  if (members.config.mediaType === DOCKER_CONFIG_TYPE) return { mediaType: DOCKER_MANIFEST_TYPE, ...members };
  throw decodeError("config.mediaType", "is not that of a container image");
}

/**
 * Picks the index entry for an architecture, and throws unless there is exactly one. Container engines differ in which
 * of several entries they prefer, so a guess could download the wrong image.
 */
function entryFor(entries: readonly OciIndexEntry[], architecture: string): OciIndexEntry {
  const found = entries.filter((entry) => isBaseline(entry) && entry.platform?.architecture === architecture);
  const [entry] = found;
  if (entry !== undefined && found.length === 1) return entry;
  throw decodeError("manifests", `has ${found.length} images for linux/${architecture}, must have one`);
}

/** Whether an entry is a Linux image that runs on every processor of its architecture. */
function isBaseline({ platform }: OciIndexEntry): boolean {
  return platform?.os === "linux" && (!platform.variant || platform.variant === BASE_VARIANTS[platform.architecture]);
}
