/**
 * Publishes the deltas from older images to a new one, in the new image's repository.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import { OCI_LAYERS_MAX } from "../../contracts/core/limits.ts";
import { OCI_MANIFEST_TYPE } from "../../contracts/releases/oci_artifact.ts";
import { byteSize } from "../../fleet/display/format.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { digestFile } from "../../lib/durable/sha256_stream.ts";
import { fetchError, NotFoundError } from "../../lib/http/fetch_error.ts";
import { withRetries } from "../../lib/http/fetch_run.ts";
import { LAYER_DELTA_TYPE } from "../../lib/oci/delta/format.ts";
import {
  DELTA_CONFIG_TYPE,
  deltaManifest,
  deltaTag,
  type LayerDelta,
  readDeltas,
} from "../../lib/oci/delta/manifest.ts";
import { inputError } from "../../lib/program.ts";
import { Uploader } from "../artifacts/push_artifact.ts";
import { descriptorOf, documentOf } from "../artifacts/push_plan.ts";
import { HintedError } from "../errors.ts";
import type { ProgressReporter } from "../render/terminal.ts";
import { type DeltaCosts, findDeltaCosts } from "./delta_costs.ts";
import { encodeDelta } from "./encode_delta.ts";
import { type LayerArchive, listArchive } from "./layer_archive.ts";
import { closestLayer } from "./old_files.ts";
import { type ImageLayer, type PlatformImage, type RemoteImage, shortLayerName } from "./remote_image.ts";
import { inScratchFolder } from "./scratch_folder.ts";

/** Maximum size of a delta, in bytes: it is uploaded from memory. */
export const DELTA_MAX_BYTES = 256 * 1_024 * 1_024;
/** A delta must save this share of its layer, to be worth a device's time and disk space. */
const SAVED_MIN_SHARE = 0.2;
/** A delta must also save this many bytes, which is about what its lookup costs. */
const SAVED_MIN_BYTES = 4 * 1_024;
/** A delta counts as large above this share of its layer, unless it is smaller than {@link SAVED_MIN_BYTES}. */
const LARGE_MIN_SHARE = 0.1;

/** Why a layer has no delta. */
export type LeftOutReason = "small-layer" | "no-old-files" | "saves-little" | "too-large";

/** A layer whose delta is large or left out. */
export interface CostlyLayer extends DeltaCosts {
  readonly digest: string;
  readonly plainBytes: number;
  /** The size of the delta, or of the layer if it has none. */
  readonly downloadBytes: number;
  readonly leftOut?: LeftOutReason;
}

/** What the update from one older image costs a device of one architecture. */
export interface UpdateCost {
  readonly from: string;
  readonly architecture: string;
  /** The number of layers that the older image lacks. */
  readonly layers: number;
  /** How many of those layers have a delta. */
  readonly deltas: number;
  readonly plainBytes: number;
  /** The size of the deltas, and of the lacking layers that have none. */
  readonly deltaBytes: number;
  readonly costlyLayers: readonly CostlyLayer[];
}

export interface PublishedDeltas {
  readonly updates: readonly UpdateCost[];
  /** The older images that the registry does not have. */
  readonly missing: readonly string[];
}

/** What a device downloads for one layer. */
type LayerCost = Omit<CostlyLayer, keyof DeltaCosts>;

type SavedLayer = ImageLayer & LayerArchive;
type OldImage = PlatformImage & { readonly remote: RemoteImage };

/** Why a delta of this size is not worth publishing, if it is not. */
export function whyLeftOut(deltaBytes: number, layerBytes: number): LeftOutReason | undefined {
  const savedBytes = layerBytes - deltaBytes;
  if (savedBytes < Math.max(SAVED_MIN_BYTES, SAVED_MIN_SHARE * layerBytes)) return "saves-little";
  return deltaBytes > DELTA_MAX_BYTES ? "too-large" : undefined;
}

export function isLarge(deltaBytes: number, layerBytes: number): boolean {
  return deltaBytes > Math.max(SAVED_MIN_BYTES, LARGE_MIN_SHARE * layerBytes);
}

/**
 * Publishes the deltas for each architecture, and keeps those that the image already has. Skips the older images that the
 * registry does not have, because a retention rule can delete an image that devices still run.
 *
 * @param tempDir Where to unpack layers, if not in the system's temporary folder
 * @throws {FleetError} `E_FETCH_*`; `E_USAGE` if an older image shares no architecture with the new one, or the
 * temporary folder is unusable
 */
export async function publishDeltas(
  target: RemoteImage,
  sources: readonly RemoteImage[],
  tempDir: string | undefined,
  report: ProgressReporter,
): Promise<PublishedDeltas> {
  const images = await readNewImages(target);
  const { missing, olds } = await readOldImages(sources, images.map(({ architecture }) => architecture));
  const costs: UpdateCost[] = [];
  if (olds.length === 0) return { updates: costs, missing };
  for (const image of images) {
    await inScratchFolder(tempDir, async (folder) => {
      const publisher = new Publisher(target, image, folder, (detail) => report(`${image.architecture}: ${detail}`));
      costs.push(...await publisher.publish(olds.filter(({ architecture }) => architecture === image.architecture)));
    });
  }
  return { updates: costs, missing };
}

async function readNewImages(target: RemoteImage): Promise<PlatformImage[]> {
  try {
    return await target.platforms();
  } catch (error) {
    if (!(error instanceof NotFoundError)) throw error;
    const problem = "the registry does not have that image (status 404); push it first";
    throw fetchError(target.run, "E_FETCH_STATUS", problem, "policy");
  }
}

/** Reads the older images for these architectures, and names those that the registry does not have. */
async function readOldImages(sources: readonly RemoteImage[], architectures: readonly string[]) {
  const olds: OldImage[] = [];
  const missing: string[] = [];
  for (const remote of sources) {
    try {
      const shared = (await remote.platforms()).filter(({ architecture }) => architectures.includes(architecture));
      if (shared.length === 0) {
        throw inputError(
          `Cannot publish deltas from ${remote.name}: it has no image for ${architectures.join(" or ")}`,
        );
      }
      olds.push(...shared.map((image) => ({ ...image, remote })));
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
      missing.push(remote.name);
    }
  }
  return { olds, missing };
}

/** Publishes the deltas for one architecture. */
class Publisher {
  readonly #target: RemoteImage;
  readonly #image: PlatformImage;
  readonly #folder: string;
  readonly #report: ProgressReporter;
  readonly #uploader: Uploader;
  /** The layers in the temporary folder, by diff ID. */
  readonly #saved = new Map<string, SavedLayer>();
  #deltas: LayerDelta[] = [];

  constructor(target: RemoteImage, image: PlatformImage, folder: string, report: ProgressReporter) {
    this.#target = target;
    this.#image = image;
    this.#folder = folder;
    this.#report = report;
    this.#uploader = new Uploader(target.run, target.session);
  }

  async publish(olds: readonly OldImage[]): Promise<UpdateCost[]> {
    const { run, session } = this.#target;
    const { manifest } = this.#image;
    const published = await withRetries(run, () => readDeltas(session, manifest));
    this.#deltas = [...published];
    const costs: UpdateCost[] = [];
    for (const old of olds) costs.push(await this.#publishFrom(old));
    // The manifest goes last, so that no device finds a delta that is not there yet.
    if (this.#deltas.length > published.length) await this.#uploadList({ isReplacement: published.length > 0 });
    return costs;
  }

  async #uploadList({ isReplacement }: { readonly isReplacement: boolean }): Promise<void> {
    const { run } = this.#target;
    const tag = deltaTag(this.#image.manifest);
    const config = documentOf(DELTA_CONFIG_TYPE, {});
    const list = documentOf(
      OCI_MANIFEST_TYPE,
      deltaManifest(this.#deltas.slice(-OCI_LAYERS_MAX), descriptorOf(config)),
    );
    await withRetries(run, () => this.#uploader.uploadBlob(config));
    try {
      await withRetries(run, () => this.#uploader.uploadManifest(list, tag));
    } catch (error) {
      // Registries refuse an immutable tag with different statuses, including those for a wrong login.
      if (!isReplacement || !isFleetError(error) || error.failureClass !== "policy") throw error;
      const hint = `more deltas must replace the tag ${tag}; if tags are immutable, exempt delta-* or delete that tag`;
      throw new HintedError(error, hint);
    }
  }

  async #publishFrom(old: OldImage): Promise<UpdateCost> {
    await this.#keepOnly([...this.#image.layers, ...old.layers]);
    const lacking = this.#image.layers.filter((layer) => !includes(old.layers, layer));
    const total = { layers: lacking.length, deltas: 0, plainBytes: 0, deltaBytes: 0 };
    const costlyLayers: CostlyLayer[] = [];
    for (const layer of lacking) {
      const { cost, details } = await this.#publishLayer(layer, old);
      if (cost.leftOut === undefined) total.deltas++;
      total.plainBytes += cost.plainBytes;
      total.deltaBytes += cost.downloadBytes;
      if (details !== undefined) costlyLayers.push({ ...cost, ...details });
    }
    return { from: old.remote.name, architecture: old.architecture, ...total, costlyLayers };
  }

  /** Publishes a layer's delta, and returns its cost. If the delta is large or left out, `details` says why. */
  async #publishLayer(lacking: ImageLayer, old: OldImage): Promise<{ cost: LayerCost; details?: DeltaCosts }> {
    if (lacking.blob.size <= SAVED_MIN_BYTES) {
      return { cost: costOf(lacking, "small-layer"), details: { files: [], headerBytes: 0, obstacles: [] } };
    }
    const layer = await this.#save(this.#target, lacking);
    const olds: SavedLayer[] = [];
    for (const candidate of old.layers) olds.push(await this.#save(old.remote, candidate));
    const source = closestLayer(olds, layer);
    const cost = costOf(layer, source === undefined ? "no-old-files" : await this.#deltaFor(source, layer));
    const { downloadBytes, plainBytes } = cost;
    if (!isLarge(downloadBytes, plainBytes)) return { cost };
    this.#report(`finding the costliest files of ${shortLayerName(cost.digest)}`);
    return { cost, details: await findDeltaCosts({ layer, olds, source, downloadBytes }, this.#target.run.signal) };
  }

  /** Returns the published delta between two layers. If there is none, computes one, and uploads it if it saves enough. */
  async #deltaFor(source: SavedLayer, layer: SavedLayer): Promise<LayerDelta | LeftOutReason> {
    const known = this.#deltas.find(({ from, to }) => from === source.diffId && to === layer.diffId);
    if (known !== undefined) return known;
    const path = `${this.#folder}/delta`;
    const onProgress = this.#progress("comparing", layer, layer.sizeBytes);
    await encodeDelta(source, layer, path, { signal: this.#target.run.signal, onProgress });
    const file = await digestFile(osFileSystem, path, { maxBytes: Infinity });
    if (file === null) throw inputError(`Cannot read ${path}: another program has removed it`);
    const leftOut = whyLeftOut(file.sizeBytes, layer.blob.size);
    if (leftOut !== undefined) return leftOut;
    const blob = { mediaType: LAYER_DELTA_TYPE, digest: `sha256:${file.sha256}`, size: file.sizeBytes };
    await this.#uploader.uploadFile(path, blob.digest, blob.size, this.#progress("uploading", layer, blob.size));
    const delta = { blob, from: source.diffId, to: layer.diffId, archiveBytes: layer.sizeBytes };
    this.#deltas.push(delta);
    return delta;
  }

  async #save(remote: RemoteImage, layer: ImageLayer): Promise<SavedLayer> {
    const known = this.#saved.get(layer.diffId);
    if (known !== undefined) return { ...known, ...layer };
    const path = await Deno.makeTempFile({ dir: this.#folder });
    await remote.saveLayer(layer, path, this.#progress("downloading", layer, layer.blob.size));
    const saved = { ...layer, ...await listArchive(path, remote.run.signal) };
    this.#saved.set(layer.diffId, saved);
    return saved;
  }

  async #keepOnly(layers: readonly ImageLayer[]): Promise<void> {
    for (const saved of this.#saved.values()) {
      if (includes(layers, saved)) continue;
      await Deno.remove(saved.path);
      this.#saved.delete(saved.diffId);
    }
  }

  /** Reports that a step begins, and returns a function that reports its progress. */
  #progress(step: string, { blob }: ImageLayer, totalBytes: number): (doneBytes: number) => void {
    const what = `${step} ${shortLayerName(blob.digest)}`;
    this.#report(what);
    return (doneBytes) => this.#report(`${what}, ${byteSize(doneBytes)} of ${byteSize(totalBytes)}`);
  }
}

function costOf({ blob }: ImageLayer, outcome: LayerDelta | LeftOutReason): LayerCost {
  const layer = { digest: blob.digest, plainBytes: blob.size };
  if (typeof outcome === "string") return { ...layer, downloadBytes: blob.size, leftOut: outcome };
  return { ...layer, downloadBytes: outcome.blob.size };
}

function includes(layers: readonly ImageLayer[], layer: ImageLayer): boolean {
  return layers.some(({ diffId }) => diffId === layer.diffId);
}
