/**
 * A registry that answers as the hosted ones do: it wants a token, lists its image in an index, redirects requests for
 * blobs, and counts pulls. It speaks HTTP itself, so that a fault can hang up at any byte.
 *
 * @module
 */
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { OCI_INDEX_TYPE, OCI_MANIFEST_TYPE, type OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import { writeAll } from "../../../lib/byte_io.ts";
import { LAYER_DELTA_TYPE } from "../../../lib/oci/delta/format.ts";
import { deltaManifest, deltaTag, type LayerDelta } from "../../../lib/oci/delta/manifest.ts";
import { bytes, bytesOf } from "../../../testing/bytes.ts";

export interface Asked {
  readonly kind: "token" | "index" | "manifest" | "deltas" | "blob" | "storage";
  readonly method: string;
  readonly name: string;
  readonly isPodman: boolean;
}

interface Answer {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

/** `cut` ends the usual answer halfway through its body, and `silence` keeps the connection open. */
export type Fault = Answer | "hang-up" | "cut" | "silence";

export class HostedRegistry implements AsyncDisposable {
  readonly asked: Asked[] = [];
  /** The manifests of the image that it has begun to send, which is what Docker Hub counts. */
  pulls = 0;
  tokens = 0;
  layerBytes = 0;
  /** A layer's connection breaks after so many bytes. */
  cutEveryBytes = Infinity;
  fault: (asked: Asked) => Fault | undefined = () => undefined;
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #connections = new Map<Deno.Conn, Promise<void>>();
  readonly #accepting = this.#accept();
  readonly #contents = new Map<string, Uint8Array>();
  readonly #layers = new Set<string>();
  #deltaTag = "";
  #token = crypto.randomUUID();
  /** The digest of the manifest that the tag leads to. */
  manifest = "";

  get host(): string {
    return `127.0.0.1:${this.#listener.addr.port}`;
  }

  /** Makes the tag `1` name an image. Layers are not compressed, and need not be archives. */
  push(contents: readonly Uint8Array[]): void {
    const layers = contents.map((content) => this.#add("application/vnd.oci.image.layer.v1.tar", content));
    for (const { digest } of layers) this.#layers.add(digest);
    const rootfs = { diff_ids: layers.map(({ digest }) => digest) };
    const config = this.#add("application/vnd.oci.image.config.v1+json", bytesOf({ rootfs }));
    const manifest = this.#add(OCI_MANIFEST_TYPE, bytesOf({ config, layers }));
    const manifests = [{ ...manifest, platform: { os: "linux", architecture: "amd64" } }];
    this.#contents.set("1", bytesOf({ mediaType: OCI_INDEX_TYPE, manifests }));
    this.manifest = manifest.digest;
    this.#deltaTag = deltaTag({ mediaType: OCI_MANIFEST_TYPE, config, layers });
  }

  /** Publishes a delta for the last image. Its bytes count as those of a layer. */
  pushDelta(content: Uint8Array, delta: Omit<LayerDelta, "blob">): void {
    const blob = this.#add(LAYER_DELTA_TYPE, content);
    this.#layers.add(blob.digest);
    this.#contents.set(this.#deltaTag, bytesOf(deltaManifest([{ ...delta, blob }], blob)));
  }

  /** Deletes every image, as a garbage collection does after a tag has moved. */
  clear(): void {
    this.#contents.clear();
  }

  expireToken(): void {
    this.#token = crypto.randomUUID();
  }

  #add(mediaType: string, content: Uint8Array): OciDescriptor {
    const digest = `sha256:${sha256Hex(content)}`;
    this.#contents.set(digest, content);
    return { mediaType, digest, size: content.length };
  }

  async #accept(): Promise<void> {
    for await (const connection of this.#listener) {
      // A client may hang up at any time.
      const served = this.#serve(connection).catch(() => {}).finally(() => {
        if (this.#connections.delete(connection)) connection.close();
      });
      this.#connections.set(connection, served);
    }
  }

  async #serve(connection: Deno.Conn): Promise<void> {
    const buffer = new Uint8Array(4_096);
    const head = new TextDecoder().decode(buffer.subarray(0, await connection.read(buffer) ?? 0));
    const [, method, path = ""] = /^(GET|HEAD) (\S+)/.exec(head) ?? [];
    // The agent tries TLS first, and this answer makes its handshake fail.
    if (method === undefined) return await writeAll(connection, bytes("HTTP/1.1 400 Bad Request\r\n\r\n"));
    const name = path.slice(path.lastIndexOf("/") + 1);
    const asked = { kind: kindOf(path), method, name, isPodman: !head.includes("harmony-fleet-agent") };
    this.asked.push(asked);
    const fault = this.fault(asked);
    if (fault === "hang-up") return;
    if (fault === "silence") return void await connection.read(buffer);
    const { body = new Uint8Array(), headers, status } = typeof fault === "object" ? fault : this.#answer(asked, head);
    const isLayer = asked.kind === "storage" && this.#layers.has(name);
    const limitBytes = Math.min(fault === "cut" ? body.length >> 1 : Infinity, isLayer ? this.cutEveryBytes : Infinity);
    const sent = body.subarray(0, method === "HEAD" ? 0 : Math.min(body.length, limitBytes));
    if (isLayer) this.layerBytes += sent.length;
    const lines = Object.entries({ ...headers, "content-length": body.length, "connection": "close" })
      .map(([header, value]) => `${header}: ${value}\r\n`);
    await writeAll(connection, bytes(`HTTP/1.1 ${status} Status\r\n${lines.join("")}\r\n`));
    await writeAll(connection, sent);
  }

  #answer({ isPodman, kind, name }: Asked, head: string): Answer {
    if (kind === "token") {
      this.tokens++;
      return { status: 200, body: bytesOf({ token: this.#token }) };
    }
    if (kind !== "storage" && !isPodman && !head.includes(this.#token)) {
      return { status: 401, headers: { "www-authenticate": `Bearer realm="http://${this.host}/token"` } };
    }
    const body = this.#contents.get(name);
    if (body === undefined) return { status: 404 };
    if (kind === "blob") return { status: 307, headers: { location: `/storage/${name}` } };
    if (kind === "manifest") this.pulls++;
    const start = Number(/range: bytes=(\d+)-/.exec(head)?.[1] ?? 0);
    if (start === 0) return { status: 200, body };
    const headers = { "content-range": `bytes ${start}-${body.length - 1}/${body.length}` };
    return { status: 206, headers, body: body.subarray(start) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener.close();
    await this.#accepting;
    const open = [...this.#connections];
    this.#connections.clear();
    for (const [connection] of open) connection.close();
    await Promise.all(open.map(([, served]) => served));
  }
}

function kindOf(path: string): Asked["kind"] {
  if (path.startsWith("/token")) return "token";
  if (path.startsWith("/storage/")) return "storage";
  if (path.includes("/blobs/")) return "blob";
  if (path.includes("/delta-")) return "deltas";
  return path.includes("sha256:") ? "manifest" : "index";
}
