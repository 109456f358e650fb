/**
 * Publishes the deltas from older images to a new one, in the new image's repository.
 *
 * @module
 */
import { OCI_LAYERS_MAX } from "../../contracts/core/limits.ts";
import { OCI_EMPTY_TYPE, OCI_MANIFEST_TYPE } from "../../contracts/releases/oci_artifact.ts";
import { byteSize } from "../../fleet/display/format.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { digestFile } from "../../lib/durable/sha256_stream.ts";
import { withRetries } from "../../lib/http/fetch_run.ts";
import { LAYER_DELTA_TYPE } from "../../lib/oci/delta/format.ts";
import { deltaManifest, deltaTag, type LayerDelta, readDeltas } from "../../lib/oci/delta/manifest.ts";
import { inputError } from "../../lib/program.ts";
import { Uploader } from "../artifacts/push_artifact.ts";
import { descriptorOf, documentOf } from "../artifacts/push_plan.ts";
import type { ProgressReporter } from "../render/terminal.ts";
import { encodeDelta } from "./encode_delta.ts";
import { type LayerArchive, listArchive } from "./layer_archive.ts";
import { closestLayer } from "./old_files.ts";
import type { ImageLayer, PlatformImage, RemoteImage } from "./remote_image.ts";

/** Maximum size of a delta, in bytes: it is uploaded from memory. */
const DELTA_MAX_BYTES = 256 * 1_024 * 1_024;
/** A delta must save this share of its layer, to be worth a device's time and disk space. */
const SAVED_MIN_SHARE = 0.2;
/** A delta must also save this many bytes, which is about what its lookup costs. */
const SAVED_MIN_BYTES = 4 * 1_024;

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
}

type SavedLayer = ImageLayer & LayerArchive;
type OldImage = PlatformImage & { readonly remote: RemoteImage };

export function isWorthPublishing(deltaBytes: number, layerBytes: number): boolean {
  const savedBytes = layerBytes - deltaBytes;
  return deltaBytes <= DELTA_MAX_BYTES && savedBytes >= Math.max(SAVED_MIN_BYTES, SAVED_MIN_SHARE * layerBytes);
}

/**
 * Publishes the deltas for each architecture, and keeps those that the image already has.
 *
 * @throws {FleetError} `E_FETCH_*`; `E_USAGE` if an older image shares no architecture with the new one
 */
export async function publishDeltas(
  target: RemoteImage,
  sources: readonly RemoteImage[],
  report: ProgressReporter,
): Promise<UpdateCost[]> {
  const images = await target.platforms();
  const architectures = images.map(({ architecture }) => architecture);
  const olds: OldImage[] = [];
  for (const remote of sources) {
    const shared = (await remote.platforms()).filter(({ architecture }) => architectures.includes(architecture));
    if (shared.length === 0) {
      throw inputError(`Cannot publish deltas from ${remote.name}: it has no image for ${architectures.join(" or ")}`);
    }
    olds.push(...shared.map((image) => ({ ...image, remote })));
  }
  const costs: UpdateCost[] = [];
  for (const image of images) {
    const folder = await Deno.makeTempDir({ prefix: "fleetctl-deltas-" });
    try {
      const publisher = new Publisher(target, image, folder, (detail) => report(`${image.architecture}: ${detail}`));
      costs.push(...await publisher.publish(olds.filter(({ architecture }) => architecture === image.architecture)));
    } finally {
      await Deno.remove(folder, { recursive: true });
    }
  }
  return costs;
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
    if (this.#deltas.length === published.length) return costs;
    // The manifest goes last, so that no device finds a delta that is not there yet.
    const empty = documentOf(OCI_EMPTY_TYPE, {});
    const list = documentOf(OCI_MANIFEST_TYPE, deltaManifest(this.#deltas.slice(-OCI_LAYERS_MAX), descriptorOf(empty)));
    await withRetries(run, () => this.#uploader.uploadBlob(empty));
    await withRetries(run, () => this.#uploader.uploadManifest(list, deltaTag(manifest)));
    return costs;
  }

  async #publishFrom(old: OldImage): Promise<UpdateCost> {
    await this.#keepOnly([...this.#image.layers, ...old.layers]);
    const lacking = this.#image.layers.filter((layer) => !includes(old.layers, layer));
    const cost = { layers: lacking.length, deltas: 0, plainBytes: 0, deltaBytes: 0 };
    for (const layer of lacking) {
      const delta = await this.#deltaFor(await this.#save(this.#target, layer), old);
      if (delta !== undefined) cost.deltas++;
      cost.plainBytes += layer.blob.size;
      cost.deltaBytes += (delta ?? layer).blob.size;
    }
    return { from: old.remote.name, architecture: old.architecture, ...cost };
  }

  async #deltaFor(layer: SavedLayer, old: OldImage): Promise<LayerDelta | undefined> {
    const candidates: SavedLayer[] = [];
    for (const candidate of old.layers) candidates.push(await this.#save(old.remote, candidate));
    const source = closestLayer(candidates, layer);
    if (source === undefined) return undefined;
    const known = this.#deltas.find(({ from, to }) => from === source.diffId && to === layer.diffId);
    return known ?? await this.#upload(source, layer);
  }

  /** Computes a delta, and uploads it if it saves enough. */
  async #upload(source: SavedLayer, layer: SavedLayer): Promise<LayerDelta | undefined> {
    const path = `${this.#folder}/delta`;
    const onProgress = this.#progress("comparing", layer, layer.sizeBytes);
    await encodeDelta(source, layer, path, { signal: this.#target.run.signal, onProgress });
    const file = await digestFile(osFileSystem, path, { maxBytes: Infinity });
    if (file === null || !isWorthPublishing(file.sizeBytes, layer.blob.size)) return undefined;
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
    const what = `${step} ${blob.digest.replace("sha256:", "").slice(0, 12)}`;
    this.#report(what);
    return (doneBytes) => this.#report(`${what}, ${byteSize(doneBytes)} of ${byteSize(totalBytes)}`);
  }
}

function includes(layers: readonly ImageLayer[], layer: ImageLayer): boolean {
  return layers.some(({ diffId }) => diffId === layer.diffId);
}
