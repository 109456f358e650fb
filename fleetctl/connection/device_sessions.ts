/**
 * Records in a device's history who has asked to run a command there, to forward a port, or to transfer volumes.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { DeviceEvent } from "../../contracts/history/device_history.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
import { storeDeviceEvent } from "../../fleet/history/device_events.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { readBrokerTimeMs } from "../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { note, type Terminal } from "../render/terminal.ts";

/** The entry of one session in a device's history. */
export class SessionRecord {
  readonly #core: BusCore;
  readonly #terminal: Terminal;
  readonly #deviceId: string;
  readonly #author: ChangeAuthor;
  readonly #id = crypto.randomUUID();
  #at: string | undefined;

  constructor(core: BusCore, terminal: Terminal, deviceId: string, author: ChangeAuthor) {
    this.#core = core;
    this.#terminal = terminal;
    this.#deviceId = deviceId;
    this.#author = author;
  }

  /** Writes or replaces the entry. Only warns if that fails, because a full history must not keep anyone from a repair. */
  async write(event: DeviceEvent): Promise<void> {
    const missing = this.#at === undefined ? "this request" : "the outcome";
    try {
      this.#at ??= instantAt(await readBrokerTimeMs(this.#core));
      const history = new NatsBucket(this.#core, BUCKETS.taskHistory);
      const stamp = { at: this.#at, author: this.#author };
      await storeDeviceEvent(history, stamp, { deviceId: this.#deviceId, event, id: this.#id });
    } catch (error) {
      if (!isFleetError(error)) throw error;
      await note(this.#terminal, `warning: the history will not show ${missing}: ${error.message}`);
    }
  }
}
