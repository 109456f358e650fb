/**
 * Keeps the agent from following a server that has gone back in time. `contracts/devices/server_rewind.ts` has the
 * decision, and `contracts/devices/resume_mark.ts` says what frees the device.
 *
 * The guard judges the server whenever the device info is published. While the server is behind, the device info keeps
 * the server's low count, so a restarted agent comes to the same verdict, even if it could write nothing to its disk.
 *
 * @module
 */
import { BUCKETS, desiredStateFilter, deviceKey, documentMaxBytes, SERVER_MOVE_KEY } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { CLUSTER_SYNC_INTERVAL_S } from "../../contracts/core/limits.ts";
import { isNewResume, resumeMark, withResumes } from "../../contracts/devices/resume_mark.ts";
import {
  type DesiredWrite,
  hasServerGoneBack,
  nextAcceptedCount,
  type StoredDesired,
  type StoredInfo,
} from "../../contracts/devices/server_rewind.ts";
import { pause, WakeUp } from "../../lib/async.ts";
import { busError } from "../../lib/bus/bus_error.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import type { Acknowledged, AcknowledgedFile } from "./acknowledged_file.ts";

/** How long after its acknowledgement a cluster's write is on disk, in ms. The sync itself can take seconds. */
export const CLUSTER_SYNCED_MS = (CLUSTER_SYNC_INTERVAL_S + 5) * 1_000;
/** The loop is woken for each acknowledgement, so its own pause can be long. */
const IDLE_MS = 3_600_000;

/** It names the version, because an operator of 0.5 shows only this text, and its `fleetctl` leaves no mark. */
const BLOCKED_TEXT =
  "the server has gone back in time, so the device accepts nothing new until 'fleetctl nats resume' of 0.6 or newer";

/** Something new that the server asks of the device. Each is counted once, however often it is accepted. */
export type Order =
  /** The desired state, as the sorted digests of its entries, and its newest write. */
  | { readonly entries: string[]; readonly newest?: DesiredWrite | undefined }
  /** The ID of an upgrade, a task or a move. */
  | { readonly id: string };

/** Permission to read orders from the server. It ends with the connection, or when the server is found to be behind. */
export interface Admission {
  /**
   * Counts an order that was read after the admission, and publishes the count. Call this before acting on the order.
   *
   * @throws {FleetError} `E_BUS_UNREACHABLE` if the admission has ended. The order must then be read again
   */
  accept(order: Order): Promise<void>;
}

/** The guard, as the loops that take orders from the server see it. */
export interface OrderGuard {
  /** The digests of the entries that were accepted last, also before a restart. Known after {@link admit}. */
  readonly acceptedEntries: readonly string[];
  /**
   * Judges the server, unless that has been done on this connection.
   *
   * @returns null while the server is behind
   * @throws {FleetError} `E_BUS_*`
   */
  admit(): Promise<Admission | null>;
}

/** The guard's fields of the device info. */
export interface CountReport {
  readonly accepted: number;
  readonly serverWentBack?: true;
}

/** One publication of the device info. */
export interface Publication {
  /** Returns the server's copy, perhaps from a cache that ends with the connection. */
  read(): Promise<StoredInfo | null>;
  /** Replaces the copy that was read by compare-and-set, unless nothing has changed. @returns null on a conflict */
  write(report: CountReport): Promise<StoredInfo | null>;
}

interface RewindGuardOptions {
  readonly deviceId: string;
  readonly bus: Pick<Bus, "bucket" | "isClustered">;
  readonly file: Pick<AcknowledgedFile, "read" | "write">;
  readonly clock: Clock;
  readonly log: Logger;
  /** Publishes the device info now, through {@link RewindGuard.publish}. */
  readonly publishInfo: () => Promise<void>;
  /** Called with the reason why the device accepts nothing, or with null when that has ended. */
  readonly onProblem: (problem: string | null) => void;
  /** Called when the device follows the server again. Its orders must be listed anew. */
  readonly onFreed: () => void;
}

/** A count that the server has stored, but perhaps not yet on its disk. */
interface Unconfirmed {
  readonly info: Omit<Acknowledged, "resumes">;
  readonly connection: number;
  readonly storedAtMs: number;
}

export class RewindGuard implements OrderGuard {
  readonly #options: RewindGuardOptions;
  readonly #publishing = new Mutex();
  readonly #wakeUp: WakeUp;
  readonly #countedIds = new Set<string>();
  #settings: KvBucket | undefined;
  #isLoaded = false;
  #acknowledged: Acknowledged | undefined;
  #isSaved = true;
  #unconfirmed: Unconfirmed | undefined;
  #count = 0;
  #entries: string[] = [];
  #desired: DesiredWrite | undefined;
  /** Changes whenever the connection ends or begins. */
  #connection = 0;
  /** Null while the server is behind, and undefined until it has been judged on this connection. */
  #admission: Admission | null | undefined;
  #wasBehind = false;

  constructor(options: RewindGuardOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
  }

  get acceptedEntries(): readonly string[] {
    return this.#entries;
  }

  /** Forgets the verdict, because the next connection may lead to another server, or to an earlier state of this one. */
  onConnectionChange(): void {
    this.#connection++;
    this.#admission = this.#unconfirmed = undefined;
  }

  async admit(): Promise<Admission | null> {
    if (this.#admission === undefined) await this.#publishNow();
    if (this.#admission === undefined) throw notJudgedError();
    return this.#admission;
  }

  /** Publishes the device info with the count, and judges the server by the copy that it replaces. */
  publish(publication: Publication): Promise<void> {
    return this.#publishing.runExclusive(async () => {
      await this.#load();
      // A conflict shows that the copy came from an outdated cache or a lagging replica, so it is read once more.
      if (!await this.#tryToPublish(publication)) await this.#tryToPublish(publication);
      if (!this.#isSaved) await this.#save();
    });
  }

  /** Confirms each count that a cluster has stored, once the connection has outlived the cluster's next sync. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    while (!signal.aborted) {
      await this.#wakeUp.pause(IDLE_MS, signal);
      const unconfirmed = this.#unconfirmed;
      if (unconfirmed === undefined) continue;
      await pause(clock, Math.max(0, unconfirmed.storedAtMs + CLUSTER_SYNCED_MS - clock.monotonicMs()), signal);
      if (!signal.aborted) await this.#publishing.runExclusive(() => this.#confirm(unconfirmed));
    }
  }

  async #load(): Promise<void> {
    if (this.#isLoaded) return;
    this.#acknowledged = await this.#options.file.read();
    this.#entries = this.#acknowledged?.entries ?? [];
    this.#desired = this.#acknowledged?.desired;
    this.#isLoaded = true;
  }

  /** @returns false on a write conflict */
  async #tryToPublish({ read, write }: Publication): Promise<boolean> {
    const connection = this.#connection;
    const found = await read();
    const desired = found === null ? await this.#readDesiredIfNeverSeen() : null;
    const isBehind = hasServerGoneBack(found, this.#acknowledged, desired) &&
      !isNewResume(await this.#readResumes(), this.#acknowledged?.resumes ?? []);
    if (connection !== this.#connection) throw notJudgedError();
    if (isBehind) {
      if (this.#admission !== null) this.#admission = this.#unconfirmed = undefined;
      // A lagging replica shows a low count too. Only the leader takes writes, so this one proves the verdict.
      const isProven = await write({ accepted: found?.accepted ?? 0, serverWentBack: true }) !== null;
      if (isProven && connection === this.#connection) this.#refuseServer();
      return isProven;
    }
    this.#followServer();
    const accepted = this.#count = nextAcceptedCount(this.#count, found, this.#acknowledged);
    const counted = {
      deviceId: this.#options.deviceId,
      accepted,
      entries: this.#entries,
      ...defined({ desired: this.#desired }),
    };
    const stored = await write({ accepted });
    if (stored === null) return false;
    await this.#onStored({ ...counted, revision: stored.revision, updatedAt: stored.updatedAt }, connection);
    return true;
  }

  #refuseServer(): void {
    const { log, onProblem } = this.#options;
    if (!this.#wasBehind) log.error("the server has gone back in time: accepting nothing until a resume");
    this.#admission = null;
    this.#wasBehind = true;
    onProblem(BLOCKED_TEXT);
  }

  #followServer(): void {
    const { log, onFreed, onProblem } = this.#options;
    const admission: Admission = this.#admission ??= { accept: (order) => this.#accept(admission, order) };
    if (!this.#wasBehind) return;
    this.#wasBehind = false;
    log.info("following the server again");
    onProblem(null);
    onFreed();
  }

  async #accept(admission: Admission, order: Order): Promise<void> {
    const isNew = "id" in order ? !this.#countedIds.has(order.id) : order.entries.join() !== this.#entries.join();
    if (isNew && admission === this.#admission) {
      if ("id" in order) this.#countedIds.add(order.id);
      else [this.#entries, this.#desired] = [order.entries, order.newest];
      this.#count++;
      await this.#publishNow();
    }
    if (admission !== this.#admission) throw notJudgedError();
  }

  /** A failure matters only if it leaves the server unjudged. A full bucket, for example, must not block a change. */
  async #publishNow(): Promise<void> {
    try {
      await this.#options.publishInfo();
    } catch (error) {
      if (!isFleetError(error) || this.#admission === undefined) throw error;
    }
  }

  async #onStored(info: Unconfirmed["info"], connection: number): Promise<void> {
    const { bus, clock } = this.#options;
    if (info.accepted <= (this.#acknowledged?.accepted ?? 0) || connection !== this.#connection) return;
    if (this.#unconfirmed?.info.accepted === info.accepted) return;
    this.#unconfirmed = { info, connection, storedAtMs: clock.monotonicMs() };
    // A single server syncs each write before it acknowledges it.
    if (bus.isClustered === true) this.#wakeUp.wake();
    else await this.#confirm(this.#unconfirmed);
  }

  /** Saves a count as acknowledged. If that fails, the next publication of the device info starts over. */
  async #confirm(unconfirmed: Unconfirmed): Promise<void> {
    const { connection, info } = unconfirmed;
    const isStanding = () => connection === this.#connection && this.#unconfirmed !== undefined;
    try {
      if (!isStanding()) return;
      // The answer also proves that the connection still works. The agent notices a dead one only after minutes.
      const resumes = await this.#readResumes();
      if (!isStanding()) return;
      this.#acknowledged = { ...info, resumes: withResumes(resumes, this.#acknowledged?.resumes ?? []) };
      await this.#save();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#options.log.debug("cannot confirm the count of accepted changes", { error: errorText(error) });
    } finally {
      if (this.#unconfirmed === unconfirmed) this.#unconfirmed = undefined;
    }
  }

  async #save(): Promise<void> {
    if (this.#acknowledged !== undefined) this.#isSaved = await this.#options.file.write(this.#acknowledged);
  }

  /**
   * The device's desired state. Null if the server has ever had the device's info: the device was then deleted, and an
   * older desired state may only come from a lagging replica.
   */
  async #readDesiredIfNeverSeen(): Promise<StoredDesired | null> {
    if (this.#acknowledged?.desired === undefined) return null;
    const { bus, deviceId } = this.#options;
    try {
      if (await (await bus.bucket(BUCKETS.deviceInfo)).last?.(deviceKey(deviceId))) return null;
      const [bucket, filter] = [await bus.bucket(BUCKETS.desiredState), desiredStateFilter(deviceId)];
      const last = await bucket.last?.(filter);
      if (!last) return null;
      let oldestAtMs = last.receivedAtMs;
      await (bucket.withoutValues?.() ?? bucket).snapshot(filter, ({ receivedAtMs }) => {
        oldestAtMs = Math.min(oldestAtMs, receivedAtMs);
      });
      return { lastRevision: last.revision, oldestAtMs };
    } catch (error) {
      if (isFleetError(error, "E_BUS_NO_BUCKET")) return null;
      throw error;
    }
  }

  /** The resumes that the server's mark lists. An unreadable mark lists none, and the next resume replaces it. */
  async #readResumes(): Promise<readonly string[]> {
    try {
      const settings = this.#settings ??= await this.#options.bus.bucket(BUCKETS.settings);
      const entry = await settings.get(SERVER_MOVE_KEY);
      return (entry && decodeBytes(resumeMark, entry.value, documentMaxBytes(settings.name)).resumes) ?? [];
    } catch (error) {
      if (isFleetError(error, "E_DECODE") || isFleetError(error, "E_BUS_NO_BUCKET")) return [];
      throw error;
    }
  }
}

function notJudgedError() {
  return busError("E_BUS_UNREACHABLE", "Cannot follow the server yet: its copy of the device info may be outdated");
}
