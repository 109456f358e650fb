/**
 * Opens buckets with `@nats-io/kv`, for the tests and benchmarks that compare that package with ours.
 *
 * @module
 */
import type { JetStreamClient } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import type { NatsConnection } from "@nats-io/nats-core";

/** The package's bucket manager. npm's newest `@nats-io/kv` is typed against an earlier `nats-core` than ours. */
export function officialBuckets(client: NatsConnection | JetStreamClient): Kvm {
  return new Kvm(client as unknown as ConstructorParameters<typeof Kvm>[0]);
}
