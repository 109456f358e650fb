/**
 * The port through which artifacts come.
 *
 * @module
 */
import { isFleetError } from "../../contracts/errors.ts";
import type { Architecture } from "../../contracts/formats.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/limits.ts";
import { agentLayer, manifestFor, type OciDescriptor } from "../../contracts/oci_artifact.ts";
import { ociTargetName, parseOciReference } from "../../contracts/oci_reference.ts";
import { fetchError, type FetchPlace, shownUrl } from "../http/fetch_error.ts";
import { type FetchOptions, openFetchRun, repeated } from "../http/fetch_run.ts";
import { openResponse } from "../http/request.ts";
import { RegistrySession } from "../oci/registry_session.ts";
import { transfer } from "./transfer.ts";

/** What a fetch delivers. */
export interface FetchRequest {
  readonly url: string;
  readonly maxBytes: number;
  readonly sha256: string;
  /** Bytes from the start that are there already, and are left out. Default 0 */
  readonly offsetBytes?: number;
  /** Lowered bound of the whole request, in ms. Default that of the fetcher */
  readonly timeoutMs?: number;
  /**
   * Whether the bytes so far, those that were there included, are the artifact. With it a fetch ends as soon as they are, and
   * tells parts of other bytes from a release with a wrong digest.
   */
  readonly isWhole?: () => boolean;
}

/** Fetches an artifact. */
export interface Fetcher {
  /** URL schemes that it takes, without colon; they are the updater's capabilities. */
  readonly schemes: readonly string[];
  /**
   * Yields the artifact's bytes in order, in chunks; a chunk is valid until the next is asked for. It enforces time
   * limits, redirects and sizes; the digest is checked by who writes the bytes. Stopping the iteration ends the request.
   *
   * @throws {FleetError} with the failure class `environment` for the network, `policy` for what a rule refuses
   */
  fetch(request: FetchRequest, signal: AbortSignal): AsyncIterable<Uint8Array>;
}

/**
 * A fetcher for everything that a device fetches.
 *
 * @param options Architecture, redirects, authorities, bounds, clock
 */
export function artifactFetcher(options: OciFetcherOptions): Fetcher {
  const fetchers = [httpsFetcher(options), ociFetcher(options)];
  return {
    schemes: fetchers.flatMap(({ schemes }) => schemes),
    fetch: (request: FetchRequest, signal: AbortSignal) => {
      const scheme = /^([a-z]+):/.exec(request.url)?.[1] ?? "";
      const fetcher = fetchers.find(({ schemes }) => schemes.includes(scheme));
      if (fetcher !== undefined) return fetcher.fetch(request, signal);
      throw fetchError({ shownUrl: shownUrl(request.url) }, "E_FETCH_URL", "only https and oci are fetched", "policy");
    },
  };
}

class HttpsFetcher implements Fetcher {
  readonly schemes = ["https"] as const;
  readonly #options: FetchOptions;

  constructor(options: FetchOptions) {
    this.#options = options;
  }

  async *fetch(request: FetchRequest, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const { url } = request;
    const place = { shownUrl: shownUrl(url) };
    if (!URL.canParse(url) || new URL(url).protocol !== "https:") {
      throw fetchError(place, "E_FETCH_URL", "only https is fetched here", "policy");
    }
    using run = await openFetchRun(place, this.#options, request.timeoutMs, signal);
    yield* transfer({
      run,
      maxBytes: Math.min(request.maxBytes, ARTIFACT_MAX_BYTES),
      offsetBytes: request.offsetBytes ?? 0,
      send: (headers, connection) => openResponse(run, { url, headers }, connection),
      isWhole: request.isWhole,
    });
  }
}

/**
 * A fetcher for `https` URLs.
 *
 * @param options Authorities, bounds, clock
 */
export function httpsFetcher(options: FetchOptions = {}): Fetcher {
  return new HttpsFetcher(options);
}

/** Options of {@link ociFetcher}. */
export interface OciFetcherOptions extends FetchOptions {
  /** The device's architecture, by which an index is resolved. */
  readonly arch: Architecture;
  /** Whether redirects of blobs are followed, from https to https and without credentials. Default true */
  readonly followBlobRedirects?: boolean;
}

class OciFetcher implements Fetcher {
  readonly schemes = ["oci"] as const;
  readonly #options: OciFetcherOptions;

  constructor(options: OciFetcherOptions) {
    this.#options = options;
  }

  async *fetch(request: FetchRequest, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const place = { shownUrl: shownUrl(request.url) };
    const reference = parseOciReference(request.url);
    if ("problem" in reference) throw fetchError(place, "E_FETCH_URL", `it ${reference.problem}`, "policy");
    const { arch, followBlobRedirects = true } = this.#options;
    using run = await openFetchRun(place, this.#options, request.timeoutMs, signal);
    const session = new RegistrySession(run, reference, { followRedirects: followBlobRedirects });
    const layer = await repeated(run, () => findLayer(session, place, ociTargetName(reference), arch));
    const maxBytes = Math.min(request.maxBytes, ARTIFACT_MAX_BYTES);
    checkLayer(place, layer, request.sha256, maxBytes);
    yield* transfer({
      run,
      // One byte more than its descriptor says makes it another blob.
      maxBytes: layer.size,
      offsetBytes: request.offsetBytes ?? 0,
      send: (headers, connection) => session.openBlob(layer.digest, headers, connection),
      isWhole: request.isWhole,
    });
  }
}

async function findLayer(
  session: RegistrySession,
  place: FetchPlace,
  name: string,
  arch: Architecture,
): Promise<OciDescriptor> {
  let { document } = await session.document(name);
  try {
    if (document.kind === "index") {
      const entry = manifestFor(document.entries, arch);
      document = (await session.document(entry.digest, entry)).document;
    }
    if (document.kind === "manifest") return agentLayer(document.manifest);
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw fetchError(place, "E_FETCH_MANIFEST", `its manifest: ${error.message}`, "policy", error);
  }
  throw fetchError(place, "E_FETCH_MANIFEST", "its index leads to another index", "policy");
}

function checkLayer(place: FetchPlace, layer: OciDescriptor, sha256: string, maxBytes: number): void {
  if (layer.size > maxBytes) {
    const problem = `its layer has ${layer.size} bytes, the limit is ${maxBytes}`;
    throw fetchError(place, "E_FETCH_TOO_LARGE", problem, "policy");
  }
  if (layer.digest !== `sha256:${sha256}`) {
    const problem = `its layer is ${layer.digest}, the attempt wants sha256:${sha256}`;
    throw fetchError(place, "E_FETCH_MANIFEST", problem, "policy");
  }
}

/**
 * A fetcher for `oci` references.
 *
 * @param options Architecture, redirects, authorities, bounds, clock
 */
export function ociFetcher(options: OciFetcherOptions): Fetcher {
  return new OciFetcher(options);
}
