/**
 * Downloads the layers of an image into Podman's storage, and resumes after a broken link, which Podman's own pull
 * cannot do. Podman's pull runs afterwards, and still decides what the image is and whether it may run
 * (docs/design/decisions.md#downloads-resume). Only an image with layers from deltas is completed without that pull.
 *
 * The download runs in the agent's own process. A child process would release its memory when it ends, but the agent
 * would need the permission to start Deno, which amounts to all permissions. A worker thread leaves more memory
 * allocated than it saves.
 *
 * Some faults of Podman and of registries remain:
 *
 * - Podman repeats a refused request by itself, at least once a minute whatever `Retry-After` says, and may go on for
 *   some minutes after the agent has hung up.
 * - Podman takes an image's configuration from the first source that delivers the manifest, and its API cannot skip a
 *   mirror. So a mirror that serves only manifests blocks the pull, even if the agent got the layers from the registry.
 * - If a mirror that runs the Distribution registry loses its upstream in the middle of a layer, it appends its error
 *   text to the body. Only the layer's digest reveals that, so its download starts over. The agent could drop the last
 *   bytes after every interruption, but downloads over the worst links would then never advance.
 *
 * @module
 */
import type { Decoded } from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { registryOf } from "../../../contracts/containers/secrets.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { FetchBounds } from "../../../lib/http/fetch_run.ts";
import type { Logger } from "../../../lib/log.ts";
import type { KeptAuthorization } from "../../../lib/oci/registry_session.ts";
import { CarrierPull, type LayerStorage, type Pull } from "./carrier_pull.ts";
import { whyNoDeltas } from "./delta_choice.ts";
import { LeftToPodman } from "./layer_supply.ts";
import { DownloadFolder, type PullRecord } from "./download_folder.ts";
import {
  DiskFullError,
  engineError,
  ignoreRefusal,
  LostDownloadError,
  pullFailure,
  RegistryLimitError,
  SilentPullError,
} from "../engine_error.ts";
import { ImageSearch, isInterruption, type SourceAccess } from "./image_download.ts";
import { imageSources, isOwnRegistry, registryRule } from "../registry/image_sources.ts";
import { pullSettings } from "../api/podman_answers.ts";
import { confirmPull, downloadWithPodman, type PodmanPull } from "./podman_pull.ts";
import { type PodmanUserFiles, readPolicyVerdict, registryTls, userLogin } from "../registry/podman_user_files.ts";
import type { OnPulled, PullOptions } from "../port.ts";
import { PullLeftovers } from "./pull_leftovers.ts";
import { afterInterruption } from "./pull_patience.ts";
import { RegistryLimits } from "../registry/registry_limits.ts";
import { engineReference } from "../containers/spec_generator.ts";

/**
 * Timeout for reading Podman's settings, in ms. It is long because the same request makes Podman search the installed
 * packages, which is slow on an SD card.
 */
const PODMAN_SETTINGS_TIMEOUT_MS = 5 * 60_000;

export interface DownloadSettings {
  /** The folder for partial downloads. Nothing else may be stored in it. */
  readonly folder: string;
  readonly userFiles: PodmanUserFiles;
  readonly clock: Clock;
  readonly log: Logger;
  /** Called after a pull has succeeded or failed, but not after it was aborted: the agent may be about to exit. */
  readonly onPullEnded?: () => void;
  /** Shorter timeouts, for tests. */
  readonly bounds?: FetchBounds;
}

interface Request extends PullOptions {
  readonly image: string;
  readonly signal: AbortSignal;
  /** The image's mirrors and registry. Empty if the agent does not know where Podman gets the image. */
  readonly sources: readonly SourceAccess[];
}

/** State kept in memory between attempts to pull the same image. Times come from the monotonic clock. */
interface RetryState {
  readonly authorizations: Map<string, KeptAuthorization>;
  /** When the pull last made progress, by receiving bytes of a layer or by looking up the image's tag. */
  activeAtMs: number;
  /**
   * Set while the download keeps failing without progress. `sinceMs` is when the failures began or Podman last tried,
   * and `podmanTries` counts how often Podman was asked to download the image instead.
   */
  outage: { readonly sinceMs: number; readonly podmanTries: number } | undefined;
}

/** The registry that Podman asks last, after all mirrors. */
function lastRegistryOf({ image, sources }: Request): string {
  return sources.at(-1)?.registry ?? registryOf(image);
}

export class ResumingPull {
  readonly leftovers: PullLeftovers;
  readonly #settings: DownloadSettings;
  readonly #storage: LayerStorage;
  readonly #folder: DownloadFolder;
  readonly #limits: RegistryLimits;
  /** The state that the tries of a pull share, keyed by image. */
  readonly #retryStates = new Map<string, RetryState>();

  constructor(settings: DownloadSettings, storage: LayerStorage) {
    this.#settings = settings;
    this.#storage = storage;
    this.#folder = new DownloadFolder(settings.folder, settings.clock);
    this.#limits = new RegistryLimits(settings.clock);
    this.leftovers = new PullLeftovers(this.#folder, storage, settings);
  }

  /**
   * Pulls an image, resuming an earlier download if there is one.
   *
   * @returns the image's ID
   */
  async pull(image: string, signal: AbortSignal, options: PullOptions): Promise<string> {
    const { isWanted = () => true, onPulled } = options;
    const request = { ...options, image, signal, sources: [] };
    for (const other of this.#retryStates.keys()) {
      if (other !== image && !isWanted(other)) this.#retryStates.delete(other);
    }
    try {
      return await this.#pull(request);
    } catch (error) {
      // If the disk is full, discard the unfinished pulls of images that are no longer wanted, and retry. They were
      // kept only because they might share layers with this image.
      const isInTheWay = (other: PullRecord) => other.image !== image && !isWanted(other.image);
      if (!(error instanceof DiskFullError) || !await this.discard(isInTheWay, onPulled)) throw error;
      return await this.#pull(request);
    } finally {
      if (!signal.aborted) this.#settings.onPullEnded?.();
    }
  }

  /**
   * Removes the data that unfinished pulls have left on disk, for the pulls that `matches` selects.
   *
   * @returns whether any pull matched
   */
  async discard(matches: (record: PullRecord) => boolean, onPulled: OnPulled | undefined): Promise<boolean> {
    const discarded = await this.leftovers.discard(matches, onPulled);
    for (const { image } of discarded) this.#retryStates.delete(image);
    return discarded.length > 0;
  }

  /**
   * Downloads an image's layers, and then asks Podman to pull the image. If the agent cannot fetch the layers the way
   * Podman would, it leaves the whole download to Podman.
   */
  async #pull(request: Request): Promise<string> {
    let pull: Pull | undefined;
    try {
      try {
        pull = await this.#prepare(request);
        const id = await this.#fetchLayers(pull);
        if (id !== undefined) return id;
      } catch (error) {
        request.signal.throwIfAborted();
        // Rethrow an `E_ENGINE_*` error, such as a full disk or a rate limit. Any other fault may be the agent's own,
        // so let Podman try the download. For example, the agent might be unable to open a port or to write to its
        // folder.
        if (isFleetError(error) && error.code.startsWith("E_ENGINE_")) throw error;
        await this.#leaveToPodman(pull ?? request, errorText(error));
      }
      return await this.#confirm(pull ?? request);
    } catch (error) {
      const isPodmansLimit = error instanceof RegistryLimitError && error.registry === undefined;
      if (pull !== undefined && (isPodmansLimit || error instanceof SilentPullError)) await this.#throwIfLimited(pull);
      throw isPodmansLimit ? this.#limits.begin(lastRegistryOf(pull ?? request), request, undefined) : error;
    }
  }

  /**
   * Throws if the image's registry or mirrors report a rate limit. The agent asks them itself, because Podman hides the
   * `Retry-After` header. A refused request does not use up any pull quota.
   */
  async #throwIfLimited(pull: Pull): Promise<void> {
    try {
      await new ImageSearch(pull).askOnce();
    } catch (error) {
      pull.signal.throwIfAborted();
      if (error instanceof RegistryLimitError || !isFleetError(error)) throw error;
    }
  }

  /**
   * Asks Podman to pull the requested image. Podman should have all its layers by now, and download none.
   *
   * @returns the image's ID
   */
  async #confirm(request: Request): Promise<string> {
    const confirm = () =>
      this.#askPodman(request, (pull) => confirmPull(this.#storage.api, pull, this.#settings.clock));
    // If Podman still has to download a layer, the agent's cached manifest is wrong and must be dropped: the tag now
    // points to another image, or Podman selects a different image than the agent did.
    const forgetManifest = () => this.#folder.forgetManifest(request.image).catch(() => {});
    let id = await confirm().catch(async (error) => {
      if (error instanceof LostDownloadError) await forgetManifest();
      throw error;
    });
    if (id !== undefined) return id;
    await forgetManifest();
    // Podman needs layers that the agent did not download. The agent might choose the wrong layers on every try, so let
    // Podman download the image itself.
    await this.#leaveToPodman(request, "Podman needs other layers than it has got");
    id = await confirm();
    if (id === undefined) throw pullFailure(request.image, "Podman still lacks a layer after its download", true);
    return id;
  }

  /** Repeats {@link CarrierPull.run} for as long as that is promising, and returns its result. */
  async #fetchLayers(pull: Pull): Promise<string | undefined> {
    const { clock, folder, image } = pull;
    const retryState = this.#retryStateOf(image);
    for (let tries = 1;; tries++) {
      const attempt = new CarrierPull(pull, this.#storage, this.leftovers);
      try {
        const id = await attempt.run();
        retryState.outage = undefined;
        return id;
      } catch (error) {
        pull.signal.throwIfAborted();
        if (!isInterruption(error)) {
          retryState.outage = undefined;
          throw error;
        }
        const nowMs = clock.monotonicMs();
        const { podmanTries, sinceMs } = retryState.outage ??= { sinceMs: nowMs, podmanTries: 0 };
        const isReached = (await folder.recordsOf(image)).some(({ digests }) => digests.length > 0);
        const next = afterInterruption({
          isReached,
          hasLayerBytes: (await folder.startedLayers(image)).length > 0,
          answeredTries: attempt.isAnswered ? tries : 0,
          outageMs: nowMs - sinceMs,
          podmanTries,
        });
        if (next === "report") throw engineError("E_ENGINE_PULL", error.message, error);
        if (next === "try-again") continue;
        retryState.outage = isReached ? { sinceMs: nowMs, podmanTries: podmanTries + 1 } : undefined;
        throw new LeftToPodman(error.message);
      }
    }
  }

  async #leaveToPodman(request: Request, why: string): Promise<void> {
    const { clock, log } = this.#settings;
    const { image, onProgress } = request;
    this.#limits.throwIfWaiting(lastRegistryOf(request), request);
    log.state("pull", "leaving a pull to Podman, which cannot resume it", { image, why }, "warn");
    const download = () =>
      this.#askPodman(request, (pull) => downloadWithPodman(this.#storage.api, pull, clock, onProgress));
    try {
      await download();
    } catch (error) {
      // If the disk is full, delete the agent's own downloads of this image's layers, and let Podman try again.
      const started = error instanceof DiskFullError ? await this.#folder.startedLayers(image).catch(() => []) : [];
      if (started.length === 0) throw error;
      for (const layer of started) await this.#folder.discard(layer);
      await download();
    }
  }

  #askPodman<T>({ image, login, onPulled, signal }: Request, ask: (pull: PodmanPull) => Promise<T>): Promise<T> {
    return this.leftovers.whilePulling(image, onPulled, (watcher) => ask({ ...watcher, image, signal, login }));
  }

  #retryStateOf(image: string): RetryState {
    const retryState = this.#retryStates.get(image) ??
      { authorizations: new Map(), activeAtMs: this.#settings.clock.monotonicMs(), outage: undefined };
    this.#retryStates.set(image, retryState);
    return retryState;
  }

  async #prepare(request: Request): Promise<Pull> {
    const { bounds, clock, log, userFiles } = this.#settings;
    const podman = await this.#podmanSettings(request.signal);
    const policy = await readPolicyVerdict(userFiles, engineReference(request.image));
    if (policy === "reject") throw new LeftToPodman("policy.json rejects it");
    const retryState = this.#retryStateOf(request.image);
    return {
      ...request,
      sources: await this.#sourcesOf(request, podman),
      architecture: podman.host.arch,
      storage: { root: this.#storage.machineRoot + podman.store.graphRoot, driver: podman.store.graphDriverName },
      whyNoDeltas: whyNoDeltas(request.image, policy),
      log,
      authorizations: retryState.authorizations,
      limits: this.#limits,
      folder: this.#folder,
      bounds,
      clock,
      idleMs: () => clock.monotonicMs() - retryState.activeAtMs,
      onTagRead: () => retryState.activeAtMs = clock.monotonicMs(),
      onProgress: (progress) => {
        [retryState.activeAtMs, retryState.outage] = [clock.monotonicMs(), undefined];
        request.onProgress?.(progress);
      },
    };
  }

  async #podmanSettings(signal: AbortSignal): Promise<Decoded<typeof pullSettings>> {
    const request = { what: "read Podman's settings", path: "/libpod/info", timeoutMs: PODMAN_SETTINGS_TIMEOUT_MS };
    try {
      return await this.#storage.api.get(request, pullSettings, signal);
    } catch (error) {
      // `/libpod/info` also examines the host, and can fail although pulls work. So let Podman do the download.
      ignoreRefusal(error);
      throw new LeftToPodman("Podman reports no settings");
    }
  }

  async #sourcesOf({ image, login }: Request, { registries }: Decoded<typeof pullSettings>): Promise<SourceAccess[]> {
    const { userFiles } = this.#settings;
    const rules = Object.entries(registries ?? {})
      .flatMap(([name, rule]) => name === "search" ? [] : [registryRule(rule, name)]);
    const sources = imageSources(engineReference(image), rules);
    if (sources.length === 0) throw new LeftToPodman("registries.conf blocks the registry");
    return await Promise.all(sources.map(async (source) => {
      const given = isOwnRegistry(image, source) ? login : undefined;
      return {
        ...source,
        login: given ?? await userLogin(userFiles, source),
        tls: await registryTls(userFiles, source),
      };
    }));
  }
}
