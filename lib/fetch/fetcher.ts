/**
 * Fetches artifacts from `https` URLs and `oci` references, one HTTP/1.1 connection at a time.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Architecture } from "../../contracts/core/formats.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { agentLayer, manifestFor, type OciDescriptor } from "../../contracts/releases/oci_artifact.ts";
import { ociTargetName, parseOciReference } from "../../contracts/releases/oci_reference.ts";
import { withDeadline } from "../deadline.ts";
import { fetchError, type FetchSubject, isRetryable, shownUrl } from "../http/fetch_error.ts";
import { type FetchOptions, type FetchRun, openFetchRun, withRetries } from "../http/fetch_run.ts";
import { openResponse } from "../http/request.ts";
import { RegistrySession } from "../oci/registry_session.ts";
import {
  BLOCK_INDEX_MAX_BYTES,
  BLOCK_INDEX_SUFFIX,
  BLOCK_INDEX_TYPE,
  type BlockIndex,
  decodeBlockIndex,
} from "./block_index.ts";
import { transfer, transferSlice, type TransferSource } from "./transfer.ts";

/**
 * The percentage of a download's remaining time that one try to fetch the block index may take. It is enough to outlast
 * one stalled connection.
 */
const DELTA_INDEX_TIME_PERCENT = 20;
/**
 * Maximum delay before a block index is requested again, in ms. It is short, because some hosts answer a missing file
 * with an error page.
 */
const DELTA_INDEX_RETRY_MAX_MS = 2_000;

export interface FetchRequest extends Pick<FetchOptions, "onReceived"> {
  readonly url: string;
  readonly maxBytes: number;
  readonly sha256: string;
  /** Bytes already downloaded, which are skipped. Default 0. */
  readonly offsetBytes?: number;
  /**
   * Returns whether the bytes so far, including the skipped ones, are the complete artifact. This lets a fetch finish
   * as soon as it has every byte. It also lets the fetch distinguish downloaded parts that do not fit together from a
   * release with the wrong digest.
   */
  readonly isWhole?: () => boolean;
}

/** An artifact that is downloaded in ranges, which share one deadline. */
export interface IndexedArtifact {
  /** The artifact's block index. It is well formed, but its content is not trusted. */
  readonly index: BlockIndex;
  /** Yields the bytes from `start` up to `end`. Throws like {@link Fetcher.fetch}. */
  read(start: number, end: number): AsyncIterable<Uint8Array>;
  /** Whether the server is known to serve ranges, because `read` has yielded some bytes. */
  servesRanges(): boolean;
  /** Whether time has run out or the download was canceled. */
  hasEnded(): boolean;
  close(): void;
}

export interface Fetcher {
  /** Supported URL schemes, without the colon; the updater reports them as capabilities. */
  readonly schemes: readonly string[];
  /**
   * Yields the artifact in chunks, each valid until the next is requested. Enforces redirect and size limits, and
   * takes as long as bytes keep arriving. The caller verifies the digest. Stopping the iteration aborts the request.
   *
   * @throws {FleetError} of class `environment` for network failures, `policy` when a rule is broken
   */
  fetch(request: FetchRequest, signal: AbortSignal): AsyncIterable<Uint8Array>;
  /**
   * Downloads the artifact's block index, under the same rules as `fetch`. The result can read ranges of the artifact.
   *
   * @throws {FleetError} if there is no usable index
   */
  openIndexed?(request: FetchRequest, signal: AbortSignal): Promise<IndexedArtifact>;
}

interface OciFetcherOptions extends FetchOptions {
  /** The architecture to select if a reference names an OCI index. */
  readonly arch: Architecture;
  /** Whether to follow blob redirects (https only, without credentials). Default true. */
  readonly followBlobRedirects?: boolean;
}

type Send = TransferSource["send"];

/** A resolved URL: how to request the artifact and its block index. */
interface Location {
  readonly maxBytes: number;
  /** Returns the function that requests the artifact, using the clients and time limits of `run`. */
  sender(run: FetchRun): Send;
  findIndex(): Promise<Send>;
}

/** Checks a request's URL, and returns a function that resolves it. */
type Locator = (request: FetchRequest, subject: FetchSubject) => (run: FetchRun) => Location | Promise<Location>;

/** A device's fetcher, which dispatches on the URL's scheme. */
export function artifactFetcher(options: OciFetcherOptions): Fetcher {
  return createFetcher(["https", "oci"], options, (request, subject) => {
    if (request.url.startsWith("https:")) return httpsLocator(request, subject);
    if (request.url.startsWith("oci:")) return ociLocator(options)(request, subject);
    throw fetchError(subject, "E_FETCH_URL", "only https and oci are supported", "policy");
  });
}

/** Fetches `https` URLs, without redirects or compression. */
export function httpsFetcher(options: FetchOptions = {}): Fetcher {
  return createFetcher(["https"], options, httpsLocator);
}

/**
 * Fetches `oci` references anonymously, over https. The manifest only locates the bytes: a layer whose digest is not
 * the requested SHA-256 is rejected before it is downloaded.
 */
export function ociFetcher(options: OciFetcherOptions): Fetcher {
  return createFetcher(["oci"], options, ociLocator(options));
}

function createFetcher(schemes: readonly string[], options: FetchOptions, locator: Locator): Fetcher {
  const begin = (request: FetchRequest, signal: AbortSignal) => {
    const { url, maxBytes, onReceived } = request;
    const subject = { shownUrl: shownUrl(url) };
    const locate = locator({ ...request, maxBytes: Math.min(maxBytes, ARTIFACT_MAX_BYTES) }, subject);
    return { locate, run: openFetchRun(subject, { followsProgress: true, ...options, onReceived }, signal) };
  };
  return {
    schemes,
    async *fetch(request, signal) {
      const { offsetBytes = 0, isWhole } = request;
      const { locate, run } = begin(request, signal);
      using _ = run;
      const { maxBytes, sender } = await locate(run);
      yield* transfer({ run, maxBytes, offsetBytes, isWhole, send: sender(run) });
    },
    async openIndexed(request, signal) {
      const { locate, run } = begin(request, signal);
      const open = () =>
        withinIndexTime(run, async (indexRun) => {
          const { maxBytes, sender, findIndex } = await locate(indexRun);
          const file = await downloadIndex(indexRun, await findIndex());
          return indexedArtifact(run, sender(run), decodeBlockIndex(file, { ...request, maxBytes }));
        });
      try {
        return await open().catch(async (error) => {
          if (!mayBeOutage(error)) throw error;
          // The request for the block index may have failed in an outage, which is no reason to download the whole
          // artifact. So wait for the artifact's first byte, for as long as a download would, and then request the
          // index again.
          await Array.fromAsync(transferSlice({ run, send: (await locate(run)).sender(run) }, 0, 1));
          return await open();
        });
      } catch (error) {
        run[Symbol.dispose]();
        throw error;
      }
    },
  };
}

/**
 * Whether an error may come from an outage of the network or host. A web page is no sign of an outage: it is how some
 * hosts say that a file is missing.
 */
function mayBeOutage(error: unknown): boolean {
  return isFleetError(error, "E_DEADLINE") || (isRetryable(error) && !isFleetError(error, "E_FETCH_PAGE"));
}

/**
 * Runs `work` within a share of the download's remaining time. If the block index never arrives, there is still time to
 * download the whole artifact.
 */
function withinIndexTime<T>(run: FetchRun, work: (indexRun: FetchRun) => Promise<T>): Promise<T> {
  const nowMs = run.clock.monotonicMs();
  const limitMs = Math.max(1, Math.round((run.endsAtMs - nowMs) * DELTA_INDEX_TIME_PERCENT / 100));
  const shortened = {
    ...run,
    action: "fetch the block index of",
    endsAtMs: nowMs + limitMs,
    // Receiving an index does not count as progress, because it does not show that the host serves the artifact.
    noteProgress: () => {},
    resumeMaxMs: Math.min(run.resumeMaxMs, DELTA_INDEX_RETRY_MAX_MS),
  };
  return withDeadline(limitMs, "fetch the block index", (signal) => work({ ...shortened, signal }), run);
}

async function downloadIndex(run: FetchRun, send: Send): Promise<Uint8Array> {
  const source = { run, send, maxBytes: BLOCK_INDEX_MAX_BYTES, offsetBytes: 0, isWhole: undefined };
  return Buffer.concat(await Array.fromAsync(transfer(source), (chunk) => chunk.slice()));
}

function indexedArtifact(run: FetchRun & Disposable, send: Send, index: BlockIndex): IndexedArtifact {
  let servesRanges = false;
  return {
    index,
    async *read(start, end) {
      for await (const chunk of transferSlice({ run, send }, start, end)) {
        servesRanges = true;
        yield chunk;
      }
    },
    servesRanges: () => servesRanges,
    hasEnded: () => run.signal.aborted,
    close: () => run[Symbol.dispose](),
  };
}

const httpsLocator: Locator = ({ url, maxBytes }, subject) => {
  if (URL.parse(url)?.protocol !== "https:") {
    throw fetchError(subject, "E_FETCH_URL", "only https is supported", "policy");
  }
  // The index's URL keeps the artifact's query, because a token in the query may be valid for the whole folder.
  const indexUrl = new URL(url);
  indexUrl.pathname += BLOCK_INDEX_SUFFIX;
  const get = (run: FetchRun, url: string): Send => (headers, connection) =>
    openResponse(run, { url, headers }, connection);
  return (lookup) => ({
    maxBytes,
    sender: (run) => get(run, url),
    findIndex: () => Promise.resolve(get(lookup, indexUrl.href)),
  });
};

function ociLocator({ arch, followBlobRedirects }: OciFetcherOptions): Locator {
  const blob = (session: RegistrySession, { digest }: OciDescriptor): Send => (headers, connection) =>
    session.openBlob(digest, headers, connection);
  return ({ url, sha256, maxBytes }, subject) => {
    const reference = parseOciReference(url);
    if ("problem" in reference) throw fetchError(subject, "E_FETCH_URL", `it ${reference.problem}`, "policy");
    return async (lookup) => {
      const session = new RegistrySession(lookup, reference, { followRedirects: followBlobRedirects });
      const name = ociTargetName(reference);
      const { layer, manifestDigest } = await withRetries(lookup, () => findLayer(session, subject, name, arch));
      checkLayer(subject, layer, sha256, maxBytes);
      const findIndex = async () => blob(session, await findIndexLayer(session, lookup, manifestDigest));
      return {
        maxBytes: layer.size,
        sender: (run) => blob(session.within(run), layer),
        findIndex: () => withRetries(lookup, findIndex),
      };
    };
  };
}

async function findLayer(
  session: RegistrySession,
  subject: FetchSubject,
  name: string,
  arch: Architecture,
): Promise<{ readonly layer: OciDescriptor; readonly manifestDigest: string }> {
  const { document, digest } = await session.readDocument(name);
  try {
    const layer = agentLayer(await session.resolveManifest(document, arch));
    return { layer, manifestDigest: document.kind === "index" ? manifestFor(document.entries, arch).digest : digest };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw fetchError(subject, "E_FETCH_MANIFEST", `its manifest: ${error.message}`, "policy", error);
  }
}

async function findIndexLayer(
  session: RegistrySession,
  subject: FetchSubject,
  manifestDigest: string,
): Promise<OciDescriptor> {
  const referrer = (await session.listReferrers(manifestDigest, BLOCK_INDEX_TYPE)).at(-1);
  const document = referrer && (await session.readDocument(referrer.digest, referrer)).document;
  const layer = document?.kind === "manifest" ? document.manifest.layers[0] : undefined;
  if (layer === undefined) throw fetchError(subject, "E_FETCH_MANIFEST", "the registry has none", "policy");
  return layer;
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
