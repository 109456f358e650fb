/**
 * Hands downloaded layers to Podman through a carrier: an image that has the layers of the real image and nothing to
 * run. Podman pulls the carrier from a registry on the loopback interface. When Podman then pulls the real image, it
 * finds all layers present.
 *
 * The agent could hand Podman a tar archive instead. But it would then have to read Podman's private files to know
 * which layers are missing. Loading the real image from an archive would also bypass the signature policy for its
 * registry. And for a layer of 100 MiB, Podman 4.3 would need 301 MiB of temporary files instead of 106 MiB.
 *
 * The agent could also act as a true mirror. That needs a line in `registries.conf`, which the agent's sandbox cannot
 * write.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { OCI_MANIFEST_TYPE, type OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { type Rebuild, rebuildLayer } from "../../../lib/oci/delta/apply.ts";
import { type ImageManifest, uncompressedLayer } from "../../../lib/oci/image_manifest.ts";
import type { StoredLayer } from "../disk/podman_storage.ts";

export interface Carrier {
  /** The ID that Podman will give this temporary image. */
  readonly id: string;
  readonly manifest: ImageManifest;
  readonly config: string | Uint8Array<ArrayBuffer>;
}

/**
 * Builds a temporary image (a carrier) that gets downloaded layers into Podman. It has the same layers as `image`, but
 * no command to run.
 *
 * @param diffIds The digests of the decompressed layers
 */
export function carrierOf(
  image: string,
  { config: real, layers, mediaType }: ImageManifest,
  diffIds: readonly string[],
  architecture: string,
): Carrier {
  const config = JSON.stringify({
    architecture,
    os: "linux",
    rootfs: { type: "layers", diff_ids: diffIds },
    // Give this temporary image a history that differs from the real image's. Otherwise Podman would take the temporary
    // image for the real one's parent, and Podman refuses to remove a parent.
    history: layers.map(() => ({ comment: `Holds the layers of ${image} during its pull` })),
  });
  const id = sha256Hex(config);
  const descriptor = { mediaType: real.mediaType, digest: `sha256:${id}`, size: Buffer.byteLength(config) };
  return { id, config, manifest: { mediaType, config: descriptor, layers } };
}

/**
 * Builds a temporary image (a carrier) from layers that are already in Podman's storage. Podman recognizes them by
 * their uncompressed digests, so pulling this image downloads no layer.
 */
export function carrierOfStored(stored: readonly StoredLayer[]): Carrier {
  const mediaType = OCI_MANIFEST_TYPE;
  const layers = stored.map(({ diffId, sizeBytes }) => uncompressedLayer({ mediaType }, diffId, sizeBytes));
  const config = { mediaType: "application/vnd.oci.image.config.v1+json", digest: "", size: 0 };
  const diffIds = stored.map(({ diffId }) => diffId);
  const architecture = Deno.build.arch === "aarch64" ? "arm64" : "amd64";
  return carrierOf("an unwanted image", { mediaType, config, layers }, diffIds, architecture);
}

/** Whether Podman has given an image this name because it pulled the image from a {@link CarrierRegistry}. */
export function isCarrierName(name: string): boolean {
  return /^127\.0\.0\.1:\d+\/fleet-agent\/[\w-]+:carrier$/.test(name);
}

/** The path of a downloaded layer, or the way to rebuild the layer from a downloaded delta. */
export type LayerSource = string | Rebuild;

/** The files of the layers that have been downloaded. */
export interface LayerFiles {
  /** The source of each layer, keyed by the layer's digest. */
  readonly sources: ReadonlyMap<string, LayerSource>;
  /** Whether to delete each file as Podman reads it, because the disk has no room for both copies. */
  readonly areGivenAway: boolean;
}

export const NO_FILES: LayerFiles = { sources: new Map(), areGivenAway: false };

/** A registry on the loopback interface that lasts for one pull. It serves Podman one temporary image (a carrier). */
export class CarrierRegistry implements AsyncDisposable {
  readonly #carrier: Carrier;
  readonly #files: LayerFiles;
  /** A random repository name. Other users of the device can reach the port, but cannot guess the name. */
  readonly #repository = `fleet-agent/${crypto.randomUUID()}`;
  readonly #closing = new AbortController();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #refused = new Set<string>();
  readonly #rebuilding = new Mutex();

  constructor(carrier: Carrier, files: LayerFiles) {
    this.#carrier = carrier;
    this.#files = files;
    const options = { hostname: "127.0.0.1", port: 0, signal: this.#closing.signal, onListen: () => {} };
    this.#server = Deno.serve(options, (request) => this.#answer(new URL(request.url).pathname));
  }

  get reference(): string {
    return `127.0.0.1:${this.#server.addr.port}/${this.#repository}:carrier`;
  }

  /** The positions of the layers that Podman has asked for in vain. Podman asks only for layers that it lacks. */
  get lacking(): number[] {
    return this.#carrier.manifest.layers.flatMap(({ digest }, index) => this.#refused.has(digest) ? [index] : []);
  }

  async #answer(path: string): Promise<Response> {
    const { config, manifest } = this.#carrier;
    const base = `/v2/${this.#repository}`;
    if (path === "/v2/") return Response.json({});
    if (path === `${base}/manifests/carrier`) {
      return Response.json({ schemaVersion: 2, ...manifest }, { headers: { "content-type": manifest.mediaType } });
    }
    if (path === `${base}/blobs/${manifest.config.digest}`) return new Response(config);
    const layer = manifest.layers.find(({ digest }) => path === `${base}/blobs/${digest}`);
    const body = layer && await this.#open(layer);
    if (body !== undefined) return new Response(body, { headers: { "content-length": `${layer?.size}` } });
    if (layer !== undefined) this.#refused.add(layer.digest);
    // `NAME_UNKNOWN` makes Podman give up at once. After most other error codes it would pause and retry.
    return Response.json({ errors: [{ code: "NAME_UNKNOWN", message: "not downloaded yet" }] }, { status: 404 });
  }

  async #open({ digest }: OciDescriptor): Promise<ReadableStream<Uint8Array> | undefined> {
    const source = this.#files.sources.get(digest);
    if (source === undefined) return undefined;
    if (typeof source !== "string") return this.#rebuild(source);
    const file = await Deno.open(source).catch(() => undefined);
    // An image can contain the same layer several times, and Podman may request the file for each occurrence.
    const isShared = this.#carrier.manifest.layers.filter((layer) => layer.digest === digest).length > 1;
    // Deleting the open file is safe. Linux frees its space only when it is closed, after the last byte has been sent.
    if (this.#files.areGivenAway && !isShared) await Deno.remove(source).catch(() => {});
    return file?.readable;
  }

  /** Streams a rebuilt layer. Podman asks for up to six layers at once, but rebuilds take turns to save memory. */
  #rebuild(rebuild: Rebuild): ReadableStream<Uint8Array> {
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
    const send = () => ReadableStream.from(rebuildLayer(rebuild, this.#closing.signal)).pipeTo(writable);
    // A failed rebuild breaks off the response, so Podman reports the failure.
    this.#rebuilding.runExclusive(send).catch(() => {});
    return readable;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    await this.#server.finished;
  }
}
