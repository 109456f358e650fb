/**
 * Reads container images from a registry for `fleetctl`, without a container engine.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createWriteStream } from "node:fs";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { OciDescriptor } from "../../contracts/releases/oci_artifact.ts";
import { Sha256Stream } from "../../lib/durable/sha256_stream.ts";
import { transfer } from "../../lib/fetch/transfer.ts";
import { fetchError } from "../../lib/http/fetch_error.ts";
import { type FetchRun, openFetchRun, withRetries } from "../../lib/http/fetch_run.ts";
import {
  IMAGE_CONFIG_MAX_BYTES,
  imageConfig,
  type ImageManifest,
  readImageManifests,
} from "../../lib/oci/image_manifest.ts";
import { apiHostOf, normalizeReference, splitReference } from "../../lib/oci/image_name.ts";
import { RegistrySession } from "../../lib/oci/registry_session.ts";
import { inputError } from "../../lib/program.ts";
import { fetchOptions } from "../artifacts/push_artifact.ts";
import type { RegistryAccess } from "../artifacts/registry_access.ts";

/** The time limit for all work with one repository, in ms. It ends the wait for a registry that stays busy. */
const REPOSITORY_TIMEOUT_MS = 3 * 60 * 60_000;

export interface ImageLayer {
  readonly blob: OciDescriptor;
  /** The digest of the layer's uncompressed archive. */
  readonly diffId: string;
}

/** The image for one architecture. */
export interface PlatformImage {
  readonly architecture: string;
  readonly manifest: ImageManifest;
  /** The image's distinct layers, lowest first. */
  readonly layers: readonly ImageLayer[];
}

/** The start of a layer's digest, as image builders print it. */
export function shortLayerName(digest: string): string {
  return digest.replace("sha256:", "").slice(0, 12);
}

/** A named image, and the connection to its repository. */
export class RemoteImage implements Disposable {
  readonly name: string;
  readonly run: FetchRun & Disposable;
  readonly session: RegistrySession;
  readonly #target: string;

  constructor(name: string, access: RegistryAccess, actions: "pull" | "pull,push", signal: AbortSignal) {
    const { registry, repository, target } = splitReference(normalizeReference(name));
    const subject = { shownUrl: name, action: actions === "pull" ? "read" : "publish deltas for" };
    this.name = name;
    this.run = openFetchRun(subject, { ...fetchOptions(access), limitMs: REPOSITORY_TIMEOUT_MS }, signal);
    this.session = new RegistrySession(this.run, { host: apiHostOf(registry), repository }, {
      actions,
      login: access.login,
    });
    this.#target = target;
  }

  /** Reads the image of each architecture that devices can pull with deltas. */
  async platforms(): Promise<PlatformImage[]> {
    const manifests = await withRetries(this.run, () => readImageManifests(this.session, this.run, this.#target));
    const images: PlatformImage[] = [];
    for (const manifest of manifests) images.push(await this.#describe(manifest));
    return images;
  }

  async #describe(manifest: ImageManifest): Promise<PlatformImage> {
    if (manifest.config.size > IMAGE_CONFIG_MAX_BYTES) {
      throw this.#invalid(`its configuration has ${manifest.config.size} bytes, at most ${IMAGE_CONFIG_MAX_BYTES}`);
    }
    const bytes = Buffer.concat(await Array.fromAsync(this.#blob(manifest.config)));
    const { architecture = "unknown", rootfs } = decodeBytes(imageConfig, bytes, IMAGE_CONFIG_MAX_BYTES);
    const layers = new Map<string, ImageLayer>();
    for (const [index, blob] of manifest.layers.entries()) {
      const diffId = rootfs.diff_ids[index];
      if (diffId === undefined) throw this.#invalid("its configuration lists fewer layers than its manifest");
      layers.set(diffId, { blob, diffId });
    }
    return { architecture, manifest, layers: [...layers.values()] };
  }

  /** Downloads a layer, and writes its uncompressed archive to `path`. */
  async saveLayer({ blob, diffId }: ImageLayer, path: string, onProgress: (doneBytes: number) => void): Promise<void> {
    const { pipeline } = await import("node:stream/promises");
    const digest = new Sha256Stream(Infinity);
    async function* digesting(chunks: AsyncIterable<Uint8Array>) {
      for await (const chunk of chunks) {
        digest.update(chunk);
        yield chunk;
      }
    }
    try {
      const decompressor = await decompressorFor({ blob, diffId });
      await pipeline(this.#blob(blob, onProgress), decompressor, digesting, createWriteStream(path));
    } catch (error) {
      if (isFleetError(error)) throw error;
      throw inputError(
        `Cannot unpack a layer of ${this.name} (${blob.mediaType}) to ${path}: ${errorText(error)}`,
        error,
      );
    }
    if (`sha256:${digest.hex()}` !== diffId) throw this.#invalid(`the layer ${blob.digest} does not match its diff ID`);
  }

  async *#blob(blob: OciDescriptor, onProgress?: (doneBytes: number) => void): AsyncGenerator<Uint8Array> {
    const digest = new Sha256Stream(blob.size);
    const chunks = transfer({
      run: this.run,
      offsetBytes: 0,
      maxBytes: blob.size,
      isWhole: () => digest.sizeBytes === blob.size,
      send: (headers, connection) => this.session.openBlob(blob.digest, headers, connection),
    });
    for await (const chunk of chunks) {
      digest.update(chunk);
      onProgress?.(digest.sizeBytes);
      // The transfer reuses its buffer.
      yield chunk.slice();
    }
    if (`sha256:${digest.hex()}` !== blob.digest) throw this.#invalid(`the blob ${blob.digest} has another digest`);
  }

  #invalid(problem: string): Error {
    return fetchError(this.run, "E_FETCH_MANIFEST", problem, "policy");
  }

  [Symbol.dispose](): void {
    this.run[Symbol.dispose]();
  }
}

async function decompressorFor({ blob, diffId }: ImageLayer) {
  // The imports are dynamic so that other commands start without these modules.
  const { PassThrough } = await import("node:stream");
  const zlib = await import("node:zlib");
  if (blob.digest === diffId) return new PassThrough();
  return blob.mediaType.endsWith("zstd") ? zlib.createZstdDecompress() : zlib.createGunzip();
}
