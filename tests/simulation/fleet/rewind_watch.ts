/**
 * The part of a device that notices a server that has gone back. It counts what the device accepts, and leaves each
 * verdict to the agent's own rules. The model has one server, so a stored count is acknowledged at once.
 *
 * @module
 */
import { equal } from "@std/assert";
import { type BucketName, BUCKETS, generationKey, SERVER_MOVE_KEY } from "../../../contracts/buckets.ts";
import { isNewResume, withResumes } from "../../../contracts/devices/resume_mark.ts";
import {
  type AcknowledgedInfo,
  hasServerGoneBack,
  nextAcceptedCount,
} from "../../../contracts/devices/server_rewind.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import type { BusEntry } from "../../../lib/bus/port.ts";
import { bytesOf } from "../../../testing/bytes.ts";

/** The broker, as far as the watch needs it. */
export interface Server {
  nowMs(): number;
  /** The key's value, unless it is missing or deleted. */
  stored(bucket: BucketName, key: string): BusEntry | undefined;
  /** Null deletes the key. */
  publish(bucket: BucketName, key: string, value: Uint8Array | null): void;
}

export class RewindWatch {
  /** Whether the device has found the server behind, and so accepts nothing. */
  isBehind = false;
  readonly #id: string;
  readonly #server: Server;
  #count = 0;
  #acknowledged: AcknowledgedInfo | undefined;
  #resumes: readonly string[] = [];
  #entries: readonly Uint8Array[] = [];

  constructor(id: string, server: Server) {
    this.#id = id;
    this.#server = server;
  }

  /** Counts an upgrade or a task. */
  countOrder(): void {
    this.#count++;
  }

  /** Counts the desired state if its entries have changed. */
  countDesiredState(values: ReadonlyMap<string, Uint8Array>): void {
    const keys = [...values.keys()].filter((key) => key !== generationKey(this.#id)).sort();
    const entries = keys.flatMap((key) => values.get(key) ?? []);
    if (!equal(entries, this.#entries)) this.#count++;
    this.#entries = entries;
  }

  /** Judges the server by its copy of the device info, and replaces that copy unless it is up to date. */
  publish(info: object): void {
    const found = this.#read(BUCKETS.deviceInfo, this.#id);
    const { resumes = [] } = this.#read(BUCKETS.settings, SERVER_MOVE_KEY) ?? {};
    this.isBehind = hasServerGoneBack(found, this.#acknowledged) && !isNewResume(resumes, this.#resumes);
    if (!this.isBehind) this.#count = nextAcceptedCount(this.#count, found, this.#acknowledged);
    const report = this.isBehind ? { accepted: found.accepted ?? 0, serverWentBack: true } : { accepted: this.#count };
    if (!sameJson({ ...info, ...report, revision: found?.revision, updatedAt: found?.updatedAt }, found)) {
      const updatedAt = new Date(this.#server.nowMs()).toISOString();
      this.#server.publish(BUCKETS.deviceInfo, this.#id, bytesOf({ ...info, ...report, updatedAt }));
    }
    if (this.isBehind || this.#count === this.#acknowledged?.accepted) return;
    this.#acknowledged = this.#read(BUCKETS.deviceInfo, this.#id);
    this.#resumes = withResumes(resumes, this.#resumes);
  }

  #read(bucket: BucketName, key: string) {
    const entry = this.#server.stored(bucket, key);
    return entry === undefined
      ? null
      : { ...JSON.parse(new TextDecoder().decode(entry.value)), revision: entry.revision };
  }
}
