/**
 * Records who changes devices. The client does that, because only it knows the author.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { Mutex } from "../../lib/mutex.ts";
import type { DeviceChange, FleetAccess } from "../ports/fleet_access.ts";
import type { ResourceOf, ResourceStore } from "../ports/resource_store.ts";
import { isUnknownOutcome } from "../ports/unknown_outcome.ts";
import { aroundWrites, type Written } from "./changes.ts";
import { deviceEvents, type DeviceSettings } from "./device_events.ts";

/** How many changes of one command are recorded one by one. The changes after them are recorded in batches. */
const UNBATCHED_MAX = 10;
/** How long a batch collects changes, in ms. A process that is killed leaves its last batch unrecorded. */
const BATCH_MS = 10_000;

/** Records the changes of devices that go through its {@link store}. Call {@link finish} before closing the fleet. */
export class DeviceRecorder {
  readonly store: ResourceStore;
  readonly #fleet: FleetAccess;
  readonly #author: ChangeAuthor;
  readonly #onUnrecorded: (problem: string) => Promise<void>;
  /** Each device as it was last read or written. A writer reads a device first, so its change needs no second read. */
  readonly #seen = new Map<string, DeviceSettings>();
  /** The devices whose write got no reply, as they were before it. The writer's next read shows the outcome. */
  readonly #unconfirmed = new Map<string, DeviceSettings | null>();
  readonly #writing = new Mutex();
  #batch: { at: string; changes: DeviceChange[]; timer: ReturnType<typeof setTimeout> } | undefined;
  #changeCount = 0;
  #hasFailed = false;
  #isFinished = false;

  /** @param onUnrecorded Called the first time that a record cannot be written. The changes themselves stand */
  constructor(fleet: FleetAccess, author: ChangeAuthor, onUnrecorded: (problem: string) => Promise<void>) {
    this.#fleet = fleet;
    this.#author = author;
    this.#onUnrecorded = onUnrecorded;
    const { store } = fleet;
    this.store = {
      ...aroundWrites(store, (kind, name, write) => kind === "Device" ? this.#write(name, write) : write()),
      get: async (kind, name) => {
        const resource = await store.get(kind, name);
        if (kind === "Device") await this.#observe(name, resource);
        return resource;
      },
      list: async (kind, onSkipped) => {
        const resources = await store.list(kind, onSkipped);
        for (const resource of resources) this.#remember(resource);
        return resources;
      },
    };
  }

  /** Records the last batch. A write that is answered after this call is recorded by itself. */
  finish(): Promise<void> {
    this.#isFinished = true;
    return this.#flush();
  }

  #flush(): Promise<void> {
    if (this.#batch === undefined) return this.#writing.settled();
    const { at, changes, timer } = this.#batch;
    this.#batch = undefined;
    clearTimeout(timer);
    return this.#writing.runExclusive(async () => {
      try {
        await this.#fleet.recordDeviceChanges({ at, author: this.#author }, changes);
      } catch (error) {
        if (!isFleetError(error)) throw error;
        if (!this.#hasFailed) await this.#onUnrecorded(errorText(error));
        this.#hasFailed = true;
      }
    });
  }

  async #write<W extends Written>(name: string, write: () => Promise<W>): Promise<W> {
    const before = this.#seen.get(name) ?? null;
    const atMs = this.#fleet.nowMs();
    const written = await write().catch((error) => {
      if (isUnknownOutcome(error)) this.#unconfirmed.set(name, before);
      throw error;
    });
    if (written.ok) {
      this.#unconfirmed.delete(name);
      await this.#record(name, before, "resource" in written ? this.#remember(written.resource) : null, atMs);
    } else if (written.why === "not-found" && this.#unconfirmed.delete(name)) {
      // A deletion lost its reply, and its repetition finds the device gone.
      await this.#record(name, before, null, atMs);
    }
    return written;
  }

  async #observe(name: string, resource: ResourceOf[ResourceKind] | null): Promise<void> {
    this.#seen.delete(name);
    const device = resource && this.#remember(resource);
    const before = this.#unconfirmed.get(name);
    this.#unconfirmed.delete(name);
    if (before !== undefined && before !== device) await this.#record(name, before, device, this.#fleet.nowMs());
  }

  #remember({ kind, metadata, spec }: ResourceOf[ResourceKind]): DeviceSettings | null {
    if (kind !== "Device") return null;
    const device = { metadata, spec };
    this.#seen.set(metadata.name, device);
    return device;
  }

  async #record(deviceId: string, before: DeviceSettings | null, after: DeviceSettings | null, atMs: number) {
    const events = deviceEvents(before, after);
    if (events.length === 0) return;
    this.#batch ??= { at: instantAt(atMs), changes: [], timer: setTimeout(() => this.#flush(), BATCH_MS) };
    this.#batch.changes.push({ deviceId, events });
    this.#changeCount++;
    const isBatching = this.#changeCount > UNBATCHED_MAX || this.#hasFailed;
    if (!isBatching || this.#isFinished) await this.#flush();
  }
}
