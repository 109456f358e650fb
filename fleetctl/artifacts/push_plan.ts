/**
 * Reads the agent files to push to a registry, and builds their OCI documents.
 *
 * The same files always give the same digests, so `fleetctl release create` can preview a release before it pushes
 * anything. If the release is then refused or declined, its registry tag stays free.
 *
 * @module
 */
import type { ReleaseArtifact } from "../../contracts/releases/agent_release.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { type Architecture, ARCHITECTURES, type BinaryForm } from "../../contracts/core/formats.ts";
import { ARTIFACT_MAX_BYTES, DELTA_MIN_BYTES } from "../../contracts/core/limits.ts";
import {
  AGENT_ARTIFACT_TYPE,
  AGENT_LAYER_TYPE,
  agentIndex,
  agentManifest,
  OCI_EMPTY_TEXT,
  OCI_EMPTY_TYPE,
  OCI_INDEX_TYPE,
  OCI_MANIFEST_TYPE,
  type OciDescriptor,
  ociDocument,
} from "../../contracts/releases/oci_artifact.ts";
import { type OciReference, ociReferenceText } from "../../contracts/releases/oci_reference.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { digestFile } from "../../lib/durable/sha256_stream.ts";
import { BLOCK_INDEX_TYPE, encodeBlockIndex } from "../../lib/fetch/block_index.ts";
import { inputError } from "../../lib/program.ts";
import { ARTIFACT_HEAD_BYTES, type ArtifactKind, artifactKind } from "./inspect_artifact.ts";

export interface PushFile {
  readonly path: string;
  readonly sizeBytes: number;
  readonly sha256: string;
  /** The kind of agent in the file. Null if no device could run the file. */
  readonly kind: ArtifactKind | null;
  /** The block index for delta downloads. Absent if the file is too small to need one. */
  readonly blockIndex?: Uint8Array<ArrayBuffer>;
}

export interface PushDocument {
  readonly mediaType: string;
  /** The digest of `bytes`, in the form `sha256:…`. */
  readonly digest: string;
  readonly bytes: Uint8Array<ArrayBuffer>;
}

interface PushAgent {
  readonly arch: Architecture;
  readonly form: BinaryForm;
  readonly file: PushFile;
}

/**
 * An attachment to an agent binary in the registry. `blob` is the block index, which lets a device download only the
 * blocks that it lacks. `manifest` links the block index to the binary's own manifest.
 */
export interface PushReferrer {
  readonly subjectDigest: string;
  readonly manifest: PushDocument;
  readonly blob: PushDocument;
}

export interface PushPlan {
  readonly referrers: readonly PushReferrer[];
  readonly agents: readonly PushAgent[];
  /** The empty configuration blob. */
  readonly empty: PushDocument;
  /** A tiny manifest with the agent media types, to test whether the registry accepts them. */
  readonly sample: PushDocument;
  /** The manifests that the OCI index lists. They are written by digest, before the index. Empty for a single agent. */
  readonly manifests: readonly PushDocument[];
  /** The top-level document, to which the registry tag points: the OCI index, or the manifest if there is only one. */
  readonly top: PushDocument;
}

export function documentOf(mediaType: string, value: unknown): PushDocument {
  const bytes = new TextEncoder().encode(JSON.stringify(value));
  return { mediaType, digest: `sha256:${sha256Hex(bytes)}`, bytes };
}

export function descriptorOf({ mediaType, digest, bytes }: PushDocument): OciDescriptor {
  return { mediaType, digest, size: bytes.byteLength };
}

function referrerOf(subject: PushDocument, bytes: Uint8Array<ArrayBuffer>, config: OciDescriptor): PushReferrer {
  const blob = { mediaType: BLOCK_INDEX_TYPE, digest: `sha256:${sha256Hex(bytes)}`, bytes };
  const manifest = documentOf(OCI_MANIFEST_TYPE, {
    schemaVersion: 2,
    mediaType: OCI_MANIFEST_TYPE,
    artifactType: BLOCK_INDEX_TYPE,
    config,
    layers: [descriptorOf(blob)],
    subject: descriptorOf(subject),
  });
  return { subjectDigest: subject.digest, manifest, blob };
}

/**
 * Adds a block index to the list of an agent binary's attachments, which OCI calls referrers. Other attachments, such
 * as signatures, stay as they are. A registry without the referrers API stores this list under a special tag.
 *
 * @param stored The tag's current content, or null if the tag does not exist
 * @throws if the tag points to something other than an OCI index
 */
export function withReferrer(stored: Uint8Array | null, manifest: PushDocument): PushDocument {
  const list: { manifests: OciDescriptor[] } = stored === null
    ? { schemaVersion: 2, mediaType: OCI_INDEX_TYPE, manifests: [] }
    : JSON.parse(new TextDecoder().decode(stored));
  if (ociDocument(list, OCI_INDEX_TYPE).kind !== "index") throw inputError("its referrers tag is not an OCI index");
  const isListed = list.manifests.some(({ digest }) => digest === manifest.digest);
  if (!isListed) list.manifests.push({ ...descriptorOf(manifest), artifactType: BLOCK_INDEX_TYPE });
  return documentOf(OCI_INDEX_TYPE, list);
}

function agentsOf(file: PushFile, arches: readonly Architecture[]): PushAgent[] {
  const { path, kind, sizeBytes } = file;
  if (sizeBytes > ARTIFACT_MAX_BYTES) {
    throw inputError(`Cannot push ${path}: it has ${sizeBytes} bytes, devices accept at most ${ARTIFACT_MAX_BYTES}`);
  }
  if (kind === null) {
    throw inputError(
      `Cannot push ${path}: it is neither an x86_64 or aarch64 executable nor a script starting with #!`,
    );
  }
  if (kind.form === "script") {
    return (arches.length === 0 ? ARCHITECTURES : arches).map((arch) => ({ arch, form: kind.form, file }));
  }
  if (arches.length > 0 && !arches.includes(kind.arch)) {
    throw inputError(`Cannot push ${path}: it is a program for ${kind.arch}, --arch says ${arches.join(", ")}`);
  }
  return [{ arch: kind.arch, form: kind.form, file }];
}

/**
 * Builds the OCI documents that publish these files as one agent version.
 *
 * @param arches The architectures to publish a script for; empty for all
 * @throws {FleetError} `E_USAGE`
 */
export function planPush(files: readonly PushFile[], version: string, arches: readonly Architecture[]): PushPlan {
  const agents = files.flatMap((file) => agentsOf(file, arches));
  for (const arch of ARCHITECTURES) {
    const same = agents.filter((agent) => agent.arch === arch);
    if (same.length > 1) {
      const paths = same.map(({ file }) => file.path).join(" and ");
      throw inputError(`Cannot push two agents for ${arch}: ${paths}`);
    }
  }
  const empty: PushDocument = {
    ...documentOf(OCI_EMPTY_TYPE, {}),
    bytes: new TextEncoder().encode(OCI_EMPTY_TEXT),
  };
  const config = descriptorOf(empty);
  const sample = documentOf(OCI_MANIFEST_TYPE, {
    schemaVersion: 2,
    mediaType: OCI_MANIFEST_TYPE,
    artifactType: AGENT_ARTIFACT_TYPE,
    config,
    layers: [{ ...config, mediaType: AGENT_LAYER_TYPE }],
  });
  const built = agents.map(({ arch, form, file }) => ({
    arch,
    index: file.blockIndex,
    manifest: documentOf(OCI_MANIFEST_TYPE, agentManifest({ version, arch, form, ...file }, config)),
  }));
  const manifests = built.map(({ manifest }) => manifest);
  const referrers = built.flatMap(({ manifest, index }) => index ? [referrerOf(manifest, index, config)] : []);
  const common = { agents, empty, sample, referrers };
  const [only] = manifests;
  if (only !== undefined && manifests.length === 1) return { ...common, manifests: [], top: only };
  const entries = built.map(({ arch, manifest }) => [arch, descriptorOf(manifest)] as const);
  return { ...common, manifests, top: documentOf(OCI_INDEX_TYPE, agentIndex(entries)) };
}

/**
 * Returns the URL from which devices download the pushed agents. It names a digest, so it stays valid if the tag moves.
 */
export function pinnedUrl(reference: OciReference, { top: { digest } }: PushPlan): string {
  return ociReferenceText({ ...reference, target: { kind: "digest", digest } });
}

/** Converts the agents to be pushed into the `artifacts` list of a release. */
export function plannedArtifacts({ agents }: PushPlan, urlOf: (file: PushFile) => string): ReleaseArtifact[] {
  return agents.map(({ arch, form, file }) => (
    { arch, form, url: urlOf(file), sha256: file.sha256, maxBytes: file.sizeBytes }
  ));
}

/**
 * Reads an agent's file, and computes its digest, kind and block index.
 *
 * @throws {FleetError} `E_USAGE` when the file is unreadable or too large for an artifact
 */
export async function readPushFile(path: string): Promise<PushFile> {
  try {
    const head = new Uint8Array(ARTIFACT_HEAD_BYTES);
    using file = await Deno.open(path, { read: true });
    const length = await file.read(head) ?? 0;
    const digest = await digestFile(osFileSystem, path, { maxBytes: ARTIFACT_MAX_BYTES });
    if (digest === null) throw new Deno.errors.NotFound("it does not exist");
    const read = { path, ...digest, kind: artifactKind(head.subarray(0, length)) };
    if (digest.sizeBytes < DELTA_MIN_BYTES) return read;
    // The block index is computed again, because the index file next to the binary may be missing or stale.
    return { ...read, blockIndex: await encodeBlockIndex(await osFileSystem.readChunks(path) ?? [], digest.sha256) };
  } catch (error) {
    throw inputError(`Cannot push ${path}: ${errorText(error)}`, error);
  }
}
