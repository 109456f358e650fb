/**
 * A whole operator on a fake clock, which may lag, write slowly and die.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import type { LivenessBounds } from "../../../fleet/liveness/liveness.ts";
import { EMBEDDED_STORE, kubernetesStore } from "../../../fleet/ports/resource_store.ts";
import { EmbeddedStore, type EmbeddedStoreOptions } from "../../../fleet/stores/embedded.ts";
import { pause } from "../../../lib/async.ts";
import type { KvBucket } from "../../../lib/bus/port.ts";
import { silentLogger } from "../../../lib/log.ts";
import { BucketGroupSource, deviceSpecGroups } from "../../../operator/cache/group_source.ts";
import { Operator } from "../../../operator/operator.ts";
import { DyingBus } from "../../../testing/fakes/dying_bus.ts";
import type { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import type { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";

export interface OperatorFaults {
  /** It dies at this write, which is applied if the number is even. */
  readonly diesAt?: number;
  /** How far a watch is behind. */
  readonly lagMs?: (bucket: BucketName, filter: string) => number;
  /** A watch delivers nothing until the returned promise resolves, not even that its bucket was lost. */
  readonly stall?: (bucket: BucketName, filter: string) => Promise<void> | undefined;
  /** How long a write takes to arrive. */
  readonly latencyMs?: () => number;
}

interface Setting {
  readonly broker: MemoryBroker;
  readonly clock: FakeClock;
  readonly bounds: LivenessBounds;
  readonly fleetSize: number;
  readonly statusWriteIntervalMs: number;
  readonly storeOptions?: EmbeddedStoreOptions;
  /** Makes the operator take its store for a Kubernetes namespace. */
  readonly namespace?: string | undefined;
  readonly groupSource?: "bucket" | undefined;
}

export async function startOperator(
  { broker, clock, fleetSize, groupSource, namespace, storeOptions, ...timings }: Setting,
  { diesAt = Infinity, lagMs, latencyMs, stall }: OperatorFaults,
) {
  const stopping = new AbortController();
  const connection = broker.connect();
  const bus = new DyingBus(connection, diesAt, diesAt % 2 === 0);
  const delay = async (ms = 0) => ms > 0 && await pause(clock, ms, stopping.signal);
  const bind = bus.bucket.bind(bus);
  bus.bucket = async (name): Promise<KvBucket> => {
    const bucket = await bind(name);
    return {
      ...bucket,
      create: (...args) => delay(latencyMs?.()).then(() => bucket.create(...args)),
      update: (...args) => delay(latencyMs?.()).then(() => bucket.update(...args)),
      delete: (...args) => delay(latencyMs?.()).then(() => bucket.delete(...args)),
      async *watch(filter, ...rest) {
        const behindMs = lagMs?.(name, filter) ?? 0;
        for await (const event of bucket.watch(filter, ...rest)) {
          if (event.kind === "entry" && behindMs > 0) await delay(event.entry.receivedAtMs + behindMs - clock.nowMs());
          const stalled = stall?.(name, filter);
          if (stalled !== undefined) await stalled;
          yield event;
        }
      },
    };
  };
  const operator = new Operator({
    ...timings,
    bus,
    buckets: { specs: BUCKET_SPECS, fleetSize, replicas: 1 },
    store: Object.assign(new EmbeddedStore(await bus.bucket(BUCKETS.resources), storeOptions), {
      id: namespace === undefined ? EMBEDDED_STORE : kubernetesStore(namespace),
    }),
    groups: groupSource === "bucket" ? new BucketGroupSource({ bus, clock, log: silentLogger }) : deviceSpecGroups,
    foreignWriteSettleMs: 2_000,
    log: silentLogger,
    clock,
  });
  const running = operator.run(stopping.signal);
  const stop = async () => {
    stopping.abort();
    await bus.close();
    await running;
  };
  return { bus, connection, operator, stop };
}
