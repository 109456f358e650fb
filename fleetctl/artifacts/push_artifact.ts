/**
 * Pushes agents to a registry (OCI Distribution Specification 1.1) and verifies the result.
 *
 * A file is uploaded in one request, because some registries reject chunks or keep only the first. Chunks are the
 * fallback for a proxy that limits the request size. Blobs that the registry already has are skipped.
 *
 * @module
 */
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText, FleetError } from "../../contracts/core/errors.ts";
import { OCI_MANIFEST_MAX_BYTES } from "../../contracts/core/limits.ts";
import { type OciReference, ociReferenceText, ociTargetName } from "../../contracts/releases/oci_reference.ts";
import { byteSize } from "../../fleet/display/format.ts";
import { BusyError, fetchError, statusError } from "../../lib/http/fetch_error.ts";
import {
  type FetchOptions,
  type FetchRun,
  openFetchRun,
  pauseBeforeRetry,
  withRetries,
} from "../../lib/http/fetch_run.ts";
import type { ServerRequest, WholeResponse } from "../../lib/http/request.ts";
import { OCI_REDIRECTS_MAX, redirectTarget, referrersTag, RegistrySession } from "../../lib/oci/registry_session.ts";
import { inputError } from "../../lib/program.ts";
import type { ProgressReporter } from "../render/terminal.ts";
import { type PushDocument, type PushPlan, type PushReferrer, withReferrer } from "./push_plan.ts";
import type { RegistryAccess } from "./registry_access.ts";

/**
 * Size of an upload chunk, in bytes. A registry's proxy may reject larger requests, and a dropped connection wastes the
 * chunk that was being sent.
 */
export const PUSH_PIECE_BYTES = 4 * 1_024 * 1_024;
/** Largest chunk that a registry may require, in bytes: it is kept in memory. */
export const PUSH_PIECE_MAX_BYTES = 32 * 1_024 * 1_024;
/** Maximum number of times a file's upload is started before the link counts as down. */
export const PUSH_STARTS_MAX = 3;
/** An upload request gets this many ms for every `PUSH_PIECE_BYTES` of its body. That is enough at 20 KiB/s. */
export const PUSH_REQUEST_TIMEOUT_MS = 4 * 60_000;
/** Timeout of a whole push, in ms: enough to upload two agent binaries at 50 KiB/s. */
export const PUSH_TIMEOUT_MS = 60 * 60_000;
/** Maximum delay before `fleetctl` retries a request to a registry or host, in ms: a person is waiting. */
export const FLEETCTL_REPEAT_MAX_MS = 1_000;

/** Returns the options for fetching as a device does, but with shorter retry delays, because a person is waiting. */
export function fetchOptions({ caFile }: Pick<RegistryAccess, "caFile">): FetchOptions {
  return { userAgent: "harmony-fleetctl", bounds: { resumeMaxMs: FLEETCTL_REPEAT_MAX_MS }, caFile };
}

export interface PushResult {
  /** The digest of the pushed artifact, to which the registry tag now points. */
  readonly digest: string;
  /** SHA-256 of each file that had to be uploaded. */
  readonly sent: ReadonlySet<string>;
  /** Whether the registry tag already pointed to this artifact before the push. */
  readonly unchanged: boolean;
  /**
   * Why the optional block index could not be uploaded. That index lets devices download only an agent's changed parts.
   */
  readonly indexProblem?: string;
}

interface PushOptions {
  readonly access: RegistryAccess;
  /** Whether to move a tag that points to another artifact. */
  readonly force: boolean;
  readonly report: ProgressReporter;
  readonly signal: AbortSignal;
}

/**
 * Pushes blobs first, then manifests, and the tag last, so that nobody sees a partial artifact. A tiny blob and a
 * sample manifest go ahead of the large agent binaries, so that a registry that rejects the push does so early.
 *
 * @throws {FleetError} `E_FETCH_*`; `E_TAG_TAKEN` when the tag points to another artifact
 */
export async function pushArtifact(
  reference: OciReference,
  plan: PushPlan,
  { access, force, report, signal }: PushOptions,
): Promise<PushResult> {
  const subject = { shownUrl: ociReferenceText(reference), action: "push to" };
  const fetching = { ...fetchOptions(access), limitMs: PUSH_TIMEOUT_MS };
  using run = openFetchRun(subject, fetching, signal);
  const session = new RegistrySession(run, reference, { actions: "pull,push", login: access.login });
  const uploader = new Uploader(run, session);
  const tag = ociTargetName(reference);
  const before = await withRetries(run, () => uploader.readTag(tag));
  const unchanged = before !== null && `sha256:${sha256Hex(before)}` === plan.top.digest;
  if (before !== null && !unchanged && !force) {
    throw new FleetError(
      `Cannot push to ${subject.shownUrl}: the tag points to another artifact, sha256:${sha256Hex(before)}`,
      { code: "E_TAG_TAKEN", failureClass: "policy" },
    );
  }
  await withRetries(run, () => uploader.uploadBlob(plan.empty));
  const sent = new Set<string>();
  for (const { path, sha256, sizeBytes } of new Map(plan.agents.map(({ file }) => [file.sha256, file])).values()) {
    if (await withRetries(run, () => uploader.has(`sha256:${sha256}`))) continue;
    if (sent.size === 0) await withRetries(run, () => uploader.probeMediaTypes(plan.sample));
    const onUploaded = (uploadedBytes: number) =>
      report(`${path}: ${byteSize(uploadedBytes)} of ${byteSize(sizeBytes)}`);
    await uploader.uploadFile(path, `sha256:${sha256}`, sizeBytes, onUploaded);
    sent.add(sha256);
  }
  for (const manifest of plan.manifests) {
    await withRetries(run, () => uploader.uploadManifest(manifest, manifest.digest));
  }
  await withRetries(run, () => uploader.uploadManifest(plan.top, tag));
  const stored = await withRetries(run, () => session.readDocument(tag));
  if (stored.digest !== plan.top.digest) {
    const problem = `the tag points to ${stored.digest}, not ${plan.top.digest}: someone else is pushing to it`;
    throw fetchError(run, "E_FETCH_MANIFEST", problem, "policy");
  }
  const result = { digest: stored.digest, sent, unchanged };
  try {
    for (const referrer of plan.referrers) await withRetries(run, () => uploader.attachReferrer(referrer));
  } catch (error) {
    if (signal.aborted) throw error;
    return { ...result, indexProblem: errorText(error) };
  }
  return result;
}

/** Receives the number of bytes uploaded so far. */
type OnUploaded = (sizeBytes: number) => void;

interface Upload {
  readonly location: string;
  readonly pieceBytes: number;
}

/** The HTTP statuses that mean success. Registries differ in which one they use. */
const ACCEPTED: readonly number[] = [200, 201, 202, 204];
const TOO_LARGE = 413;
const OCTETS = { "content-type": "application/octet-stream" };

/** Uploads blobs and manifests to one repository. */
export class Uploader {
  readonly #run: FetchRun;
  readonly #session: RegistrySession;

  constructor(run: FetchRun, session: RegistrySession) {
    this.#run = run;
    this.#session = session;
  }

  async uploadFile(path: string, digest: string, sizeBytes: number, onUploaded: OnUploaded): Promise<void> {
    const bytes = await Deno.readFile(path);
    if (bytes.length !== sizeBytes) {
      throw inputError(`Cannot push ${path}: it changed during the push`);
    }
    let inPieces = false;
    for (let failures = 0;;) {
      try {
        onUploaded(0);
        if (inPieces) return await this.#uploadInChunks(digest, bytes, onUploaded);
        if (await this.#uploadWhole(digest, bytes)) return;
        inPieces = true;
      } catch (error) {
        if (!(error instanceof BusyError) && ++failures >= PUSH_STARTS_MAX) throw error;
        await pauseBeforeRetry(this.#run, error, failures);
      }
    }
  }

  /** Uploads a small blob unless the registry has it. */
  async uploadBlob({ digest, bytes }: PushDocument): Promise<void> {
    if (!await this.has(digest) && !await this.#uploadWhole(digest, bytes)) {
      throw this.#rejectionError("it rejects even a tiny blob as too large");
    }
  }

  /** Writes a manifest or index under a digest or tag. */
  async uploadManifest(document: PushDocument, name: string): Promise<void> {
    const answer = await this.#putManifest(document, name);
    if (!ACCEPTED.includes(answer.status)) throw this.#unexpectedAnswerError(answer);
  }

  /**
   * Uploads a block index, which lets devices download only an agent's changed parts, and links it to the agent's
   * manifest. A registry confirms the link with an `OCI-Subject` header. If the header is missing, this method stores
   * the link under OCI's fallback tag.
   */
  async attachReferrer({ subjectDigest, manifest, blob }: PushReferrer): Promise<void> {
    await this.uploadBlob(blob);
    const answer = await this.#putManifest(manifest, manifest.digest);
    if (!ACCEPTED.includes(answer.status)) throw this.#unexpectedAnswerError(answer);
    if (answer.headers.has("oci-subject")) return;
    const tag = referrersTag(subjectDigest);
    await this.uploadManifest(withReferrer(await this.readTag(tag), manifest), tag);
  }

  /**
   * Uploads a sample manifest to check that the registry accepts the media types of agents. The real manifest comes
   * after the large binaries, so it would reveal a refusal too late.
   */
  async probeMediaTypes(document: PushDocument): Promise<void> {
    const answer = await this.#putManifest(document, document.digest);
    if (ACCEPTED.includes(answer.status)) return;
    if (answer.status !== 400 && answer.status !== 415 && answer.status !== 422) {
      throw this.#unexpectedAnswerError(answer);
    }
    const advice = "push to another registry or serve the files over https";
    throw this.#rejectionError(`it refuses the media types of agents${codeOf(answer)}, as GitLab does; ${advice}`);
  }

  /** The document that a tag points to; null when there is no such tag. */
  async readTag(tag: string): Promise<Uint8Array | null> {
    const url = this.#session.url(`manifests/${tag}`);
    const headers = {
      accept: "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, */*",
    };
    const answer = await this.#expect([200, 404], { url, headers });
    return answer.status === 404 ? null : answer.bytes;
  }

  /** Whether the registry has a blob. */
  async has(digest: string): Promise<boolean> {
    const url = this.#session.url(`blobs/${digest}`);
    // A redirect to the registry's storage server also means that the blob exists.
    const { status } = await this.#expect([200, 302, 307, 404], { method: "HEAD", url });
    return status !== 404;
  }

  async #putManifest({ mediaType, bytes }: PushDocument, name: string): Promise<WholeResponse> {
    const url = this.#session.url(`manifests/${name}`);
    return await this.#send({ method: "PUT", url, headers: { "content-type": mediaType }, body: bytes });
  }

  async #begin(): Promise<Upload> {
    const url = this.#session.url("blobs/uploads/");
    const answer = await this.#expect([202, 404], { method: "POST", url, body: new Uint8Array(0) });
    if (answer.status === 404) {
      throw this.#rejectionError(`the repository does not exist${codeOf(answer)}: create it first`);
    }
    const wanted = Number(answer.headers.get("oci-chunk-min-length") ?? 0);
    return { location: this.#location(url, answer), pieceBytes: Math.max(PUSH_PIECE_BYTES, wanted) };
  }

  /** Uploads a blob in one request. Returns false if the registry rejects the request as too large. */
  async #uploadWhole(digest: string, body: Uint8Array<ArrayBuffer>): Promise<boolean> {
    const { location } = await this.#begin();
    return (await this.#finish(location, digest, body, [TOO_LARGE])).status !== TOO_LARGE;
  }

  async #uploadInChunks(digest: string, bytes: Uint8Array<ArrayBuffer>, onUploaded: OnUploaded): Promise<void> {
    let { location, pieceBytes } = await this.#begin();
    if (pieceBytes > PUSH_PIECE_MAX_BYTES) {
      throw this.#rejectionError(
        `it requires chunks of at least ${pieceBytes} bytes, the largest supported is ${PUSH_PIECE_MAX_BYTES}`,
      );
    }
    for (let from = 0; from < bytes.length; from += pieceBytes) {
      const body = bytes.subarray(from, from + pieceBytes);
      const headers = { ...OCTETS, "content-range": `${from}-${from + body.length - 1}` };
      location = this.#location(
        location,
        await this.#expect(ACCEPTED, { method: "PATCH", url: location, headers, body }),
      );
      onUploaded(from + body.length);
    }
    await this.#finish(location, digest, new Uint8Array(0));
  }

  async #finish(
    location: string,
    digest: string,
    body: Uint8Array<ArrayBuffer>,
    others: readonly number[] = [],
  ): Promise<WholeResponse> {
    // The upload URL can be a signed one, and re-encoding it could break the signature. So append the digest as text.
    const url = `${location}${location.includes("?") ? "&" : "?"}digest=${encodeURIComponent(digest)}`;
    return await this.#expect([...ACCEPTED, ...others], { method: "PUT", url, headers: OCTETS, body });
  }

  /** Returns the URL for an upload's next request. It is an HTTPS URL of the registry or of its storage server. */
  #location(from: string, { headers }: WholeResponse): string {
    const target = redirectTarget(from, 307, headers.get("location"));
    if (target.kind === "follow") return target.url;
    throw this.#rejectionError(
      `its upload leads ${target.kind === "refused" ? target.problem : "to an invalid location"}`,
    );
  }

  /** Sends a request, following redirects of uploads. */
  async #send(request: ServerRequest): Promise<WholeResponse> {
    const pieces = Math.max(1, Math.ceil((request.body?.length ?? 0) / PUSH_PIECE_BYTES));
    const timed = { ...request, timeoutMs: pieces * PUSH_REQUEST_TIMEOUT_MS };
    for (let redirects = 0;; redirects++) {
      const answer = await this.#session.request(timed, OCI_MANIFEST_MAX_BYTES);
      const isElsewhere = request.body !== undefined && (answer.status === 307 || answer.status === 308);
      if (!isElsewhere || redirects >= OCI_REDIRECTS_MAX) return answer;
      timed.url = this.#location(timed.url, answer);
    }
  }

  async #expect(statuses: readonly number[], request: ServerRequest): Promise<WholeResponse> {
    const answer = await this.#send(request);
    if (statuses.includes(answer.status)) return answer;
    throw this.#unexpectedAnswerError(answer);
  }

  #unexpectedAnswerError(answer: WholeResponse): FleetError {
    const { status, headers } = answer;
    if (status === 401 || status === 403) {
      return fetchError(this.#run, "E_FETCH_LOGIN", `the registry refuses the login${codeOf(answer)}`, "policy");
    }
    if (status >= 500 || status === 429) return statusError(this.#run, status, headers);
    return this.#rejectionError(`it answered with status ${status}${codeOf(answer)}`);
  }

  #rejectionError(problem: string): FleetError {
    return fetchError(this.#run, "E_FETCH_STATUS", `the registry rejected the push: ${problem}`, "policy");
  }
}

/** The code in a registry's error response. Its free text is untrusted and not shown. */
function codeOf({ bytes }: WholeResponse): string {
  try {
    const code: unknown = JSON.parse(new TextDecoder().decode(bytes)).errors[0].code;
    return typeof code === "string" && /^[A-Z_]{1,40}$/.test(code) ? ` (${code})` : "";
  } catch {
    return "";
  }
}
