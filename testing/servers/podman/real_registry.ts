/**
 * A `docker-registry` for container images, with TLS and a login, at the end of a link that can break.
 *
 * @module
 */
import { gzipSync, zstdCompressSync } from "node:zlib";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { OCI_INDEX_TYPE, OCI_MANIFEST_TYPE, type OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import { bytesOf } from "../../bytes.ts";
import { runProgram } from "../../run_program.ts";
import { startDockerRegistry } from "../artifacts/docker_registry.ts";
import type { FaultProxy } from "../artifacts/fault_proxy.ts";
import { findServer } from "../artifacts/find_server.ts";
import type { ServerProcess } from "../artifacts/server_process.ts";
import { startTokenService, type TokenService } from "../artifacts/token_service.ts";
import { createTestAuthority } from "../https/test_authority.ts";

const ARCHITECTURE = Deno.build.arch === "aarch64" ? "arm64" : "amd64";
const MEDIA_TYPES = {
  oci: {
    index: OCI_INDEX_TYPE,
    manifest: OCI_MANIFEST_TYPE,
    config: "application/vnd.oci.image.config.v1+json",
    layer: "application/vnd.oci.image.layer.v1.tar+gzip",
  },
  docker: {
    index: "application/vnd.docker.distribution.manifest.list.v2+json",
    manifest: "application/vnd.docker.distribution.manifest.v2+json",
    config: "application/vnd.docker.container.image.v1+json",
    layer: "application/vnd.docker.image.rootfs.diff.tar.gzip",
  },
};

interface PushOptions {
  /** Default `oci`. */
  readonly format?: keyof typeof MEDIA_TYPES;
  /** Whether the layers are compressed with zstd, which only `oci` allows. */
  readonly isZstd?: boolean;
  /** Whether the tag names an index, which lists another architecture first. */
  readonly isIndexed?: boolean;
  /** The image's `Cmd` and `Env`. */
  readonly config?: object;
}

export interface PushedImage {
  /** With the registry and the tag. */
  readonly reference: string;
  /** Of what the tag names. */
  readonly digest: string;
  /** The sizes of its layers in the registry. */
  readonly layerBytes: readonly number[];
}

/** A tar with one file of random bytes, which no compression makes smaller. */
export async function noiseLayer(directory: string, sizeBytes: number): Promise<Uint8Array> {
  const script = 'cd "$0"; head -c "$1" /dev/urandom >"$2"; tar -cf noise.tar "$2"; rm "$2"';
  await runProgram("sh", ["-ec", script, directory, `${sizeBytes}`, crypto.randomUUID()]);
  return await Deno.readFile(`${directory}/noise.tar`);
}

export class RealRegistry implements AsyncDisposable {
  readonly user = "robot";
  readonly #server: ServerProcess;
  #downAfterBytes = Infinity;

  private constructor(
    server: ServerProcess,
    readonly host: string,
    readonly caCert: string,
    readonly password: string,
    readonly tokens: TokenService | undefined,
  ) {
    this.#server = server;
  }

  /**
   * @param directory Where it keeps its files
   * @param address Where Podman reaches this machine's `127.0.0.1`
   * @param hasTokens Whether the login goes to a token service instead of the registry
   */
  static async start(directory: string, address = "127.0.0.1", hasTokens = false): Promise<RealRegistry> {
    const password = crypto.randomUUID();
    const hash = await runProgram("perl", ["-e", "print crypt(shift, shift)", password, `$2b$04$${".".repeat(22)}`]);
    const authority = await createTestAuthority();
    const certificate = await authority.issue({ names: [address, "127.0.0.1", "localhost"] });
    const { caCert } = authority;
    const service = "images";
    const tokens = hasTokens
      ? startTokenService({ certificate, signer: await authority.issue(), service, user: "robot", password })
      : undefined;
    const server = await startDockerRegistry({
      program: findServer("docker-registry") ?? "",
      directory,
      certificate,
      ...tokens
        ? { tokens: { realm: tokens.realm, issuer: tokens.issuer, service, caCert } }
        : { htpasswd: `robot:${hash}\n` },
    });
    return new RealRegistry(server, `${address}:${server.proxy.port}`, caCert, password, tokens);
  }

  get link(): FaultProxy {
    return this.#server.proxy;
  }

  /** The login, as `podman login` stores it. */
  get authFile(): string {
    return JSON.stringify({ auths: { [this.host]: { auth: btoa(`${this.user}:${this.password}`) } } });
  }

  /**
   * Counts the link's bytes from zero, and from now on cuts it whenever so many more have passed.
   *
   * @param downAfterBytes The link stays down once so many have passed, until {@link endOutage}
   */
  cutEvery(bytes: number, downAfterBytes = Infinity): void {
    const { link } = this;
    link.sentBytes = 0;
    this.#downAfterBytes = downAfterBytes;
    link.plan = () => {
      const afterBytes = Math.min(bytes - link.sentBytes % bytes, this.#downAfterBytes - link.sentBytes);
      return { kind: "cut", afterBytes };
    };
  }

  get isDown(): boolean {
    return this.link.sentBytes >= this.#downAfterBytes;
  }

  /** @param downAfterBytes When the next outage begins, counted like the first */
  endOutage(downAfterBytes = Infinity): void {
    this.#downAfterBytes = downAfterBytes;
  }

  /**
   * @param image Its repository and tag: `shop/app:1`
   * @param tars One uncompressed tar for each layer
   */
  async push(image: string, tars: readonly Uint8Array[], options: PushOptions = {}): Promise<PushedImage> {
    const { config = { Cmd: ["/bin/sh"] }, format = "oci", isIndexed = false, isZstd = false } = options;
    const [name = "", tag = ""] = image.split(":");
    const types = MEDIA_TYPES[format];
    const layers: OciDescriptor[] = [];
    const layerType = isZstd ? types.layer.replace("gzip", "zstd") : types.layer;
    for (const tar of tars) {
      layers.push(await this.#pushBlob(name, layerType, isZstd ? zstdCompressSync(tar) : gzipSync(tar, { level: 2 })));
    }
    const pushManifest = async (architecture: string, count: number) => {
      const rootfs = { type: "layers", diff_ids: tars.slice(0, count).map(digestOf) };
      const blob = await this.#pushBlob(name, types.config, bytesOf({ architecture, os: "linux", config, rootfs }));
      const pushed = await this.#pushDocument(name, tag, types.manifest, {
        config: blob,
        layers: layers.slice(0, count),
      });
      return { ...pushed, platform: { architecture, os: "linux" } };
    };
    const others = isIndexed ? [await pushManifest("riscv64", 1)] : [];
    const own = await pushManifest(ARCHITECTURE, tars.length);
    const top = isIndexed ? await this.#pushDocument(name, tag, types.index, { manifests: [...others, own] }) : own;
    return { reference: `${this.host}/${image}`, digest: top.digest, layerBytes: layers.map(({ size }) => size) };
  }

  async #pushBlob(name: string, mediaType: string, blob: Uint8Array): Promise<OciDescriptor> {
    const digest = digestOf(blob);
    await this.#send("PUT", `${await this.#send("POST", `${name}/blobs/uploads/`)}&digest=${digest}`, blob);
    return { mediaType, digest, size: blob.length };
  }

  async #pushDocument(name: string, tag: string, mediaType: string, members: object): Promise<OciDescriptor> {
    const document = bytesOf({ schemaVersion: 2, mediaType, ...members });
    await this.#send("PUT", `${name}/manifests/${tag}`, document, mediaType);
    return { mediaType, digest: digestOf(document), size: document.length };
  }

  /** @returns the answer's `Location` */
  async #send(method: string, path: string, body?: Uint8Array, type = "application/octet-stream"): Promise<string> {
    using client = Deno.createHttpClient({ caCerts: [this.caCert] });
    const url = new URL(path, `https://127.0.0.1:${this.link.port}/v2/`);
    const headers = { "authorization": await this.#authorization(url, client), "content-type": type };
    const response = await fetch(url, { client, method, headers, body: body ? new Uint8Array(body) : null });
    const text = await response.text();
    if (!response.ok) throw new Error(`Cannot ${method} ${path}: ${response.status} ${text}`);
    return response.headers.get("location") ?? "";
  }

  async #authorization({ pathname }: URL, client: Deno.HttpClient): Promise<string> {
    const authorization = `Basic ${btoa(`${this.user}:${this.password}`)}`;
    if (this.tokens === undefined) return authorization;
    const name = pathname.replace(/^\/v2\/(.+)\/(?:blobs|manifests)\/.*$/, "$1");
    const url = `${this.tokens.realm}?scope=repository:${name}:pull,push`;
    const response = await fetch(url, { client, headers: { authorization } });
    return `Bearer ${(await response.json()).token}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.tokens?.[Symbol.asyncDispose]();
    await this.#server[Symbol.asyncDispose]();
  }
}

function digestOf(bytes: Uint8Array): string {
  return `sha256:${sha256Hex(bytes)}`;
}
