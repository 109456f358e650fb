/**
 * The agent's pull with a real folder and real HTTP, a model of Podman, and a clock that skips every pause.
 *
 * @module
 */
import { brotliCompressSync } from "node:zlib";
import type { LayerStorage } from "../../../agent/podman/pull/carrier_pull.ts";
import type { PodmanRequest } from "../../../agent/podman/api/podman_http.ts";
import { podmanUserFiles } from "../../../agent/podman/registry/podman_user_files.ts";
import type { PullOptions } from "../../../agent/podman/port.ts";
import { ResumingPull } from "../../../agent/podman/pull/resuming_pull.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { FETCH_RESUME_MAX_MS, FETCH_RESUME_MIN_MS } from "../../../lib/http/fetch_run.ts";
import { silentLogger } from "../../../lib/log.ts";
import type { ImageManifest } from "../../../lib/oci/image_manifest.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { OPERATION } from "../../../lib/oci/delta/format.ts";
import { bytes, bytesOf } from "../../../testing/bytes.ts";
import { writeFiles } from "../../../testing/samples/layer_samples.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { HostedRegistry } from "./hosted_registry.ts";

/** The pauses within a try are shortened by this factor, so that each is shorter than any timeout. */
export const PAUSE_SCALE = 10;
export const STALL_MS = 9_000;
/** The workload loop's pause between two tries, in ms. */
const RETRY_MS = 60_000;
const OLD_DIFF_ID = `sha256:${sha256Hex("old")}`;

/** A pause passes at once. A timeout passes only if the test advances the clock, so a slow machine reaches none. */
class HastyClock extends FakeClock {
  override sleep(ms: number, signal?: AbortSignal): Promise<void> {
    const slept = super.sleep(ms, signal);
    if (ms < STALL_MS) void this.advance(ms);
    return slept;
  }
}

export class PullingDevice implements AsyncDisposable {
  readonly registry = new HostedRegistry();
  readonly clock = new HastyClock();
  /** The digests of the layers that Podman has. */
  readonly layers = new Set<string>();
  /** The layers that Podman has downloaded by itself. */
  podmanDownloads = 0;
  /** How often the agent has left the download to Podman. */
  podmanTries = 0;
  /** Called when Podman has read a layer. It returns whether the disk is too full to unpack it. */
  isDiskFull: (digest: string) => boolean = () => false;
  readonly #temp: AsyncDisposable & { readonly dir: string };
  readonly #carriers = new Set<string>();
  #agent: ResumingPull;
  #stop = new AbortController();

  private constructor(temp: AsyncDisposable & { readonly dir: string }) {
    this.#temp = temp;
    this.#agent = this.#newAgent();
  }

  static async start(): Promise<PullingDevice> {
    return new PullingDevice(await tempFolder());
  }

  get image(): string {
    return `${this.registry.host}/app:1`;
  }

  /** Gives the device what it needs for deltas: a policy that allows them, and an old layer with the file `f`. */
  async allowDeltas(content: Uint8Array): Promise<void> {
    await writeFiles(this.#temp.dir, {
      "etc/containers/policy.json": bytesOf({ default: [{ type: "insecureAcceptAnything" }] }),
      "vfs-layers/layers.json": bytesOf([{ "id": "old", "diff-digest": OLD_DIFF_ID }]),
      "vfs/dir/old/f": content,
    });
  }

  /**
   * Publishes a delta for a layer, and gives the device the file that the delta copies.
   *
   * @param archiveBytes The size that the delta claims for the layer
   */
  async offerDelta(layer: Uint8Array, archiveBytes = layer.length): Promise<void> {
    await this.allowDeltas(layer);
    const size = [layer.length | 128, layer.length >> 7 | 128, layer.length >> 14];
    const operations = Uint8Array.of(OPERATION.open, 1, ...bytes("f"), OPERATION.copy, ...size);
    this.registry.pushDelta(brotliCompressSync(operations), {
      from: OLD_DIFF_ID,
      to: `sha256:${sha256Hex(layer)}`,
      archiveBytes,
    });
  }

  /** Whether the agent has a file of a layer. */
  holds(digest: string): boolean {
    return Array.from(Deno.readDirSync(`${this.#temp.dir}/downloads`)).some(({ name }) =>
      name.includes(digest.slice(7))
    );
  }

  /** Ends the pull that is running, and forgets what is not on the disk. */
  restart(): void {
    this.#stop.abort();
    this.#stop = new AbortController();
    this.#agent = this.#newAgent();
  }

  /** One try. @returns its error, or undefined if the image has arrived */
  async pull(options: PullOptions = {}, image = this.image): Promise<Error | undefined> {
    const { signal } = this.#stop;
    try {
      await this.#agent.pull(image, signal, options);
      return undefined;
    } catch (error) {
      if (!isFleetError(error) && !signal.aborted) throw error;
      return error as Error;
    }
  }

  /** Tries again and again, as the workload loop does. @returns the last error if the time runs out */
  async pullFor(ms: number, options?: PullOptions): Promise<Error | undefined> {
    const endsAtMs = this.clock.monotonicMs() + ms;
    while (true) {
      const error = await this.pull(options);
      if (error === undefined || this.clock.monotonicMs() + RETRY_MS >= endsAtMs) return error;
      await this.clock.advance(RETRY_MS);
    }
  }

  #newAgent(): ResumingPull {
    const { host } = this.registry;
    const rule = { Prefix: host, Location: host, Insecure: true, Blocked: false, MirrorByDigestOnly: false };
    const settings = {
      host: { arch: "amd64" },
      store: { graphRoot: this.#temp.dir, graphDriverName: "vfs" },
      registries: { [host]: rule },
    };
    const lines = async (request: PodmanRequest, onLine: (line: string) => void) => {
      const error = await this.#podmanPull(request);
      onLine(JSON.stringify(error === undefined ? { id: "c0ffee" } : { error }));
      return 200;
    };
    const storage = {
      api: { get: () => Promise.resolve(settings), expect: () => Promise.resolve(), lines },
      machineRoot: "",
      unpackTimeoutMs: Infinity,
      isIntact: (id: string) => Promise.resolve(this.#carriers.has(`sha256:${id}`)),
      removeImage: (id: string) => Promise.resolve(this.#carriers.delete(`sha256:${id}`) || true),
      sync: () => Promise.resolve(),
      locate: () => Promise.resolve(),
      lookUp: () => Promise.resolve(null),
    };
    return new ResumingPull({
      folder: `${this.#temp.dir}/downloads`,
      userFiles: podmanUserFiles(this.#temp.dir, undefined, 0),
      clock: this.clock,
      log: silentLogger,
      bounds: {
        resumeMinMs: FETCH_RESUME_MIN_MS / PAUSE_SCALE,
        resumeMaxMs: FETCH_RESUME_MAX_MS / PAUSE_SCALE,
        stallTimeoutMs: STALL_MS,
      },
    }, storage as unknown as LayerStorage);
  }

  /** Reads a manifest, and asks for each layer that it lacks. @returns Podman's error message, if any */
  async #podmanPull({ path, query = {}, signal }: PodmanRequest): Promise<string | undefined> {
    if (path === "/images/create") this.podmanTries++;
    const [, host, repository, tag] = /^([^/]+)\/(.+):(.+)$/.exec(`${query.reference ?? query.fromImage}`) ?? [];
    const isCarrier = tag === "carrier";
    const get = async (rest: string) => {
      const response = await fetch(`http://${host}/v2/${repository}/${rest}`, { signal: signal ?? null });
      const text = await response.text();
      if (!response.ok) {
        throw new Error(response.status === 429 ? "toomanyrequests: wait" : `status ${response.status}`);
      }
      return text;
    };
    try {
      const manifest: ImageManifest = JSON.parse(await get(`manifests/${isCarrier ? tag : this.registry.manifest}`));
      const lacking = manifest.layers.map(({ digest }) => digest).filter((digest) => !this.layers.has(digest));
      const results = [];
      for (const digest of lacking) results.push(await get(`blobs/${digest}`).catch((error: Error) => error));
      for (const [index, digest] of lacking.entries()) {
        if (results[index] instanceof Error) throw results[index];
        if (this.isDiskFull(digest)) return "writing blob: no space left on device";
        if (!isCarrier) this.podmanDownloads++;
        this.layers.add(digest);
      }
      if (isCarrier) this.#carriers.add(manifest.config.digest);
      return undefined;
    } catch (error) {
      signal?.throwIfAborted();
      return `${error}`;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.registry[Symbol.asyncDispose]();
    await this.#temp[Symbol.asyncDispose]();
  }
}
