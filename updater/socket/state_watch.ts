/**
 * Lets a client wait for the updater's state to change, so that an idle agent need not keep asking.
 *
 * Nothing here polls. Whoever changes the state, such as `fleet-updater hold`, reads it afterwards. Each read wakes the
 * waiting clients that last saw a different state.
 *
 * @module
 */
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { SOCKET_WATCH_MS } from "../../contracts/core/limits.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import { WakeUp } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

/**
 * Maximum number of long-polling clients. The updater cannot tell a disconnected client from a waiting one, so at this
 * limit it answers the oldest client to make room for a new one.
 */
export const STATE_WATCHERS_MAX = 4;

export class StateWatch {
  readonly #readState: () => Promise<UpdaterState>;
  readonly #clock: Clock;
  /** Maps each waiting client to the digest of the state that it last saw. The oldest client comes first. */
  readonly #watchers = new Map<WakeUp, string>();

  constructor(readState: () => Promise<UpdaterState>, clock: Clock) {
    this.#readState = readState;
    this.#clock = clock;
  }

  /** Reads the state, and wakes each waiting client that last saw a different state. */
  async read(): Promise<UpdaterState> {
    const state = await this.#readState();
    const digest = canonicalDigest(JSON.parse(JSON.stringify(state)));
    for (const [watcher, known] of this.#watchers) if (known !== digest) watcher.wake();
    return state;
  }

  /** Wakes all waiting clients without comparing digests. Call it when a request is about to change the state. */
  wakeAll(): void {
    for (const watcher of this.#watchers.keys()) watcher.wake();
  }

  /**
   * Resolves as soon as the state might no longer match `knownDigest`. Also resolves when the long poll times out
   * ({@link SOCKET_WATCH_MS}) or the signal aborts.
   */
  async untilChange(knownDigest: string, signal: AbortSignal): Promise<void> {
    const watcher = new WakeUp(this.#clock);
    [...this.#watchers.keys()].at(-STATE_WATCHERS_MAX)?.wake();
    this.#watchers.set(watcher, knownDigest);
    // The state may have changed already. If it cannot be read, the client's own read will say why.
    this.read().catch(() => watcher.wake());
    await watcher.pause(SOCKET_WATCH_MS, signal);
    this.#watchers.delete(watcher);
  }
}
