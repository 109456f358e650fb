/** The latest error of a resource's targets. */
export interface LatestError {
  readonly deviceId: string;
  readonly error: string;
  /** When the broker received the report, RFC 3339. */
  readonly at: string;
}

/** Tracks the latest error among many devices. */
export class LatestErrors {
  readonly #failing = new Map<string, Omit<LatestError, "deviceId">>();
  /** Undefined when it must be recomputed. */
  #latest: LatestError | null | undefined = null;

  /** Replaces a device's error; undefined clears it. */
  set(deviceId: string, error: string | undefined, at: string): void {
    if (this.#failing.delete(deviceId) && this.#latest?.deviceId === deviceId) this.#latest = undefined;
    if (error === undefined) return;
    this.#failing.set(deviceId, { error, at });
    if (this.#latest !== undefined) this.#latest = later(this.#latest, { deviceId, error, at });
  }

  get latest(): LatestError | null {
    // Recomputed lazily: at most once per status write, not once per event.
    if (this.#latest === undefined) {
      this.#latest = null;
      for (const [deviceId, error] of this.#failing) this.#latest = later(this.#latest, { deviceId, ...error });
    }
    return this.#latest;
  }
}

function later(a: LatestError | null, b: LatestError): LatestError {
  if (a === null || b.at > a.at) return b;
  // The id breaks ties, so that every operator names the same device.
  return b.at === a.at && b.deviceId > a.deviceId ? b : a;
}
