import type { Bus, KvBucket } from "../../lib/bus/port.ts";

/** Counts the watches that are not current. A device that sends heartbeats may still be unable to hear of a release. */
export class WatchTally {
  readonly #behind = new Set<symbol>();

  get behind(): number {
    return this.#behind.size;
  }

  /** Instruments the bus in place. */
  observe(bus: Bus): Bus {
    const bind = bus.bucket.bind(bus);
    bus.bucket = async (name) => {
      const bucket = await bind(name);
      bucket.watch = this.#counted(bucket.watch.bind(bucket));
      return bucket;
    };
    return bus;
  }

  #counted(watch: KvBucket["watch"]): KvBucket["watch"] {
    const behind = this.#behind;
    return async function* (filter, signal, onLoss) {
      const id = Symbol(filter);
      const lose = () => {
        behind.add(id);
        onLoss?.();
      };
      behind.add(id);
      try {
        for await (const event of watch(filter, signal, lose)) {
          if (event.kind === "current") behind.delete(id);
          yield event;
        }
      } finally {
        behind.delete(id);
      }
    };
  }
}
