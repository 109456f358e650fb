/**
 * A registry that answers as a test says: with TLS on the loopback interface, and every request written down.
 *
 * @module
 */
import { sha256Hex } from "../../../contracts/core/digest.ts";
import {
  AGENT_ARTIFACT_TYPE,
  AGENT_LAYER_TYPE,
  OCI_EMPTY_TYPE,
  OCI_INDEX_TYPE,
  OCI_MANIFEST_TYPE,
} from "../../../contracts/releases/oci_artifact.ts";
import type { ServerCertificate } from "../https/test_authority.ts";

/** One request as the registry saw it. */
export interface RegistryRequest {
  readonly path: string;
  readonly headers: Headers;
}

/** What a path is answered with. */
export type RegistryAnswer = (request: RegistryRequest, earlier: number) => Response | Promise<Response>;

/** A running registry. */
export interface ScriptedRegistry extends AsyncDisposable {
  readonly host: string;
  readonly origin: string;
  readonly requests: readonly RegistryRequest[];
  /** Sets what a path is answered with; the others get 404. */
  answer(path: string, answer: RegistryAnswer): void;
  /** Puts bytes under a digest, with ranges; gives the digest. */
  blob(bytes: Uint8Array<ArrayBuffer>): string;
  /** Puts a document under a name and its digest; gives its descriptor. */
  document(name: string, mediaType: string, value: unknown): { mediaType: string; digest: string; size: number };
}

/** How a registry that resumesloads differs from docker-registry. Each is documented by somebody who runs one so. */
export interface UploadRules {
  /** `first-only`: Amazon ECR answers every piece with 201 and keeps the first. `refused`: Google's takes whole blobs. */
  pieces?: "first-only" | "refused";
  /** Most bytes of a request; a proxy before the registry answers larger ones with 413. */
  requestMaxBytes?: number;
  /** GitLab's takes only the artifact and configuration types that it knows, and looks after the blobs are there. */
  knownTypes?: readonly string[];
  /** The status with which it refuses to move a tag. By default tags can move. */
  immutableTagStatus?: number;
  /** Where uploads go on. Default the registry itself */
  uploadOrigin?: string;
  /** Headers of the answer to the begin of an upload. */
  begin?: Readonly<Record<string, string>>;
}

/** A registry that keeps the repository `agent` in memory, by the rules that a test gives it. */
export class UploadRegistry {
  /** What it has, by digest or tag. */
  readonly stored = new Map<string, Uint8Array<ArrayBuffer>>();
  /** Method and size of every request with bytes for a blob. */
  readonly uploads: (readonly [method: string, sizeBytes: number])[] = [];
  rules: UploadRules = {};
  #pieces: Uint8Array<ArrayBuffer>[] = [];

  /** Answers a request. */
  async answer(request: Request): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const name = pathname.split("/").at(-1) ?? "";
    const body = await request.bytes();
    if (pathname.includes("/manifests/") && request.method === "PUT") return this.#manifest(name, body);
    if (request.method === "GET" || request.method === "HEAD") {
      const bytes = this.stored.get(name);
      return bytes === undefined ? new Response(null, { status: 404 }) : new Response(bytes);
    }
    const location = `${this.rules.uploadOrigin ?? ""}/v2/agent/blobs/uploads/1?state=a~b%2Fc`;
    if (request.method === "POST") {
      this.#pieces = [];
      return new Response(null, { status: 202, headers: { location, ...this.rules.begin } });
    }
    if (body.length > 0) this.uploads.push([request.method, body.length]);
    if (body.length > (this.rules.requestMaxBytes ?? Infinity)) return new Response(null, { status: 413 });
    // A storage signs what it hands out, as it is written.
    if (!request.url.includes("state=a~b%2Fc")) return new Response(null, { status: 403 });
    if (request.method === "PATCH") return this.#piece(body, location);
    const whole = new Uint8Array(await new Blob([...this.#pieces, body]).arrayBuffer());
    const digest = searchParams.get("digest") ?? "";
    if (`sha256:${sha256Hex(whole)}` !== digest) return refusal(400, "DIGEST_INVALID");
    this.stored.set(digest, whole);
    return new Response(null, { status: 201 });
  }

  #piece(body: Uint8Array<ArrayBuffer>, location: string): Response {
    const { pieces } = this.rules;
    if (pieces === "refused") return refusal(405, "UNSUPPORTED");
    if (pieces === undefined || this.#pieces.length === 0) this.#pieces.push(body);
    return new Response(null, { status: pieces === undefined ? 202 : 201, headers: { location } });
  }

  #manifest(name: string, bytes: Uint8Array<ArrayBuffer>): Response {
    const { artifactType, config, layers = [] } = JSON.parse(new TextDecoder().decode(bytes));
    const blobs = [config, ...layers].filter((one) => one !== undefined);
    if (!blobs.every(({ digest }) => this.stored.has(digest))) return refusal(400, "MANIFEST_BLOB_UNKNOWN");
    const { immutableTagStatus, knownTypes } = this.rules;
    const types = [artifactType, config?.mediaType].filter((type) => type !== undefined);
    if (knownTypes && !types.every((type) => knownTypes.includes(type))) return refusal(400, "MANIFEST_INVALID");
    if (immutableTagStatus !== undefined && this.stored.has(name)) return refusal(immutableTagStatus, "TAG_INVALID");
    for (const key of [name, `sha256:${sha256Hex(bytes)}`]) this.stored.set(key, bytes);
    return new Response(null, { status: 201 });
  }
}

function refusal(status: number, code: string): Response {
  return Response.json({ errors: [{ code, message: "words of the registry" }] }, { status });
}

/** An agent's manifest over a layer. */
export function manifestOver(layer: Record<string, unknown>, overrides: Record<string, unknown> = {}): unknown {
  return {
    schemaVersion: 2,
    mediaType: OCI_MANIFEST_TYPE,
    artifactType: AGENT_ARTIFACT_TYPE,
    config: { mediaType: OCI_EMPTY_TYPE, digest: `sha256:${"0".repeat(64)}`, size: 2 },
    layers: [{ mediaType: AGENT_LAYER_TYPE, ...layer }],
    ...overrides,
  };
}

/** An index over manifests. */
export function indexOver(manifests: readonly unknown[]): unknown {
  return { schemaVersion: 2, mediaType: OCI_INDEX_TYPE, manifests };
}

/** The whole, or the range that is asked for. */
export function ranged(bytes: Uint8Array<ArrayBuffer>, { headers }: RegistryRequest, etag = '"1"'): Response {
  const [, from, last = bytes.length - 1] = /^bytes=(\d+)-(\d+)?$/.exec(headers.get("range") ?? "") ?? [];
  if (from === undefined) return new Response(bytes, { headers: { etag } });
  const range = `bytes ${from}-${last}/${bytes.length}`;
  const part = bytes.subarray(Number(from), Number(last) + 1);
  return new Response(part, { status: 206, headers: { etag, "content-range": range } });
}

/**
 * Starts a registry with the repository `agent`.
 *
 * @param certificate Its certificate
 * @param hostname An address of the loopback interface. Default `127.0.0.1`
 */
export function startScriptedRegistry(certificate: ServerCertificate, hostname = "127.0.0.1"): ScriptedRegistry {
  const answers = new Map<string, RegistryAnswer>();
  const requests: RegistryRequest[] = [];
  const server = Deno.serve({ hostname, port: 0, ...certificate, onListen: () => {} }, async (request) => {
    const { pathname } = new URL(request.url);
    const seen: RegistryRequest = { path: pathname, headers: request.headers };
    const earlier = requests.filter(({ path }) => path === pathname).length;
    requests.push(seen);
    return await answers.get(pathname)?.(seen, earlier) ?? new Response("{}", { status: 404 });
  });
  const host = `${hostname.includes(":") ? `[${hostname}]` : hostname}:${server.addr.port}`;
  return {
    host,
    origin: `https://${host}`,
    requests,
    answer: (path, answer) => void answers.set(path, answer),
    blob: (bytes) => {
      const digest = `sha256:${sha256Hex(bytes)}`;
      answers.set(`/v2/agent/blobs/${digest}`, (request) => ranged(bytes, request));
      return digest;
    },
    document: (name, mediaType, value) => {
      const bytes = new TextEncoder().encode(JSON.stringify(value));
      const digest = `sha256:${sha256Hex(bytes)}`;
      const answer = () => new Response(bytes, { headers: { "content-type": mediaType } });
      for (const one of [name, digest]) answers.set(`/v2/agent/manifests/${one}`, answer);
      return { mediaType, digest, size: bytes.length };
    },
    async [Symbol.asyncDispose]() {
      await server.shutdown();
    },
  };
}
