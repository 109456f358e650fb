/**
 * Builds and decodes the documents of an agent stored in a registry (OCI Image Specification 1.1). The caller verifies
 * their size and digest.
 *
 * @module
 */
import { decodeError, type Decoder, integer, list, object, optional, text } from "../core/codec.ts";
import type { Architecture, BinaryForm } from "../core/formats.ts";
import { OCI_INDEX_MANIFESTS_MAX, OCI_LAYERS_MAX, OCI_MEDIA_TYPE_MAX_CHARS } from "../core/limits.ts";
import { isOciDigest } from "./oci_reference.ts";

/** Artifact type of an image manifest that carries an agent. */
export const AGENT_ARTIFACT_TYPE = "application/vnd.nationtech.harmony.fleet-agent.v1";
/** Media type of the one layer of an agent's manifest. */
export const AGENT_LAYER_TYPE = "application/vnd.nationtech.harmony.fleet-agent.binary.v1";
/** Media type of an image manifest. */
export const OCI_MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json";
/** Media type of an index. */
export const OCI_INDEX_TYPE = "application/vnd.oci.image.index.v1+json";
/** Media type of the empty placeholder configuration. */
export const OCI_EMPTY_TYPE = "application/vnd.oci.empty.v1+json";
/** The content of an agent manifest's empty placeholder configuration. */
export const OCI_EMPTY_TEXT = "{}";
/** Annotation with the version of the agent. */
export const OCI_VERSION_ANNOTATION = "org.opencontainers.image.version";
/** Annotation with the architecture, as the fleet names it. */
export const OCI_ARCH_ANNOTATION = "fleet.nationtech.io/arch";
/** Annotation with the build type. */
const OCI_FORM_ANNOTATION = "fleet.nationtech.io/form";

/** Architectures as OCI names them. */
export const OCI_ARCHITECTURES: Readonly<Record<Architecture, string>> = { x86_64: "amd64", aarch64: "arm64" };
/** The CPU variants, as OCI names them, that every device of an architecture can run. */
const OCI_VARIANTS: Readonly<Record<Architecture, readonly string[]>> = { x86_64: ["v1"], aarch64: ["v8"] };

const mediaType = text({ what: "a media type", maxChars: OCI_MEDIA_TYPE_MAX_CHARS });
const digest: Decoder<string> = text({
  what: "a digest",
  maxChars: 256,
  check: (value) => isOciDigest(value) ? undefined : "is not sha256: and 64 hexadecimal digits",
});
const word = text({ what: "a word", maxChars: 256, minChars: 0 });

const descriptorShape = {
  mediaType,
  digest,
  size: integer(0),
  artifactType: optional(mediaType),
};
/** Decodes a descriptor. */
export const ociDescriptor: Decoder<OciDescriptor> = object(descriptorShape);
/** A reference to a document or blob by digest and size. */
export type OciDescriptor = {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
  readonly artifactType?: string;
};

const platform = object({ architecture: word, os: word, variant: optional(word) });
/** Decodes an entry of an index. */
export const ociIndexEntry: Decoder<OciIndexEntry> = object({ ...descriptorShape, platform: optional(platform) });
/** An entry of an index. */
export type OciIndexEntry = {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
  readonly artifactType?: string;
  readonly platform?: { readonly architecture: string; readonly os: string; readonly variant?: string };
};

/**
 * Decodes a manifest's annotations. They are only informational: devices ignore annotations, and other tools may add
 * their own.
 */
const annotations = optional(object({
  [OCI_VERSION_ANNOTATION]: optional(word),
  [OCI_ARCH_ANNOTATION]: optional(word),
  [OCI_FORM_ANNOTATION]: optional(word),
}));

/** Decodes the members of an image manifest. */
const ociManifestShape: Decoder<OciManifest> = object({
  schemaVersion: integer(2, 2),
  artifactType: optional(mediaType),
  config: object({ mediaType }),
  layers: list(ociDescriptor, OCI_LAYERS_MAX),
  annotations,
});
/** An image manifest. */
export type OciManifest = {
  readonly schemaVersion: number;
  readonly artifactType?: string;
  readonly config: { readonly mediaType: string };
  readonly layers: OciDescriptor[];
  readonly annotations?: {
    readonly "org.opencontainers.image.version"?: string;
    readonly "fleet.nationtech.io/arch"?: string;
    readonly "fleet.nationtech.io/form"?: string;
  };
};
const indexShape = object({
  schemaVersion: integer(2, 2),
  artifactType: optional(mediaType),
  manifests: list(ociIndexEntry, OCI_INDEX_MANIFESTS_MAX),
});

/** The manifest or index that a reference resolves to. */
export type OciDocument =
  | { readonly kind: "manifest"; readonly manifest: OciManifest }
  | { readonly kind: "index"; readonly entries: readonly OciIndexEntry[] };

/**
 * Decodes a registry's response. The document's own media type takes precedence over the header.
 *
 * @param value The parsed JSON
 * @param contentType The response's media type, if any
 * @throws {FleetError} `E_DECODE` that names the member
 */
export function ociDocument(value: unknown, contentType: string | undefined): OciDocument {
  const has = (name: string) => typeof value === "object" && value !== null && Object.hasOwn(value, name);
  // Two readers could interpret such a document differently (CVE-2021-41190).
  if (has("layers") && has("manifests")) throw decodeError("", "is both a manifest and an index");
  const declared = has("mediaType") ? mediaType((value as Record<string, unknown>).mediaType, "mediaType") : undefined;
  const type = declared ?? contentType?.split(";", 1)[0]?.trim().toLowerCase();
  switch (type) {
    case OCI_MANIFEST_TYPE:
      return { kind: "manifest", manifest: ociManifestShape(value, "") };
    case OCI_INDEX_TYPE:
      return { kind: "index", entries: indexShape(value, "").manifests };
    default: {
      const shown = type === undefined ? "nothing" : JSON.stringify(type.slice(0, OCI_MEDIA_TYPE_MAX_CHARS));
      throw decodeError("mediaType", `is ${shown}, must be an OCI image manifest or index`);
    }
  }
}

function isFor(entry: OciIndexEntry, arch: Architecture): boolean {
  const { platform } = entry;
  if (platform?.os !== "linux" || platform.architecture !== OCI_ARCHITECTURES[arch]) return false;
  const { variant = "" } = platform;
  return variant === "" || OCI_VARIANTS[arch].includes(variant);
}

/**
 * Architectures that an index has agents for.
 *
 * @param entries Its entries
 */
export function archesOfIndex(entries: readonly OciIndexEntry[]): Architecture[] {
  return (Object.keys(OCI_ARCHITECTURES) as Architecture[]).filter((arch) =>
    entries.some((entry) => isAgentEntry(entry) && isFor(entry, arch))
  );
}

/**
 * Whether an index entry may be an agent, which includes an entry without a type. An index may list other artifacts
 * too.
 */
function isAgentEntry({ artifactType }: OciIndexEntry): boolean {
  return artifactType === undefined || artifactType === AGENT_ARTIFACT_TYPE;
}

/**
 * The manifest of an architecture in an index.
 *
 * @param entries Its entries
 * @param arch The device's architecture
 * @throws {FleetError} `E_DECODE` when there is not exactly one
 */
export function manifestFor(entries: readonly OciIndexEntry[], arch: Architecture): OciIndexEntry {
  const found = entries.filter((entry) => isAgentEntry(entry) && isFor(entry, arch));
  const [entry] = found;
  if (entry === undefined || found.length > 1) {
    const count = found.length === 0 ? "no" : `${found.length}`;
    throw decodeError("manifests", `has ${count} agents for linux/${OCI_ARCHITECTURES[arch]}, must have one`);
  }
  if (entry.mediaType !== OCI_MANIFEST_TYPE) {
    throw decodeError("manifests", `has no image manifest for linux/${OCI_ARCHITECTURES[arch]}`);
  }
  return entry;
}

/**
 * The one layer of an agent's manifest.
 *
 * @param manifest The manifest
 * @throws {FleetError} `E_DECODE` when it carries something else
 */
export function agentLayer({ artifactType, config, layers }: OciManifest): OciDescriptor {
  // The artifact type defaults to the configuration's media type (Image Specification 1.1).
  const type = artifactType ?? config.mediaType;
  if (type !== AGENT_ARTIFACT_TYPE) {
    throw decodeError("artifactType", `is ${JSON.stringify(type)}, must be ${AGENT_ARTIFACT_TYPE}`);
  }
  const [layer] = layers;
  if (layer === undefined || layers.length !== 1) {
    throw decodeError("layers", `has ${layers.length} items, must have exactly one`);
  }
  if (layer.mediaType !== AGENT_LAYER_TYPE) {
    throw decodeError("layers[0].mediaType", `is ${JSON.stringify(layer.mediaType)}, must be ${AGENT_LAYER_TYPE}`);
  }
  return layer;
}

/** The agent binary that a manifest describes. */
export interface AgentLayerSource {
  /** Version that it has compiled in. */
  readonly version: string;
  /** Architecture that it is for. */
  readonly arch: Architecture;
  /** The build type. */
  readonly form: BinaryForm;
  /** Its size in bytes. */
  readonly sizeBytes: number;
  /** The binary's SHA-256, in lower-case hexadecimal. */
  readonly sha256: string;
}

/**
 * Builds an agent's manifest, deterministically.
 *
 * @param agent The agent
 * @param empty Descriptor of {@link OCI_EMPTY_TEXT}
 */
export function agentManifest(agent: AgentLayerSource, empty: OciDescriptor): Record<string, unknown> {
  return {
    schemaVersion: 2,
    mediaType: OCI_MANIFEST_TYPE,
    artifactType: AGENT_ARTIFACT_TYPE,
    config: { ...empty, data: btoa(OCI_EMPTY_TEXT) },
    layers: [{ mediaType: AGENT_LAYER_TYPE, digest: `sha256:${agent.sha256}`, size: agent.sizeBytes }],
    annotations: {
      [OCI_VERSION_ANNOTATION]: agent.version,
      [OCI_ARCH_ANNOTATION]: agent.arch,
      [OCI_FORM_ANNOTATION]: agent.form,
    },
  };
}

/**
 * Builds an index of agent manifests.
 *
 * @param manifests Descriptor of each, with its architecture
 */
export function agentIndex(
  manifests: readonly (readonly [arch: Architecture, descriptor: OciDescriptor])[],
): Record<string, unknown> {
  return {
    schemaVersion: 2,
    mediaType: OCI_INDEX_TYPE,
    artifactType: AGENT_ARTIFACT_TYPE,
    manifests: manifests.map(([arch, descriptor]) => ({
      ...descriptor,
      artifactType: AGENT_ARTIFACT_TYPE,
      platform: { architecture: OCI_ARCHITECTURES[arch], os: "linux" },
    })),
  };
}

/**
 * The registry tag of an agent version. A plus sign is not allowed in tags, so it becomes `_`.
 *
 * @param version The version
 * @param form The build type
 */
export function ociTag(version: string, form: BinaryForm): string {
  return version.replaceAll("+", "_") + (form === "script" ? "-script" : "");
}
