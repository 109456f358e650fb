/**
 * Keeps the agent away from a registry that has told it to wait. Registries limit an IP address or an account. So the
 * wait applies to all images of that registry, but not to a pull that logs in as another user.
 *
 * The waits are not saved to disk, because a device cannot tell how long it was switched off. Forgetting a wait at a
 * restart costs only one refused request.
 *
 * @module
 */
import { type Clock, doubledMs } from "../../../lib/deadline.ts";
import type { RegistryLogin } from "../../../lib/oci/registry_auth.ts";
import { RegistryLimitError } from "../engine_error.ts";

/** The longest `Retry-After` that is obeyed, in ms. It is the period of Docker Hub's limit. */
export const RETRY_AFTER_MAX_MS = 6 * 60 * 60_000;
/**
 * The first wait if a registry sends no `Retry-After`, in ms. It is short because some limits are per second, and
 * doubles with each refusal.
 */
const LIMIT_WAIT_MIN_MS = 5_000;
/** The longest wait if a registry sends no `Retry-After`, in ms. */
export const LIMIT_WAIT_MAX_MS = 30 * 60_000;

interface Wait {
  readonly endsAtMs: number;
  /** The number of rate-limit refusals before this one. The count restarts after a long time without a refusal. */
  readonly earlier: number;
  /** The wait that the registry asked for in `Retry-After`, in ms. */
  readonly askedMs: number | undefined;
}

/** Computes how long to avoid a registry that has reported a rate limit. Times come from the monotonic clock. */
function nextWait(last: Wait | undefined, askedMs: number | undefined, nowMs: number): Wait {
  const earlier = last !== undefined && nowMs - last.endsAtMs < 3 * LIMIT_WAIT_MAX_MS ? last.earlier + 1 : 0;
  const ownMs = doubledMs(earlier, { minMs: LIMIT_WAIT_MIN_MS, maxMs: LIMIT_WAIT_MAX_MS });
  return { endsAtMs: nowMs + Math.min(RETRY_AFTER_MAX_MS, askedMs ?? ownMs), earlier, askedMs };
}

/** The image and registry login of a pull. The login's user determines which rate limit applies. */
interface Asker {
  readonly image: string;
  readonly login?: RegistryLogin | undefined;
}

function keyOf(registry: string, { login }: Asker): string {
  return `${registry} ${login?.user ?? ""}`;
}

/**
 * Builds the error for a rate limit. The message contains no countdown, because the agent would publish a new status
 * each time the message changed.
 */
function limitError(registry: string, { image }: Asker, { askedMs }: Wait): RegistryLimitError {
  const asks = askedMs === undefined ? "" : ` and asks to wait ${Math.ceil(askedMs / 1_000)} s`;
  return new RegistryLimitError(`Cannot pull ${image}: ${registry} limits pulls${asks}`, registry);
}

export class RegistryLimits {
  readonly #clock: Clock;
  readonly #waits = new Map<string, Wait>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Records that a registry has reported a rate limit, and starts the wait before the next request.
   *
   * @returns the error to report
   */
  begin(registry: string, asker: Asker, askedMs: number | undefined): RegistryLimitError {
    const key = keyOf(registry, asker);
    const wait = nextWait(this.#waits.get(key), askedMs, this.#clock.monotonicMs());
    this.#waits.set(key, wait);
    return limitError(registry, asker, wait);
  }

  /** When the registry may be asked again, in monotonic ms. */
  endsAtMs(registry: string, asker: Asker): number {
    return this.#waits.get(keyOf(registry, asker))?.endsAtMs ?? -Infinity;
  }

  throwIfWaiting(registry: string, asker: Asker): void {
    const wait = this.#waits.get(keyOf(registry, asker));
    if (wait !== undefined && this.#clock.monotonicMs() < wait.endsAtMs) throw limitError(registry, asker, wait);
  }
}
