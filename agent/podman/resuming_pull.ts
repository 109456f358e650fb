/**
 * Downloads the layers of an image into Podman's storage, and resumes after a broken link, which Podman's own pull
 * cannot do. Podman's pull runs afterwards, and still decides what the image is and whether it may run
 * (docs/design/downloads.md#image-pulls).
 *
 * @module
 */
import { decodeBytes, type Decoded } from "../../contracts/codec.ts";
import { errorText, type FleetError, isFleetError } from "../../contracts/errors.ts";
import type { OciDescriptor } from "../../contracts/oci_artifact.ts";
import type { Clock } from "../../lib/deadline.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { isRetryable } from "../../lib/http/fetch_error.ts";
import type { FetchBounds } from "../../lib/http/fetch_run.ts";
import type { Logger } from "../../lib/log.ts";
import { imageConfig } from "../../lib/oci/image_manifest.ts";
import { type Carrier, carrierOf, CarrierRegistry, type LayerFiles, NO_FILES } from "./carrier_image.ts";
import { DownloadFolder, type PullRecord } from "./download_folder.ts";
import { DiskFullError, engineError, ignoreRefusal, pullFailure } from "./engine_error.ts";
import { downloadBlob, type DownloadContext, findImage, type FoundImage } from "./image_download.ts";
import { imageSources, isOwnRegistry, registryRule } from "./image_sources.ts";
import { pullSettings } from "./podman_answers.ts";
import { confirmPull, downloadWithPodman, type PodmanPull, pullImage } from "./podman_pull.ts";
import { isRejectedByPolicy, type PodmanUserFiles, registryTls, userLogin } from "./podman_user_files.ts";
import type { OnPulled, PullOptions } from "./port.ts";
import { type LeftoverStorage, PullLeftovers } from "./pull_leftovers.ts";
import {
  canHold,
  type DiskSpace,
  fitsOnlyWithoutCopy,
  measureSpace,
  shortfallBytes,
  unpackedBytesOf,
} from "./pull_space.ts";
import { engineReference } from "./spec_generator.ts";

/** Maximum size of an image's configuration, in bytes. Podman has the same limit. */
const IMAGE_CONFIG_MAX_BYTES = 4 * 1_024 * 1_024;
/** Timeout for reading Podman's settings, in ms. Podman also searches the installed packages, which is slow on a card. */
const PODMAN_SETTINGS_TIMEOUT_MS = 5 * 60_000;
/**
 * How often Podman gets to try a pull while the agent cannot reach a registry that the agent has reached before, in ms.
 */
const OUTAGE_DOUBT_MS = 60 * 60_000;

export interface DownloadSettings {
  /** Keeps what has arrived. Nothing else may be in it. */
  readonly folder: string;
  readonly userFiles: PodmanUserFiles;
  readonly clock: Clock;
  readonly log: Logger;
  /** Called after a pull has succeeded or failed, but not after it was aborted: the agent may be about to exit. */
  readonly onPullEnded?: () => void;
  /** Shorter timeouts, for tests. */
  readonly bounds?: FetchBounds;
}

/** What a pull needs of the engine. */
export interface LayerStorage extends LeftoverStorage {
  /** Where this process sees the root of Podman's machine. */
  readonly machineRoot: string;
  /** Whether Podman has an image, and no power failure has damaged it. */
  isIntact(id: string, signal: AbortSignal): Promise<boolean>;
  sync(image: string, signal: AbortSignal): Promise<void>;
}

type Pull = DownloadContext & PullOptions & { readonly podman: Decoded<typeof pullSettings> };

/** Why the agent does not download an image itself. */
class LeftToPodman extends Error {}

export class ResumingPull {
  readonly leftovers: PullLeftovers;
  readonly #settings: DownloadSettings;
  readonly #storage: LayerStorage;
  readonly #folder: DownloadFolder;
  /** By image: when the outage of its registry began, or Podman last tried during it, in monotonic ms. */
  readonly #outages = new Map<string, number>();

  constructor(settings: DownloadSettings, storage: LayerStorage) {
    this.#settings = settings;
    this.#storage = storage;
    this.#folder = new DownloadFolder(settings.folder, settings.clock);
    this.leftovers = new PullLeftovers(this.#folder, storage, settings);
  }

  /** @returns the image's ID */
  async pull(image: string, signal: AbortSignal, options: PullOptions): Promise<string> {
    const { isWanted = () => true, onPulled } = options;
    try {
      return await this.#pull(image, signal, options);
    } catch (error) {
      // Unwanted pulls were kept for the layers that they may share with this one, but now they are in the way.
      const isInTheWay = (other: PullRecord) => other.image !== image && !isWanted(other.image);
      if (!(error instanceof DiskFullError) || !await this.discard(isInTheWay, onPulled)) throw error;
      return await this.#pull(image, signal, options);
    } finally {
      if (!signal.aborted) this.#settings.onPullEnded?.();
    }
  }

  async #pull(image: string, signal: AbortSignal, options: PullOptions): Promise<string> {
    const confirm = () =>
      this.#askPodman(image, signal, options, (pull) => confirmPull(this.#storage.api, pull, this.#settings.clock));
    await this.#fetchLayers(image, signal, options);
    let id = await confirm();
    if (id !== undefined) return id;
    // Podman still lacks a layer: the tag has moved meanwhile, or Podman chooses another image than the agent did. That
    // could happen on every try, so Podman downloads the image itself.
    await this.#leaveToPodman(image, signal, options, "Podman needs other layers than it has got");
    id = await confirm();
    if (id === undefined) throw pullFailure(image, "Podman still lacks a layer after its download", true);
    return id;
  }

  /** Gets Podman all layers of an image. Podman downloads them itself if the agent cannot do so by Podman's rules. */
  async #fetchLayers(image: string, signal: AbortSignal, options: PullOptions): Promise<void> {
    const { bounds, clock } = this.#settings;
    const podman = await this.#podmanSettings(signal);
    if (podman === undefined) return await this.#leaveToPodman(image, signal, options, "Podman reports no settings");
    try {
      await this.#resume({ ...options, image, signal, bounds, clock, podman, folder: this.#folder });
    } catch (error) {
      signal.throwIfAborted();
      throwUnlessPodmanMaySucceed(error);
      await this.#leaveToPodman(image, signal, options, errorText(error));
    }
  }

  async #leaveToPodman(image: string, signal: AbortSignal, options: PullOptions, why: string): Promise<void> {
    const { clock, log } = this.#settings;
    log.state("pull", "leaving a pull to Podman, which cannot resume it", { image, why }, "warn");
    const download = (pull: PodmanPull) => downloadWithPodman(this.#storage.api, pull, clock, options.onProgress);
    await this.#askPodman(image, signal, options, download);
  }

  #askPodman<T>(image: string, signal: AbortSignal, options: PullOptions, request: (pull: PodmanPull) => Promise<T>) {
    const { login, onPulled } = options;
    return this.leftovers.whilePulling(image, onPulled, (watcher) => request({ ...watcher, image, signal, login }));
  }

  /** Undefined if Podman does not say: the request also probes the host, and can fail for unrelated reasons. */
  async #podmanSettings(signal: AbortSignal): Promise<Pull["podman"] | undefined> {
    const request = { what: "read Podman's settings", path: "/libpod/info", timeoutMs: PODMAN_SETTINGS_TIMEOUT_MS };
    try {
      return await this.#storage.api.get(request, pullSettings, signal);
    } catch (error) {
      if (signal.aborted) throw error;
      ignoreRefusal(error);
      return undefined;
    }
  }

  /** Removes what the pulls that match have left. @returns whether any has matched */
  async discard(matches: (record: PullRecord) => boolean, onPulled: OnPulled | undefined): Promise<boolean> {
    const discarded = await this.leftovers.discard(matches, onPulled);
    for (const { image } of discarded) this.#outages.delete(image);
    return discarded.length > 0;
  }

  async #resume(pull: Pull): Promise<void> {
    const { image, isWanted = () => true, onPulled, signal } = pull;
    const found = await this.#find(pull);
    const diffIds = await this.#diffIdsOf(pull, found);
    const carrier = carrierOf(image, found.manifest, diffIds, pull.podman.host.arch);
    // An earlier try already unpacked the carrier, and Podman's own pull then failed, perhaps on a signature. The
    // carrier is not offered again, because each offer would add to its history.
    const earlier = (await this.#folder.records()).find(({ id }) => id === carrier.id);
    const { discardedAtMs, isUnpacked, openRequests = 0 } = earlier ?? {};
    if (isUnpacked && discardedAtMs === undefined && await this.#storage.isIntact(carrier.id, signal)) return;
    const digests = [found.manifest.config, ...found.manifest.layers].map(({ digest }) => digest);
    const record = { id: carrier.id, image, digests, isUnpacked: false, layers: diffIds, openRequests };
    // The record is saved first, so that the blobs that this pull shares with a superseded pull are not discarded.
    await this.#folder.save(record);
    const isSuperseded = (other: PullRecord) =>
      other.id !== record.id && (other.image === image || !isWanted(other.image));
    // A superseded pull that is already unpacked stays for now, because its carrier may hold layers that this pull
    // needs.
    await this.discard((other) => isSuperseded(other) && !other.isUnpacked, onPulled);
    await this.#fill(pull, found, carrier, record);
    await this.#storage.sync(image, signal);
    await this.#folder.save({ ...record, isUnpacked: true });
    await this.discard(isSuperseded, onPulled);
  }

  async #find(pull: Pull): Promise<FoundImage> {
    const { image, podman: { host, registries } } = pull;
    const { userFiles } = this.#settings;
    const rules = Object.entries(registries ?? {})
      .flatMap(([name, rule]) => name === "search" ? [] : [registryRule(rule, name)]);
    const sources = imageSources(engineReference(image), rules);
    if (sources.length === 0) throw new LeftToPodman("registries.conf blocks the registry");
    if (await isRejectedByPolicy(userFiles, engineReference(image))) throw new LeftToPodman("policy.json rejects it");
    const accesses = await Promise.all(sources.map(async (source) => {
      const given = isOwnRegistry(image, source) ? pull.login : undefined;
      return {
        ...source,
        login: given ?? await userLogin(userFiles, source),
        tls: await registryTls(userFiles, source),
      };
    }));
    try {
      const found = await findImage(pull, accesses, host.arch);
      this.#outages.delete(image);
      return found;
    } catch (error) {
      if (!isFleetError(error) || await this.#isOutage(image)) throw error;
      throw new LeftToPodman(error.message);
    }
  }

  /**
   * Whether an unreachable registry counts as an outage of the link. Podman may have another route to the registry. So
   * Podman gets a try if the agent has never reached the registry, and otherwise once per {@link OUTAGE_DOUBT_MS}.
   */
  async #isOutage(image: string): Promise<boolean> {
    const records = (await this.#folder.records()).filter(({ discardedAtMs }) => discardedAtMs === undefined);
    if (!records.some((record) => record.image === image && record.digests.length > 0)) return false;
    const nowMs = this.#settings.clock.monotonicMs();
    const sinceMs = this.#outages.get(image) ?? nowMs;
    const isDoubtful = nowMs - sinceMs >= OUTAGE_DOUBT_MS;
    this.#outages.set(image, isDoubtful ? nowMs : sinceMs);
    return !isDoubtful;
  }

  /** Blobs often come from another host than manifests, which perhaps only Podman can reach or trusts. */
  async #downloadBlob(pull: Pull, found: FoundImage, blob: OciDescriptor, onKept?: (sizeBytes: number) => void) {
    const heldBytes = await this.#folder.heldBytes(blob);
    try {
      return await downloadBlob(pull, found, blob, onKept);
    } catch (error) {
      if (!isInterruption(error) || await this.#folder.heldBytes(blob) > heldBytes) throw error;
      // This throws if the link is down.
      await this.#find(pull);
      throw new LeftToPodman(`the registry answers, but sends none of ${blob.digest}: ${error.message}`);
    }
  }

  async #diffIdsOf(pull: Pull, found: FoundImage): Promise<string[]> {
    const { config } = found.manifest;
    if (config.size > IMAGE_CONFIG_MAX_BYTES) throw new LeftToPodman("its configuration is too large");
    await this.#folder.create();
    const path = await this.#downloadBlob(pull, found, config);
    const bytes = await osFileSystem.readFile(path, IMAGE_CONFIG_MAX_BYTES);
    const { rootfs } = decodeBytes(imageConfig, bytes ?? new Uint8Array(), IMAGE_CONFIG_MAX_BYTES);
    return rootfs.diff_ids;
  }

  /** Gets the carrier into Podman. The first offer has no layers, so Podman's requests show which layers it lacks. */
  async #fill(pull: Pull, found: FoundImage, carrier: Carrier, record: PullRecord): Promise<void> {
    const { image, signal } = pull;
    let files = NO_FILES;
    const needed = new Map<string, OciDescriptor>();
    for (let mayRepair = true;;) {
      const lacking = await this.leftovers.whileOffering(
        record,
        (watcher) => this.#offer({ ...watcher, image, signal }, carrier, files),
      );
      if (lacking.length === 0) {
        // A power failure during an earlier offer leaves truncated files. Removing the carrier also removes those
        // layers.
        if (!mayRepair || await this.#storage.isIntact(carrier.id, signal)) return;
        mayRepair = false;
        await this.#storage.removeImage(carrier.id);
        continue;
      }
      // A second download is rare: it takes a repair, or someone who removes an image during the first.
      if (lacking.every(({ digest }) => needed.has(digest))) throw new LeftToPodman("a downloaded layer has gone");
      for (const layer of lacking) needed.set(layer.digest, layer);
      files = await this.#download(pull, found, [...needed.values()]);
    }
  }

  /** Has Podman pull the carrier. @returns the layers that it needs besides `files`; none once it has the carrier */
  async #offer(pull: PodmanPull, carrier: Carrier, files: LayerFiles): Promise<OciDescriptor[]> {
    const { image, signal } = pull;
    const { api, unpackTimeoutMs } = this.#storage;
    await using registry = new CarrierRegistry(carrier, files);
    try {
      await pullImage(api, pull, { timeoutMs: unpackTimeoutMs, from: registry.reference });
    } catch (error) {
      if (!isFleetError(error, "E_ENGINE_PULL")) throw error;
      if (registry.lacking.length > 0) return registry.lacking;
      throw new LeftToPodman(`Podman takes no layers from the agent: ${error.message}`);
    }
    // Each offer gives the carrier another name, and Podman does not remove an image that has several names.
    const what = `pull ${image}`;
    await api.expect({ what, method: "POST", path: `/libpod/images/${carrier.id}/untag` }, [201], signal);
    return [];
  }

  async #download(pull: Pull, found: FoundImage, layers: readonly OciDescriptor[]): Promise<LayerFiles> {
    const totalBytes = sum(layers.map(({ size }) => size));
    let receivedBytes = sum(await Promise.all(layers.map((layer) => this.#folder.heldBytes(layer))));
    await this.#requireSpace(pull, totalBytes, receivedBytes);
    const onKept = (sizeBytes: number) => {
      receivedBytes += sizeBytes;
      pull.onProgress?.({ receivedBytes, totalBytes });
    };
    const paths = new Map<string, string>();
    for (const layer of layers) paths.set(layer.digest, await this.#downloadBlob(pull, found, layer, onKept));
    const unpackedBytes = sum(await Promise.all([...paths.values()].map(unpackedBytesOf)));
    const isTight = async () => fitsOnlyWithoutCopy(await this.#space(pull), totalBytes, unpackedBytes);
    if (await isTight()) await pull.makeRoom?.();
    return { paths, areGivenAway: await isTight() };
  }

  #space({ podman }: Pull): Promise<DiskSpace> {
    return measureSpace(this.#storage.machineRoot + podman.store.graphRoot, this.#folder.path);
  }

  async #requireSpace(pull: Pull, totalBytes: number, heldBytes: number): Promise<void> {
    const space = await this.#space(pull);
    const missingBytes = shortfallBytes(space, totalBytes, heldBytes);
    if (missingBytes > 0) {
      const problem = `no space left on device: it needs at least ${Math.ceil(missingBytes / 2 ** 20)} MiB more`;
      throw new DiskFullError(`Cannot pull ${pull.image}: ${problem}`, missingBytes);
    }
    if (!canHold(space, totalBytes - heldBytes)) throw new LeftToPodman(`${this.#folder.path} has too little space`);
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

function isInterruption(error: unknown): error is FleetError {
  return isFleetError(error) && error.code.startsWith("E_FETCH_") && isRetryable(error);
}

/**
 * Podman would start from the first byte, so a download that only the link has interrupted is not left to Podman. A
 * download that fails inside the agent is, such as when the agent cannot open a port or write to its folder.
 */
function throwUnlessPodmanMaySucceed(error: unknown): void {
  if (!isFleetError(error)) return;
  if (error.code.startsWith("E_ENGINE_")) throw error;
  if (isInterruption(error)) throw engineError("E_ENGINE_PULL", error.message, error);
}
