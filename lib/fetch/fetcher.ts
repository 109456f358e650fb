/**
 * Fetches artifacts from `https` URLs and `oci` references, one HTTP/1.1 connection at a time.
 *
 * @module
 */
import { isFleetError } from "../../contracts/errors.ts";
import type { Architecture } from "../../contracts/formats.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/limits.ts";
import { agentLayer, type OciDescriptor } from "../../contracts/oci_artifact.ts";
import { ociTargetName, parseOciReference } from "../../contracts/oci_reference.ts";
import { fetchError, type FetchSubject, shownUrl } from "../http/fetch_error.ts";
import { type FetchOptions, openFetchRun, withRetries } from "../http/fetch_run.ts";
import { openResponse } from "../http/request.ts";
import { RegistrySession } from "../oci/registry_session.ts";
import { transfer } from "./transfer.ts";

export interface FetchRequest {
  readonly url: string;
  readonly maxBytes: number;
  readonly sha256: string;
  /** Bytes already downloaded, which are skipped. Default 0. */
  readonly offsetBytes?: number;
  /** Lowers the fetcher's overall time limit. */
  readonly timeoutMs?: number;
  /**
   * Whether the bytes so far, including the skipped ones, are the artifact. It lets a fetch finish as soon as they are,
   * and distinguish mismatched parts from a release with the wrong digest.
   */
  readonly isWhole?: () => boolean;
}

export interface Fetcher {
  /** Supported URL schemes, without the colon; the updater reports them as capabilities. */
  readonly schemes: readonly string[];
  /**
   * Yields the artifact in chunks, each valid until the next is requested. Enforces time, redirect and size limits;
   * the caller verifies the digest. Stopping the iteration aborts the request.
   *
   * @throws {FleetError} of class `environment` for network failures, `policy` when a rule is broken
   */
  fetch(request: FetchRequest, signal: AbortSignal): AsyncIterable<Uint8Array>;
}

interface OciFetcherOptions extends FetchOptions {
  /** Selects the entry of an index. */
  readonly arch: Architecture;
  /** Whether to follow blob redirects (https only, without credentials). Default true. */
  readonly followBlobRedirects?: boolean;
}

/** A device's fetcher, which dispatches on the URL's scheme. */
export function artifactFetcher(options: OciFetcherOptions): Fetcher {
  const fetchers = [httpsFetcher(options), ociFetcher(options)];
  return {
    schemes: fetchers.flatMap(({ schemes }) => schemes),
    fetch: (request: FetchRequest, signal: AbortSignal) => {
      const scheme = /^([a-z]+):/.exec(request.url)?.[1] ?? "";
      const fetcher = fetchers.find(({ schemes }) => schemes.includes(scheme));
      if (fetcher !== undefined) return fetcher.fetch(request, signal);
      throw fetchError(
        { shownUrl: shownUrl(request.url) },
        "E_FETCH_URL",
        "only https and oci are supported",
        "policy",
      );
    },
  };
}

/** Fetches `https` URLs, without redirects or compression. */
export function httpsFetcher(options: FetchOptions = {}): Fetcher {
  return {
    schemes: ["https"],
    async *fetch({ url, maxBytes, offsetBytes = 0, timeoutMs, isWhole }, signal) {
      const subject = { shownUrl: shownUrl(url) };
      if (URL.parse(url)?.protocol !== "https:") {
        throw fetchError(subject, "E_FETCH_URL", "only https is supported", "policy");
      }
      using run = openFetchRun(subject, options, signal, timeoutMs);
      yield* transfer({
        run,
        maxBytes: Math.min(maxBytes, ARTIFACT_MAX_BYTES),
        offsetBytes,
        isWhole,
        send: (headers, connection) => openResponse(run, { url, headers }, connection),
      });
    },
  };
}

/**
 * Fetches `oci` references anonymously, over https. The manifest only locates the bytes: a layer whose digest is not
 * the requested SHA-256 is rejected before it is downloaded.
 */
export function ociFetcher(options: OciFetcherOptions): Fetcher {
  return {
    schemes: ["oci"],
    async *fetch({ url, sha256, maxBytes, offsetBytes = 0, timeoutMs, isWhole }, signal) {
      const subject = { shownUrl: shownUrl(url) };
      const reference = parseOciReference(url);
      if ("problem" in reference) throw fetchError(subject, "E_FETCH_URL", `it ${reference.problem}`, "policy");
      using run = openFetchRun(subject, options, signal, timeoutMs);
      const session = new RegistrySession(run, reference, { followRedirects: options.followBlobRedirects });
      const layer = await withRetries(run, () => findLayer(session, subject, ociTargetName(reference), options.arch));
      checkLayer(subject, layer, sha256, Math.min(maxBytes, ARTIFACT_MAX_BYTES));
      yield* transfer({
        run,
        maxBytes: layer.size,
        offsetBytes,
        isWhole,
        send: (headers, connection) => session.openBlob(layer.digest, headers, connection),
      });
    },
  };
}

async function findLayer(
  session: RegistrySession,
  subject: FetchSubject,
  name: string,
  arch: Architecture,
): Promise<OciDescriptor> {
  const { document } = await session.document(name);
  try {
    return agentLayer(await session.manifest(document, arch));
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw fetchError(subject, "E_FETCH_MANIFEST", `its manifest: ${error.message}`, "policy", error);
  }
}

function checkLayer(subject: FetchSubject, layer: OciDescriptor, sha256: string, maxBytes: number): void {
  if (layer.size > maxBytes) {
    const problem = `its layer has ${layer.size} bytes, the limit is ${maxBytes}`;
    throw fetchError(subject, "E_FETCH_TOO_LARGE", problem, "policy");
  }
  if (layer.digest !== `sha256:${sha256}`) {
    const problem = `its layer is ${layer.digest}, the attempt expects sha256:${sha256}`;
    throw fetchError(subject, "E_FETCH_MANIFEST", problem, "policy");
  }
}
