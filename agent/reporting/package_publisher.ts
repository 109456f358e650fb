/**
 * Publishes the device's package list when it has changed, or when NATS has lost it. The publisher has no timer and
 * writes nothing to disk: at rest it costs one `stat` with each heartbeat, and a rare reread of the list's digest.
 *
 * @module
 */
import { BUCKETS, deviceKey, packageListKey } from "../../contracts/buckets.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import {
  PACKAGE_LIST_MAX_BYTES,
  PACKAGE_LIST_SCHEMA,
  type PackageListDigest,
  packageListDigest,
} from "../../contracts/devices/package_list.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import { type Clock, doubledMs } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { packageListOf, type RunningKernel } from "./dpkg_status.ts";
import { OwnDocument } from "./own_document.ts";
import type { Rereads } from "./rereads.ts";

/**
 * The pause after the first failure to publish, in ms. Each try costs traffic, so the pause doubles with each further
 * failure, up to the interval at which the agent rechecks its documents in NATS.
 */
const RETRY_FIRST_MS = 15_000;

interface PackagePublisherOptions {
  readonly deviceId: string;
  /** A prefix for system paths such as `/var/lib/dpkg/status`, so that tests can supply their own files. */
  readonly root: string;
  readonly kernel: RunningKernel;
  readonly bus: Pick<Bus, "bucket">;
  readonly rereads: Rereads;
  readonly clock: Clock;
  readonly log: Logger;
}

interface EncodedList {
  /** The inode, modification time and size that dpkg's status file had when this list was made. */
  readonly stamp: string;
  readonly bytes: Uint8Array;
  readonly sha256: string;
}

export class PackagePublisher {
  readonly #options: PackagePublisherOptions;
  #bucket: KvBucket | undefined;
  #digest: OwnDocument<PackageListDigest> | undefined;
  #list: EncodedList | undefined;
  #lastStamp: string | undefined;
  #wasChanging = false;
  #isPublishing = false;
  #failures = 0;
  #retryAtMs = -Infinity;

  constructor(options: PackagePublisherOptions) {
    this.#options = options;
  }

  invalidate(): void {
    this.#digest?.invalidate();
  }

  /** Updates the package list in NATS. Never rejects: a failure is logged, and a later call tries again. */
  async publish(): Promise<void> {
    const { clock, log, rereads } = this.#options;
    if (this.#isPublishing || clock.monotonicMs() < this.#retryAtMs) return;
    this.#isPublishing = true;
    try {
      const list = this.#readList();
      if (list !== undefined) await this.#store(list);
      this.#failures = 0;
    } catch (error) {
      const pauseMs = doubledMs(this.#failures++, { minMs: RETRY_FIRST_MS, maxMs: rereads.intervalMs });
      this.#retryAtMs = clock.monotonicMs() + pauseMs;
      // A missing bucket needs no warning, because older control planes have no bucket for package lists.
      const level = isFleetError(error, "E_BUS_NO_BUCKET") ? "debug" : "warn";
      log.state("packages", "cannot publish the package list", { error: errorText(error) }, level);
    } finally {
      this.#isPublishing = false;
    }
  }

  /**
   * Reads the list of installed packages. Returns undefined on a system without dpkg, and while dpkg's status file
   * keeps changing, as during an upgrade.
   */
  #readList(): EncodedList | undefined {
    const { kernel, root } = this.#options;
    const path = `${root}/var/lib/dpkg/status`;
    const stamp = stampOf(path);
    const isChanging = this.#lastStamp !== undefined && stamp !== this.#lastStamp;
    const keepsChanging = isChanging && this.#wasChanging;
    this.#lastStamp = stamp;
    this.#wasChanging = isChanging;
    if (stamp === undefined || keepsChanging) return undefined;
    if (stamp !== this.#list?.stamp) {
      const list = packageListOf(Deno.readTextFileSync(path), kernel);
      const bytes = new TextEncoder().encode(JSON.stringify(list));
      this.#list = { stamp, bytes, sha256: sha256Hex(bytes) };
    }
    return this.#list;
  }

  async #store({ bytes, sha256 }: EncodedList): Promise<void> {
    const { bus, clock, deviceId, rereads } = this.#options;
    this.#bucket ??= await bus.bucket(BUCKETS.devicePackages);
    this.#digest ??= new OwnDocument({
      bucket: this.#bucket,
      key: deviceKey(deviceId),
      decoder: packageListDigest,
      maxBytes: PACKAGE_LIST_MAX_BYTES,
      rereads,
      clock,
    });
    if ((await this.#digest.read())?.sha256 === sha256) return;
    // Write the package list before its digest, so that a stored digest proves that the list is stored too.
    await this.#bucket.put(packageListKey(deviceId), bytes);
    await this.#digest.write({ schema: PACKAGE_LIST_SCHEMA, sha256 });
  }
}

/**
 * Returns a text that changes whenever the file does, or undefined if the file is missing. This runs at every
 * heartbeat, so it is synchronous to stay cheap: an asynchronous call would wake another thread.
 */
function stampOf(path: string): string | undefined {
  try {
    const { ino, mtime, size } = Deno.statSync(path);
    return `${ino} ${mtime?.getTime()} ${size}`;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}
