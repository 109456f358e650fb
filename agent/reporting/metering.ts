/**
 * Tracks whether the device's link is metered, which determines how often an idle agent may use the link.
 *
 * @module
 */
import { decodeBytes } from "../../contracts/core/codec.ts";
import { meteringOrder } from "../../contracts/devices/device.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { DEVICE_DOCUMENT_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { Logger } from "../../lib/log.ts";

export class Metering {
  readonly #log: Logger;
  readonly #onChange: (isOn: boolean) => void;
  #isOn: boolean | undefined;

  constructor(log: Logger, onChange: (isOn: boolean) => void) {
    this.#log = log;
    this.#onChange = onChange;
  }

  get isOn(): boolean {
    return this.#isOn ?? false;
  }

  /**
   * Restores whether the link is metered from the agent's last report before its restart. Does nothing if this process
   * already knows whether the link is metered.
   */
  resume(reported: boolean | undefined): void {
    if (this.#isOn === undefined) this.#set(reported ?? false);
  }

  /** Applies the metering setting that the operator has sent. An invalid document is logged and ignored. */
  follow(order: Uint8Array): void {
    try {
      this.#set(decodeBytes(meteringOrder, order, DEVICE_DOCUMENT_MAX_BYTES).metered);
    } catch (error) {
      this.#log.state("metering", "ignoring an invalid metering order", { error: errorText(error) }, "warn");
    }
  }

  #set(isOn: boolean): void {
    const wasOn = this.isOn;
    this.#isOn = isOn;
    if (isOn === wasOn) return;
    this.#log.info(isOn ? "the link is metered" : "the link is no longer metered");
    this.#onChange(isOn);
  }
}
