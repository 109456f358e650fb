import { BUCKETS } from "../../contracts/buckets.ts";
import { keySubject } from "../../contracts/subjects.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";

const HEARTBEATS = keySubject(BUCKETS.deviceHeartbeat, "");

/** Counts the watches that are not current. A device that sends heartbeats may still be unable to hear of a release. */
export class WatchTally {
  readonly #behind = new Set<symbol>();
  /** Requests on connections that have been lost once, apart from the heartbeats that succeeded. */
  requestsSinceLoss = 0;

  get behind(): number {
    return this.#behind.size;
  }

  /** Instruments the bus in place. */
  observe(bus: NatsBus): Bus {
    this.#countRequests(bus);
    const bind = bus.bucket.bind(bus);
    bus.bucket = async (name) => {
      const bucket = await bind(name);
      bucket.watch = this.#counted(bucket.watch.bind(bucket));
      return bucket;
    };
    return bus;
  }

  #countRequests({ core }: NatsBus): void {
    const request = core.request.bind(core);
    const unlisten = core.onStatus(({ kind }) => {
      if (kind !== "connected") return;
      unlisten();
      core.request = async (sent) => {
        this.requestsSinceLoss++;
        const answer = await request(sent);
        if (sent.subject.startsWith(HEARTBEATS)) this.requestsSinceLoss--;
        return answer;
      };
    });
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
