/**
 * Checks an artifact by downloading all of it with the same code that devices use. Its first bytes show whether the
 * agent is a script or an executable, and for which architecture.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { type Architecture, ARCHITECTURES, type BinaryForm } from "../../contracts/core/formats.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/core/limits.ts";
import {
  agentLayer,
  archesOfIndex,
  OCI_ARCH_ANNOTATION,
  OCI_VERSION_ANNOTATION,
  type OciManifest,
} from "../../contracts/releases/oci_artifact.ts";
import {
  type OciReference,
  ociReferenceText,
  ociTargetName,
  parseOciReference,
} from "../../contracts/releases/oci_reference.ts";
import { byteSize } from "../../fleet/display/format.ts";
import { Sha256Stream } from "../../lib/durable/sha256_stream.ts";
import { type Fetcher, httpsFetcher, ociFetcher } from "../../lib/fetch/fetcher.ts";
import { type FetchOptions, openFetchRun, withRetries } from "../../lib/http/fetch_run.ts";
import { RegistrySession } from "../../lib/oci/registry_session.ts";
import { inputError } from "../../lib/program.ts";
import type { ProgressReporter } from "../render/terminal.ts";

/** Bytes read to detect an artifact's build type: an executable's header, or a script's first line. */
export const ARTIFACT_HEAD_BYTES = 256;

/** How many bytes of an ELF header are needed to read its word size, byte order and CPU type. */
export const ELF_HEAD_BYTES = 20;

/** The agent that a device of one architecture would download from the inspected URL. */
export interface InspectedAgent {
  readonly arch: Architecture;
  readonly form?: BinaryForm;
  readonly version?: string;
  /** The URL to put in a release, pinned by digest where possible. */
  readonly url: string;
  readonly sha256?: string;
  readonly sizeBytes?: number;
  readonly mediaType?: string;
  /** Why a device would reject this agent. */
  readonly problem?: string;
}

export interface Inspection {
  readonly kind: "index" | "manifest" | "file";
  /** The digest of the OCI index or manifest. Absent for a plain file. */
  readonly digest?: string;
  readonly mediaType?: string;
  readonly agents: readonly InspectedAgent[];
}

interface InspectOptions {
  readonly fetching: FetchOptions;
  readonly report: ProgressReporter;
  readonly signal: AbortSignal;
}

interface FetchedArtifact {
  readonly sha256: string;
  readonly sizeBytes: number;
  readonly head: Uint8Array;
}

async function fetchWhole(
  fetcher: Fetcher,
  url: string,
  sha256: string,
  { report, signal }: InspectOptions,
): Promise<FetchedArtifact> {
  const digest = new Sha256Stream(ARTIFACT_MAX_BYTES);
  const head = new Uint8Array(ARTIFACT_HEAD_BYTES);
  for await (const chunk of fetcher.fetch({ url, sha256, maxBytes: ARTIFACT_MAX_BYTES }, signal)) {
    if (digest.sizeBytes < head.length) head.set(chunk.subarray(0, head.length - digest.sizeBytes), digest.sizeBytes);
    digest.update(chunk);
    report(`${byteSize(digest.sizeBytes)} so far`);
  }
  return { sha256: digest.hex(), sizeBytes: digest.sizeBytes, head: head.subarray(0, digest.sizeBytes) };
}

/**
 * Returns the message of an error that is the artifact's fault. Rethrows others, such as network, login and URL errors.
 */
function problemOf(error: unknown): string {
  if (!isFleetError(error) || error.failureClass !== "policy") throw error;
  if (error.code === "E_FETCH_LOGIN" || error.code === "E_FETCH_URL") throw error;
  return error.message;
}

function kindProblem(head: Uint8Array, arch: Architecture): { form?: BinaryForm; problem?: string } {
  const kind = artifactKind(head);
  if (kind === null) {
    return { problem: "it is neither an x86_64 or aarch64 executable nor a script starting with #!" };
  }
  if (kind.form === "compiled" && kind.arch !== arch) {
    return { form: kind.form, problem: `it is a program for ${kind.arch}` };
  }
  return { form: kind.form };
}

/**
 * Inspects an `https://` URL or an `oci://` reference.
 *
 * @throws {FleetError} `E_USAGE` for a malformed reference; `E_FETCH_*` when the artifact is unreachable
 */
export async function inspectArtifact(text: string, options: InspectOptions): Promise<Inspection> {
  if (!text.startsWith("oci:")) return await inspectFile(text, options);
  const reference = parseOciReference(text);
  if ("problem" in reference) {
    throw inputError(`Cannot inspect ${text}: it ${reference.problem}`);
  }
  return await inspectReference(reference, options);
}

/** Returns fetch options with a fixed time limit. A device would wait out an outage, but here a person is waiting. */
function interactiveFetchOptions({ fetching }: InspectOptions): FetchOptions {
  return { ...fetching, followsProgress: false };
}

async function inspectFile(url: string, options: InspectOptions): Promise<Inspection> {
  let found: FetchedArtifact;
  try {
    found = await fetchWhole(httpsFetcher(interactiveFetchOptions(options)), url, "", options);
  } catch (error) {
    const problem = problemOf(error);
    return { kind: "file", agents: ARCHITECTURES.map((arch) => ({ arch, url, problem })) };
  }
  const { sha256, sizeBytes, head } = found;
  const kind = artifactKind(head);
  const arches = kind?.form === "compiled" ? [kind.arch] : ARCHITECTURES;
  return {
    kind: "file",
    agents: arches.map((arch) => ({ arch, url, sha256, sizeBytes, ...kindProblem(head, arch) })),
  };
}

async function inspectReference(reference: OciReference, options: InspectOptions): Promise<Inspection> {
  const subject = { shownUrl: ociReferenceText(reference), action: "inspect" };
  using run = openFetchRun(subject, options.fetching, options.signal);
  const session = new RegistrySession(run, reference);
  const { document, digest, mediaType } = await withRetries(run, () => session.readDocument(ociTargetName(reference)));
  const pinned = ociReferenceText({ ...reference, target: { kind: "digest", digest } });
  const arches = document.kind === "index" ? archesOfIndex(document.entries) : archesOfManifest(document.manifest);
  const agents: InspectedAgent[] = [];
  for (const arch of arches) {
    try {
      const manifest = await withRetries(run, () => session.resolveManifest(document, arch));
      agents.push(await inspectAgent(manifest, arch, pinned, options));
    } catch (error) {
      agents.push({ arch, url: pinned, problem: problemOf(error) });
    }
  }
  return { kind: document.kind, digest, mediaType, agents };
}

/** Returns the architecture in a manifest's annotation, or all architectures if it names no supported one. */
function archesOfManifest({ annotations }: OciManifest): readonly Architecture[] {
  const named = ARCHITECTURES.filter((arch) => annotations?.[OCI_ARCH_ANNOTATION] === arch);
  return named.length > 0 ? named : ARCHITECTURES;
}

async function inspectAgent(
  manifest: OciManifest,
  arch: Architecture,
  url: string,
  options: InspectOptions,
): Promise<InspectedAgent> {
  const layer = agentLayer(manifest);
  const known = defined({
    arch,
    url,
    sha256: layer.digest.slice("sha256:".length),
    sizeBytes: layer.size,
    mediaType: layer.mediaType,
    version: manifest.annotations?.[OCI_VERSION_ANNOTATION],
  });
  try {
    const { sha256, head } = await fetchWhole(
      ociFetcher({ arch, ...interactiveFetchOptions(options) }),
      url,
      known.sha256,
      options,
    );
    if (sha256 !== known.sha256) return { ...known, problem: `its bytes have the SHA-256 ${sha256}` };
    return { ...known, ...kindProblem(head, arch) };
  } catch (error) {
    return { ...known, problem: problemOf(error) };
  }
}

const MACHINES: ReadonlyMap<number, Architecture> = new Map([[62, "x86_64"], [183, "aarch64"]]);

/** Reads the architecture from an ELF header. Null unless the file is 64-bit, little-endian, and x86_64 or aarch64. */
export function elfArchitectureOf(head: Uint8Array): Architecture | null {
  if (head.byteLength < ELF_HEAD_BYTES || head.subarray(0, 6).join() !== "127,69,76,70,2,1") return null;
  return MACHINES.get(new DataView(head.buffer, head.byteOffset).getUint16(18, true)) ?? null;
}

/** An agent is either an executable for one architecture, or a script that runs on all architectures. */
export type ArtifactKind =
  | { readonly form: Extract<BinaryForm, "compiled">; readonly arch: Architecture }
  | { readonly form: Extract<BinaryForm, "script"> };

/** Detects an artifact's kind from its first bytes. Null unless it is a supported ELF executable or a `#!` script. */
export function artifactKind(head: Uint8Array): ArtifactKind | null {
  const arch = elfArchitectureOf(head);
  if (arch !== null) return { form: "compiled", arch };
  return head[0] === 0x23 && head[1] === 0x21 ? { form: "script" } : null;
}
