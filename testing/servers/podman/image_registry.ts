/**
 * A registry of images, as far as a pull needs one, over plain HTTP on a free port.
 *
 * @module
 */
import { canonicalJson } from "../../../contracts/core/canonical_json.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";

const MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json";

/** A registry of images. */
export class ImageRegistry {
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #closing = new AbortController();
  readonly #manifests = new Map<string, Uint8Array>();
  readonly #blobs = new Map<string, Uint8Array>();
  /** Requests so far, as `GET /v2/…`. */
  readonly requests: string[] = [];
  /** When set, whoever asks must log in: `user:password`. */
  login: string | null = null;
  /** When set, blobs wait until it resolves. */
  hold: Promise<void> | null = null;
  /** When set, only this layer waits. */
  heldLayer: Uint8Array | null = null;
  /** When set, a blob ends after so many bytes. This registry ignores ranges. */
  cutAfterBytes: number | null = null;
  /** When it returns a response, that is the answer. */
  intercept: (request: Request) => Response | undefined = () => undefined;
  readonly #address: string;

  /** @param address Where Podman reaches this machine's `127.0.0.1` */
  constructor(address = "127.0.0.1") {
    this.#address = address;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, signal: this.#closing.signal, onListen: () => {} },
      (request) => this.#answer(request),
    );
  }

  /** Host and port. */
  get host(): string {
    return `${this.#address}:${this.#server.addr.port}`;
  }

  /**
   * Puts an image in.
   *
   * @param name Its path, without registry and tag
   * @param content An uncompressed tar, or one for each layer
   * @param damaged Whether its content is lost
   * @param claimedBytes The size that its manifest gives each layer, instead of the true one
   * @returns its reference with the tag `1`
   */
  add(name: string, content: Uint8Array | readonly Uint8Array[], damaged = false, claimedBytes?: number): string {
    const layers = [content].flat();
    const config = encode({
      architecture: Deno.build.arch === "aarch64" ? "arm64" : "amd64",
      os: "linux",
      // With its name in it, it is another image than one of the same layer under another name.
      config: { Cmd: ["/bin/sh"], Labels: { "example.com/name": name }, Volumes: { "/anonymous": {} } },
      rootfs: { type: "layers", diff_ids: layers.map((layer) => `sha256:${sha256Hex(layer)}`) },
    });
    const manifest = encode({
      schemaVersion: 2,
      mediaType: MANIFEST_TYPE,
      config: descriptor("application/vnd.oci.image.config.v1+json", config),
      layers: layers.map((layer) => descriptor("application/vnd.oci.image.layer.v1.tar", layer, claimedBytes)),
    });
    this.#blobs.set(`sha256:${sha256Hex(config)}`, config);
    if (!damaged) { for (const layer of layers) this.#blobs.set(`sha256:${sha256Hex(layer)}`, layer); }
    for (const tag of ["1", `sha256:${sha256Hex(manifest)}`]) this.#manifests.set(`${name}/${tag}`, manifest);
    return `${this.host}/${name}:1`;
  }

  /** Does not wait for clients: one whose power was cut never closes its connection. */
  async close(): Promise<void> {
    this.#closing.abort();
    await this.#server.finished;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    this.requests.push(`${request.method} ${pathname}`);
    const intercepted = this.intercept(request);
    if (intercepted !== undefined) return intercepted;
    if (this.login !== null && request.headers.get("authorization") !== `Basic ${btoa(this.login)}`) {
      const errors = [{ code: "UNAUTHORIZED", message: "authentication required" }];
      return Response.json({ errors }, { status: 401, headers: { "www-authenticate": 'Basic realm="images"' } });
    }
    if (pathname === "/v2/") return new Response("{}");
    const [, name = "", kind, reference = ""] = /^\/v2\/(.+)\/(manifests|blobs)\/([^/]+)$/.exec(pathname) ?? [];
    const isHeld = this.heldLayer === null || reference === `sha256:${sha256Hex(this.heldLayer)}`;
    if (kind === "blobs" && isHeld) await this.hold;
    const found = kind === "manifests" ? this.#manifests.get(`${name}/${reference}`) : this.#blobs.get(reference);
    if (found === undefined) {
      const code = kind === "manifests" ? "MANIFEST_UNKNOWN" : "BLOB_UNKNOWN";
      return Response.json({ errors: [{ code, message: "not here" }] }, { status: 404 });
    }
    const headers = {
      "content-type": kind === "manifests" ? MANIFEST_TYPE : "application/octet-stream",
      "content-length": String(found.byteLength),
      "docker-content-digest": `sha256:${sha256Hex(found)}`,
    };
    if (kind === "blobs" && this.cutAfterBytes !== null && found.byteLength > this.cutAfterBytes) {
      return new Response(ReadableStream.from([found.slice(0, this.cutAfterBytes)]), { headers });
    }
    return new Response(request.method === "HEAD" ? null : found.slice(), { headers });
  }
}

function encode(document: unknown): Uint8Array {
  return new TextEncoder().encode(canonicalJson(document));
}

function descriptor(mediaType: string, bytes: Uint8Array, size = bytes.byteLength): Record<string, unknown> {
  return { mediaType, digest: `sha256:${sha256Hex(bytes)}`, size };
}
