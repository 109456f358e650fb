/**
 * What the client pays for a snapshot whose bytes are in memory. Ours checks for lost messages and that the snapshot is
 * complete; theirs is a bare subscription of the NATS library, which checks nothing. `snapshot_bench.ts` has a real server.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { API_PREFIX, keySubject, streamName } from "../../contracts/subjects.ts";
import { createAuthenticator } from "../../lib/bus/connection/authenticator.ts";
import { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { Connection } from "../../lib/bus/connection/connection.ts";
import { newConsumerName } from "../../lib/bus/buckets/consumer_name.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { createInbox, logIn } from "../../lib/bus/nats_core.ts";
import { resolveBusOptions } from "../../lib/bus/nats_settings.ts";
import { ServerPool } from "../../lib/bus/connection/server_pool.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { BusTransport } from "../../lib/bus/transport/transport.ts";
import { compare, type Way } from "../measure/comparison.ts";
import { GREETING, ReplayedBucket } from "./support/replayed_bucket.ts";

const BUCKET = BUCKETS.deviceHeartbeat;
const KEYS = 10_000;

/** Does what `connectBus()` does, except that it dials nothing. */
async function connectInMemory(): Promise<BusCore> {
  const options = resolveBusOptions({ servers: ["nats://replay.invalid"], name: "bench", auth: { kind: "none" } });
  const conn = new ReplayedBucket(BUCKET, KEYS, options.consumerNamePrefix);
  const transport = new BusTransport({ conn, greeting: GREETING, encrypted: false, inClear: false });
  const nats = await logIn(transport, {});
  const pool = new ServerPool(options.servers, options.lastRoute, Math.random);
  const connection = new Connection({ server: pool.next(), transport, nats, gotNonce: false }, options);
  return new BusCore({ connection, pool, authenticate: createAuthenticator(options.auth) }, options);
}

async function bySubscription(core: BusCore): Promise<Map<string, Uint8Array>> {
  const values = new Map<string, Uint8Array>();
  const keyStart = keySubject(BUCKET, "").length;
  const done = Promise.withResolvers<void>();
  const config = { name: newConsumerName(core.options.consumerNamePrefix), deliver_subject: createInbox() };
  const subscription = core.connection.subscribe(config.deliver_subject, {
    callback: (_error, { subject, data, reply }) => {
      values.set(subject.slice(keyStart), data);
      // The reply subject ends with the number of messages that are still to come.
      if (reply?.endsWith(".0")) done.resolve();
    },
  });
  await core.apiCall(`${API_PREFIX}.CONSUMER.CREATE.${streamName(BUCKET)}.${config.name}`, { config }, "replay");
  await done.promise;
  subscription.unsubscribe();
  return values;
}

function checked(read: () => Promise<ReadonlyMap<string, unknown>>): Way {
  return {
    run: async () => {
      const { size } = await read();
      if (size !== KEYS) throw new Error(`Cannot measure: ${size} keys came, not ${KEYS}`);
    },
  };
}

const core = await connectInMemory();
const bucket = new NatsBucket(core, BUCKET);

compare({
  group: "snapshot-replay-10k",
  ours: checked(() => snapshotMap(bucket, ">")),
  theirs: { subscription: checked(() => bySubscription(core)) },
});
