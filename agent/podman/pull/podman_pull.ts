/**
 * The two requests by which Podman pulls an image. Podman answers both with 200 right away, and reports the result at
 * the end of a stream.
 *
 * @module
 */
import { type Clock, IdleLimit } from "../../../lib/deadline.ts";
import type { RegistryLogin } from "../../../lib/oci/registry_auth.ts";
import { engineError, pullFailure, SilentPullError } from "../engine_error.ts";
import { type PullLine, pullLine } from "../api/podman_answers.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import type { PullOptions } from "../port.ts";
import { loginHeaders } from "../registry/registry_login.ts";
import { engineReference } from "../containers/spec_generator.ts";

/** Maximum size of one line of the progress of a pull, in bytes. */
const PODMAN_PULL_LINE_MAX_BYTES = 64 * 1_024;
/**
 * Timeout for Podman to fetch an image's metadata, in ms. It allows for 700 kB at 32 kbit/s. Podman has no timeout of
 * its own for a stalled connection.
 */
export const PODMAN_METADATA_IDLE_MAX_MS = 3 * 60_000;
/**
 * How long Podman can go without output once it has begun to download layers, in ms. After that, the pull fails. The
 * limit is generous, because Podman is also silent while it unpacks a layer, and giving up loses the download.
 */
export const PODMAN_LAYERS_IDLE_MAX_MS = 30 * 60_000;

export interface PullWatcher {
  /** Called with the digest of each blob in Podman's progress output. The digest can be abbreviated. */
  readonly onLayer?: (digest: string) => void;
  /**
   * Called when Podman ends the pull, with or without success. An abort does not count, because Podman might keep
   * pulling.
   */
  readonly onEnd?: () => void;
}

export interface PodmanPull extends PullWatcher {
  readonly image: string;
  readonly login?: RegistryLogin | undefined;
  readonly signal: AbortSignal;
}

interface PullImageOptions {
  readonly timeoutMs: number;
  /** If set, Podman pulls this reference from a registry on localhost instead of from the image's own registry. */
  readonly from?: string;
  /** Called whenever Podman begins another step. `isAtLayers` is true if that step copies a layer. */
  readonly onStep?: (isAtLayers: boolean) => void;
}

/**
 * Makes Podman pull an image whose layers are already on this device. Do not use it for a long download: this endpoint
 * reports no byte counts, so the download would look stalled.
 *
 * @returns the image's ID
 */
export async function pullImage(api: PodmanApi, pull: PodmanPull, options: PullImageOptions): Promise<string> {
  const { image, login, signal } = pull;
  const { from, onStep, timeoutMs } = options;
  const source = from === undefined ? { reference: engineReference(image) } : { reference: from, tlsVerify: "false" };
  const request = {
    what: `pull ${image}`,
    method: "POST",
    path: "/libpod/images/pull",
    query: { ...source, policy: "always" },
    headers: loginHeaders(login),
    timeoutMs,
    signal,
  } as const;
  let end: PullLine = {};
  let isAtLayers = false;
  const status = await api.lines(request, (line) => {
    const said = pullLine(line);
    if (said.stream !== undefined) {
      isAtLayers = said.stream.startsWith("Copying blob");
      onStep?.(isAtLayers);
      const digest = /^Copying blob (sha256:[0-9a-f]+)/.exec(said.stream)?.[1];
      if (digest !== undefined) pull.onLayer?.(digest);
    }
    if (said.error !== undefined || said.id !== undefined) end = said;
  }, PODMAN_PULL_LINE_MAX_BYTES);
  pull.onEnd?.();
  if (end.error !== undefined) throw pullFailure(image, end.error, isAtLayers);
  if (end.id === undefined) throw pullFailure(image, "Podman's response ended without a result");
  if (status !== 200) throw engineError("E_ENGINE_PULL", `Cannot pull ${image}: Podman returned ${status}`);
  return end.id;
}

/**
 * Pulls an image whose layers Podman should already have. Fails if the registry stops answering.
 *
 * @returns the image's ID, or undefined if the pull timed out while Podman was downloading a missing layer
 */
export async function confirmPull(api: PodmanApi, pull: PodmanPull, clock: Clock): Promise<string | undefined> {
  const silence = silentRegistry(pull.image);
  using idle = new IdleLimit(clock, PODMAN_METADATA_IDLE_MAX_MS, silence);
  let isDownloading = false;
  const onStep = (isAtLayers: boolean) => {
    isDownloading = isAtLayers;
    idle.renew();
  };
  const signal = AbortSignal.any([pull.signal, idle.signal]);
  try {
    return await pullImage(api, { ...pull, signal }, { timeoutMs: Infinity, onStep });
  } catch (error) {
    if (error === silence && isDownloading) return undefined;
    throw error;
  }
}

function silentRegistry(image: string): Error {
  const problem = `Podman got no answer from the registry within ${PODMAN_METADATA_IDLE_MAX_MS} ms`;
  return new SilentPullError(`Cannot pull ${image}: ${problem}`);
}

/**
 * Lets Podman download an image for as long as bytes arrive. Uses the Docker-compatible API, because only that API
 * reports byte counts.
 */
export async function downloadWithPodman(
  api: PodmanApi,
  { image, login, onEnd, onLayer, signal }: PodmanPull,
  clock: Clock,
  onProgress: PullOptions["onProgress"],
): Promise<void> {
  using idle = new IdleLimit(clock, PODMAN_METADATA_IDLE_MAX_MS, silentRegistry(image));
  const stalled = pullFailure(image, `no data within ${PODMAN_LAYERS_IDLE_MAX_MS} ms`, true);
  const request = {
    what: `pull ${image}`,
    method: "POST",
    path: "/images/create",
    query: { fromImage: engineReference(image) },
    headers: loginHeaders(login),
    timeoutMs: Infinity,
    signal: AbortSignal.any([signal, idle.signal]),
  } as const;
  /** The bytes that have arrived, by layer. */
  const layers = new Map<string, number>();
  let failure: string | undefined;
  let hasBegun = false;
  const onLine = (line: string) => {
    const { error, id = "", receivedBytes = 0, status } = pullLine(line);
    idle.renew();
    failure ??= error;
    if (id !== "") onLayer?.(`sha256:${id}`);
    hasBegun ||= status === "Pulling fs layer";
    if (hasBegun) idle.raiseTo(PODMAN_LAYERS_IDLE_MAX_MS, stalled);
    if (receivedBytes <= (layers.get(id) ?? 0)) return;
    layers.set(id, receivedBytes);
    onProgress?.({ receivedBytes: [...layers.values()].reduce((sum, bytes) => sum + bytes) });
  };
  await api.lines(request, onLine, PODMAN_PULL_LINE_MAX_BYTES);
  onEnd?.();
  if (failure !== undefined) throw pullFailure(image, failure, hasBegun);
}
