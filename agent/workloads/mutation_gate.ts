/**
 * Allows changes to containers ("mutations") only after the agent has finished starting, and until it begins to stop.
 *
 * @module
 */

type Mutation<T> = { readonly admitted: true; readonly value: T } | { readonly admitted: false };

/** Admits mutations while it is open, and tracks those in progress. The gate starts closed. */
export class MutationGate {
  #open = false;
  #running = 0;
  #idle = Promise.withResolvers<void>();

  constructor() {
    this.#idle.resolve();
  }

  get isOpen(): boolean {
    return this.#open;
  }

  open(): void {
    this.#open = true;
  }

  /** Stops admitting mutations. Mutations in progress continue. */
  close(): void {
    this.#open = false;
  }

  /** Resolves when no mutation is in progress. */
  idle(): Promise<void> {
    return this.#idle.promise;
  }

  /** Runs a mutation if the gate is open. Once started, it is never interrupted. */
  async run<T>(mutation: () => Promise<T>): Promise<Mutation<T>> {
    if (!this.#open) return { admitted: false };
    if (this.#running++ === 0) this.#idle = Promise.withResolvers<void>();
    try {
      return { admitted: true, value: await mutation() };
    } finally {
      if (--this.#running === 0) this.#idle.resolve();
    }
  }
}
