/**
 * Whether the device's link is metered. Whatever uses the link at rest asks here how often it may.
 *
 * @module
 */

export class Metering {
  readonly #onChange: () => void;
  #isOn = false;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  set(isOn: boolean): void {
    if (isOn === this.#isOn) return;
    this.#isOn = isOn;
    this.#onChange();
  }
}
