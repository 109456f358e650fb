/**
 * Uploads blobs and documents to a registry (OCI Distribution Specification 1.1, Pushing).
 *
 * A file goes in one request, which every registry takes; some take no pieces, or lose all but the first. Pieces are for a
 * proxy that refuses a request of that size. What the registry has already is not sent again.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import {
  OCI_MANIFEST_MAX_BYTES,
  OCI_REDIRECTS_MAX,
  PUSH_PIECE_BYTES,
  PUSH_PIECE_MAX_BYTES,
  PUSH_REQUEST_TIMEOUT_MS,
  PUSH_STARTS_MAX,
} from "../../contracts/limits.ts";
import { BusyError, fetchError, statusError } from "../../lib/http/fetch_error.ts";
import { type FetchRun, pauseBeforeRetry } from "../../lib/http/fetch_run.ts";
import type { ServerRequest, WholeResponse } from "../../lib/http/request.ts";
import { redirectTarget, type RegistrySession } from "../../lib/oci/registry_session.ts";
import type { PushDocument } from "./push_plan.ts";

/** Told how many bytes of a blob are there. */
export type OnUploaded = (sizeBytes: number) => void;

/** An upload that has begun. */
interface Upload {
  readonly location: string;
  readonly pieceBytes: number;
}

/** Registries differ in the status with which they take bytes. */
const TAKEN: readonly number[] = [200, 201, 202, 204];
const TOO_LARGE = 413;
const OCTETS = { "content-type": "application/octet-stream" };

/** Uploads to one repository. */
export class Uploader {
  readonly #run: FetchRun;
  readonly #session: RegistrySession;

  /**
   * An uploader.
   *
   * @param run The connection that the session is part of
   * @param session The repository
   */
  constructor(run: FetchRun, session: RegistrySession) {
    this.#run = run;
    this.#session = session;
  }

  /**
   * Uploads a file.
   *
   * @param path The file
   * @param digest Its digest, which the registry checks
   * @param sizeBytes Its size
   * @param onUploaded Told of progress
   */
  async file(path: string, digest: string, sizeBytes: number, onUploaded: OnUploaded): Promise<void> {
    const bytes = await Deno.readFile(path);
    if (bytes.length !== sizeBytes) {
      throw new FleetError(`Cannot push ${path}: it changed meanwhile`, { code: "E_USAGE" });
    }
    let inPieces = false;
    for (let failures = 0;;) {
      try {
        onUploaded(0);
        if (inPieces) return await this.#pieces(digest, bytes, onUploaded);
        if (await this.#whole(digest, bytes)) return;
        inPieces = true;
      } catch (error) {
        if (!(error instanceof BusyError) && ++failures >= PUSH_STARTS_MAX) throw error;
        await pauseBeforeRetry(this.#run, error, failures);
      }
    }
  }

  /** Uploads a small blob unless the registry has it. */
  async blob({ digest, bytes }: PushDocument): Promise<void> {
    if (!await this.has(digest) && !await this.#whole(digest, bytes)) {
      throw this.#refused("it has no room for any bytes");
    }
  }

  /**
   * Writes a manifest or index.
   *
   * @param document The document
   * @param name Its digest, or a tag
   */
  async manifest(document: PushDocument, name: string): Promise<void> {
    const answer = await this.#putManifest(document, name);
    if (!TAKEN.includes(answer.status)) throw this.#unexpected(answer);
  }

  /**
   * Finds out whether the registry takes the types of an agent, which it otherwise says after the agent has been sent.
   *
   * @param document A manifest with these types over bytes that are there
   */
  async sample(document: PushDocument): Promise<void> {
    const answer = await this.#putManifest(document, document.digest);
    if (TAKEN.includes(answer.status)) return;
    if (answer.status !== 400 && answer.status !== 415 && answer.status !== 422) throw this.#unexpected(answer);
    throw this.#refused(
      `it refuses the media types of agents${
        codeOf(answer)
      }, as GitLab's does; push to another one, or serve the files by https`,
    );
  }

  /** The bytes of what a tag names now; null when there is no such tag. */
  async tagged(tag: string): Promise<Uint8Array | null> {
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
    // One that keeps its blobs elsewhere answers with a redirect, which is a yes.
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
      throw this.#refused(`it has no such repository and makes none by itself${codeOf(answer)}: make it there first`);
    }
    const wanted = Number(answer.headers.get("oci-chunk-min-length") ?? 0);
    return { location: this.#location(url, answer), pieceBytes: Math.max(PUSH_PIECE_BYTES, wanted) };
  }

  /** @returns false when a request may not be that large */
  async #whole(digest: string, body: Uint8Array<ArrayBuffer>): Promise<boolean> {
    const { location } = await this.#begin();
    return (await this.#finish(location, digest, body, [TOO_LARGE])).status !== TOO_LARGE;
  }

  async #pieces(digest: string, bytes: Uint8Array<ArrayBuffer>, onUploaded: OnUploaded): Promise<void> {
    let { location, pieceBytes } = await this.#begin();
    if (pieceBytes > PUSH_PIECE_MAX_BYTES) {
      throw this.#refused(`it takes no pieces below ${pieceBytes} bytes, the largest sent is ${PUSH_PIECE_MAX_BYTES}`);
    }
    for (let from = 0; from < bytes.length; from += pieceBytes) {
      const body = bytes.subarray(from, from + pieceBytes);
      const headers = { ...OCTETS, "content-range": `${from}-${from + body.length - 1}` };
      location = this.#location(location, await this.#expect(TAKEN, { method: "PATCH", url: location, headers, body }));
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
    // Added as text: a storage may have signed the rest of the URL as it is written.
    const url = `${location}${location.includes("?") ? "&" : "?"}digest=${encodeURIComponent(digest)}`;
    return await this.#expect([...TAKEN, ...others], { method: "PUT", url, headers: OCTETS, body });
  }

  /** Where an upload goes on: at the registry or at its storage, over https, and the login stays with the registry. */
  #location(from: string, { headers }: WholeResponse): string {
    const target = redirectTarget(from, 307, headers.get("location"));
    if (target.kind === "follow") return target.url;
    throw this.#refused(`its upload leads ${target.kind === "refused" ? target.problem : "to nowhere"}`);
  }

  /** Sends a request, and follows the registry where it wants the same one elsewhere. */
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
    throw this.#unexpected(answer);
  }

  #unexpected(answer: WholeResponse): FleetError {
    const { status, headers } = answer;
    if (status === 401 || status === 403) {
      return fetchError(this.#run, "E_FETCH_LOGIN", `the registry refuses the login${codeOf(answer)}`, "policy");
    }
    if (status >= 500 || status === 429) return statusError(this.#run, status, headers);
    return this.#refused(`it answered with status ${status}${codeOf(answer)}`);
  }

  #refused(problem: string): FleetError {
    return fetchError(this.#run, "E_FETCH_STATUS", `the registry does not take it: ${problem}`, "policy");
  }
}

/** The code of a registry's error document; its other words are not repeated. */
function codeOf({ bytes }: WholeResponse): string {
  try {
    const code: unknown = JSON.parse(new TextDecoder().decode(bytes)).errors[0].code;
    return typeof code === "string" && /^[A-Z_]{1,40}$/.test(code) ? ` (${code})` : "";
  } catch {
    return "";
  }
}
