/**
 * Reads an image from its registry as Podman would, but resumes each blob where it broke off.
 *
 * @module
 */
import { type FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import type { OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import { backoffMs, type Clock, IdleLimit } from "../../../lib/deadline.ts";
import { transfer, type TransferSource } from "../../../lib/fetch/transfer.ts";
import {
  BusyError,
  fetchError,
  type FetchSubject,
  isCertificateError,
  isRetryable,
} from "../../../lib/http/fetch_error.ts";
import {
  type ClientTls,
  FETCH_RESUME_MAX_MS,
  FETCH_RESUME_MIN_MS,
  type FetchBounds,
  type FetchRun,
  openFetchRun,
  pauseBeforeRetry,
} from "../../../lib/http/fetch_run.ts";
import { type LayerDelta, readDeltas } from "../../../lib/oci/delta/manifest.ts";
import { apiHostOf } from "../../../lib/oci/image_name.ts";
import { type ImageManifest, readImageManifest } from "../../../lib/oci/image_manifest.ts";
import type { RegistryLogin } from "../../../lib/oci/registry_auth.ts";
import { type KeptAuthorization, RegistrySession } from "../../../lib/oci/registry_session.ts";
import { BLOB_CHUNK_BYTES, type DownloadFolder } from "./download_folder.ts";
import { LostDownloadError, RegistryLimitError } from "../engine_error.ts";
import { type ImageSource, isOwnRegistry } from "../registry/image_sources.ts";
import type { RegistryLimits } from "../registry/registry_limits.ts";

/**
 * A blob's download fails after this long without data, in ms. Otherwise it would keep retrying on a dead link, with
 * timeouts that double each time.
 */
const BLOB_IDLE_MAX_MS = 5 * 60_000;
/**
 * How long a blob's download keeps retrying a busy registry, as a multiple of the longest pause between two tries
 * (`resumeMaxMs`). By default, the total is a minute.
 */
const BUSY_PAUSES_MAX = 4;
/** The agent stops resuming a blob once it has re-downloaded more than this many bytes that it already had. */
const BLOB_REPEATED_MAX_BYTES = 256 * 1_024;

/** A registry or mirror, with the login and the TLS settings for it. */
export interface SourceAccess extends ImageSource {
  readonly login: RegistryLogin | undefined;
  readonly tls: ClientTls;
}

export interface DownloadContext {
  readonly image: string;
  /** The login that the agent was given for the image's own registry. */
  readonly login?: RegistryLogin | undefined;
  /** The image's mirrors and registry, in the order in which Podman tries them. */
  readonly sources: readonly SourceAccess[];
  /** The device's architecture by its OCI name, such as `amd64`. */
  readonly architecture: string;
  readonly limits: RegistryLimits;
  /** Cached authorizations, keyed by repository and login. Retries share them, so a token is used until it expires. */
  readonly authorizations: Map<string, KeptAuthorization>;
  readonly folder: DownloadFolder;
  readonly clock: Clock;
  readonly bounds?: FetchBounds | undefined;
  readonly signal: AbortSignal;
}

/** An image's manifest, and the registry or mirror at which the image was found. */
export interface FoundImage {
  readonly manifest: ImageManifest;
  readonly access: SourceAccess;
  readonly isPlainHttp: boolean;
}

type Route = Omit<FoundImage, "manifest">;

/** Describes a pull for error messages. A mirror is named, so that its failures are not blamed on the registry. */
function subjectOf(image: string, source: ImageSource): FetchSubject {
  return { action: "pull", shownUrl: isOwnRegistry(image, source) ? image : `${image} from ${source.registry}` };
}

function openRun(
  { bounds = {}, clock, image, signal }: DownloadContext,
  { access }: Route,
  limitMs = Infinity,
): FetchRun & Disposable {
  const options = { bounds, clock, tls: access.tls, limitMs, userAgent: "harmony-fleet-agent" };
  return openFetchRun(subjectOf(image, access), options, signal);
}

function openSession({ authorizations }: DownloadContext, run: FetchRun, route: Route): RegistrySession {
  const { access: { isInsecure, login, registry, repository }, isPlainHttp } = route;
  const host = apiHostOf(registry);
  // Cache tokens for HTTP and HTTPS separately, because a token that came over TLS must not be sent in the clear.
  const key = JSON.stringify([isPlainHttp, host, repository, login]);
  const authorization = authorizations.get(key) ?? {};
  authorizations.set(key, authorization);
  const insecure = isInsecure ? { isPlainHttp } : undefined;
  return new RegistrySession(run, { host, repository }, { authorization, insecure, login });
}

/**
 * If the error is a rate limit, records it so that the agent stops asking that registry for a while.
 *
 * @returns the error to throw
 */
function noteLimit(context: DownloadContext, { access }: Route, error: unknown): unknown {
  if (!(error instanceof BusyError && error.isLimit)) return error;
  return context.limits.begin(access.registry, context, error.retryAfterMs);
}

function isAnswer(error: FleetError): boolean {
  return error.code === "E_FETCH_STATUS" || error.code === "E_FETCH_LOGIN";
}

/**
 * Whether Podman would get this error from the registry or mirror too. Only then does the agent try the next address.
 * Moving on after an error that only the agent gets would bypass a mirror that works for Podman.
 */
function failsForPodmanToo(error: unknown): error is FleetError {
  if (!isFleetError(error) || isCertificateError(error)) return false;
  return isRetryable(error) || isAnswer(error);
}

/** Whether the error is a temporary failure of the link or of a server. */
export function isInterruption(error: unknown): error is FleetError {
  return isFleetError(error) && error.code.startsWith("E_FETCH_") && isRetryable(error);
}

/** Searches an image's mirrors and registry (its sources) for the image. One search can ask a source several times. */
export class ImageSearch {
  readonly #context: DownloadContext;
  readonly #stored: ImageManifest | undefined;
  /** The sources that have answered over TLS. They are never tried with plain HTTP, which would expose the login. */
  readonly #speaksTls = new Set<SourceAccess>();

  /**
   * Prepares a search for an image in its mirrors and its registry.
   *
   * @param stored The image's manifest, if an earlier try fetched it. Reusing it saves a request that would count
   * against the registry's pull limit
   */
  constructor(context: DownloadContext, stored?: ImageManifest) {
    this.#context = context;
    this.#stored = stored;
  }

  /**
   * Finds the first source that has the image. Retries during a short outage. After a longer one it throws, and the
   * agent tries the whole pull again later.
   *
   * @throws {FleetError} `E_FETCH_*`, or a {@link RegistryLimitError}
   */
  async find(): Promise<FoundImage> {
    const { bounds = {}, clock, signal } = this.#context;
    const { resumeMinMs: minMs = FETCH_RESUME_MIN_MS, resumeMaxMs: maxMs = FETCH_RESUME_MAX_MS } = bounds;
    let endsAtMs = Infinity;
    for (let failures = 0;; failures++) {
      try {
        return await this.askOnce();
      } catch (error) {
        // The retry period starts at the first failure, because on a dead link one request can take the whole period.
        endsAtMs = Math.min(endsAtMs, clock.monotonicMs() + maxMs);
        if (clock.monotonicMs() >= endsAtMs || !this.#mayPassBy(error, endsAtMs)) throw error;
      }
      await clock.sleep(backoffMs(failures, { minMs, maxMs }), signal);
    }
  }

  #mayPassBy(error: unknown, atMs: number): boolean {
    if (!(error instanceof RegistryLimitError)) return isInterruption(error) && !isCertificateError(error);
    return this.#context.limits.endsAtMs(error.registry ?? "", this.#context) < atMs;
  }

  /** Asks each source once. If none has the image, throws the failure that is most likely to be temporary. */
  async askOnce(): Promise<FoundImage> {
    const failures: FleetError[] = [];
    for (const access of this.#context.sources) {
      try {
        return await this.#askSource(access);
      } catch (error) {
        if (!failsForPodmanToo(error)) throw error;
        failures.push(error);
      }
    }
    const limit = failures.find((error) => error instanceof RegistryLimitError);
    throw limit ?? failures.findLast(isRetryable) ?? failures.at(-1);
  }

  async #askSource(access: SourceAccess): Promise<FoundImage> {
    this.#context.limits.throwIfWaiting(access.registry, this.#context);
    try {
      return await this.#ask({ access, isPlainHttp: false });
    } catch (error) {
      if (!failsForPodmanToo(error)) throw error;
      if (isAnswer(error) || error instanceof RegistryLimitError) this.#speaksTls.add(access);
      if (!access.isInsecure || this.#speaksTls.has(access)) throw error;
      return await this.#ask({ access, isPlainHttp: true });
    }
  }

  async #ask(route: Route): Promise<FoundImage> {
    const [context, stored] = [this.#context, this.#stored];
    using run = openRun(context, route);
    const session = openSession(context, run, route);
    try {
      if (stored !== undefined) await session.requireBlob(stored.config.digest);
      const manifest = stored ?? await readImageManifest(session, run, route.access.target, context.architecture);
      return { ...route, manifest };
    } catch (error) {
      throw noteLimit(context, route, error);
    }
  }
}

/**
 * Lists the deltas that are published beside an image. Retries during a short outage.
 *
 * @throws {FleetError} `E_FETCH_*`, `E_DECODE` or a {@link RegistryLimitError}
 */
export async function findDeltas(context: DownloadContext, found: FoundImage): Promise<LayerDelta[]> {
  using run = openRun(context, found, BLOB_IDLE_MAX_MS);
  const session = openSession(context, run, found);
  const isServing = () => session.requireBlob(found.manifest.config.digest).then(() => true, () => false);
  let wasServing = false;
  for (let tries = 1;; tries++) {
    try {
      return await readDeltas(session, found.manifest);
    } catch (cause) {
      const error = noteLimit(context, found, cause);
      if (!isInterruption(error)) throw error;
      // A mirror that has lost its upstream can fail for unknown tags and still serve the image. That is no outage.
      const servesImage = isAnswer(error) && await isServing();
      if (servesImage && wasServing) return [];
      wasServing = servesImage;
      await pauseBeforeRetry(run, error, tries);
    }
  }
}

/**
 * Downloads the rest of a blob and verifies the blob. There is no time limit as long as bytes arrive.
 *
 * @param onKept Receives the size of each new piece
 * @returns the path of the blob's file
 * @throws {FleetError} `E_FETCH_*`, `E_FS_*`, a {@link LostDownloadError} or a {@link RegistryLimitError}
 */
export async function downloadBlob(
  context: DownloadContext,
  found: FoundImage,
  blob: OciDescriptor,
  onKept: (sizeBytes: number) => void = () => {},
): Promise<string> {
  const { folder, image, signal } = context;
  const downloadedBytes = await folder.downloadedBytes(blob);
  if (downloadedBytes < blob.size) {
    await folder.append(blob, downloadRemainder(context, found, blob, downloadedBytes, onKept));
  }
  const path = await folder.verify(blob, signal);
  if (path !== undefined) return path;
  await folder.discard(blob);
  const { shownUrl } = subjectOf(image, found.access);
  throw new LostDownloadError(`Cannot pull ${shownUrl}: the downloaded data does not have the digest ${blob.digest}`);
}

async function* downloadRemainder(
  context: DownloadContext,
  found: FoundImage,
  { digest, size }: OciDescriptor,
  offsetBytes: number,
  onKept: (sizeBytes: number) => void,
): AsyncGenerator<Uint8Array> {
  const subject = subjectOf(context.image, found.access);
  const silent = fetchError(subject, "E_FETCH_TIMEOUT", `no data within ${BLOB_IDLE_MAX_MS} ms`, "environment");
  using idle = new IdleLimit(context.clock, BLOB_IDLE_MAX_MS, silent);
  let [downloadedBytes, repeatedBytes] = [offsetBytes, 0];
  using run = openRun({ ...context, signal: AbortSignal.any([context.signal, idle.signal]) }, found);
  const session = openSession(context, run, found);
  let receivedAtMs = context.clock.monotonicMs();
  // `onReceived` is called only for bytes of the blob, and not for a response that delivers an authentication token. A
  // token must not reset the idle timeout or add to `repeatedBytes`.
  const onReceived = (sizeBytes: number) => {
    repeatedBytes += sizeBytes;
    receivedAtMs = context.clock.monotonicMs();
    idle.renew();
  };
  const isLost = () => repeatedBytes > BLOB_REPEATED_MAX_BYTES;
  const source: TransferSource = {
    run: {
      ...run,
      onReceived,
      // A busy registry is retried until this time. After that the pull fails for now, so that other images can be
      // pulled.
      get endsAtMs() {
        return receivedAtMs + BUSY_PAUSES_MAX * run.resumeMaxMs;
      },
    },
    offsetBytes,
    maxBytes: size,
    chunkBytes: BLOB_CHUNK_BYTES,
    progressMinBytes: 1,
    isWhole: () => downloadedBytes === size,
    send(headers, connection) {
      // A registry that ignores `Range` headers resends the blob from its start after every interruption. Give up once
      // the agent has re-downloaded more than `BLOB_REPEATED_MAX_BYTES` of data that it already had.
      if (isLost()) throw fetchError(subject, "E_FETCH_RANGE", "the registry cannot resume a download", "environment");
      return session.openBlob(digest, headers, connection);
    },
  };
  try {
    for await (const chunk of transfer(source)) {
      yield chunk;
      downloadedBytes += chunk.byteLength;
      repeatedBytes -= chunk.byteLength;
      onKept(chunk.byteLength);
    }
  } catch (error) {
    context.signal.throwIfAborted();
    idle.signal.throwIfAborted();
    if (isLost() && isFleetError(error)) throw new LostDownloadError(error.message, error);
    throw noteLimit(context, found, error);
  }
}
