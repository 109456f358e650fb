// Prints each device's latest heartbeat, then every new one: heartbeats.js nats://127.0.0.1:4222
// NATS_USER and NATS_PASSWORD give the login.
// deno-lint-ignore-file no-console
import process from "node:process";
import { BUCKETS, decodeBytes, DEVICE_DOCUMENT_MAX_BYTES, heartbeat } from "@nationtech/harmony-fleet/contracts";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";

const { NATS_USER: user, NATS_PASSWORD: pass } = process.env;
const connection = await connect({ servers: process.argv[2], user, pass });
const bucket = await new Kvm(connection).open(BUCKETS.deviceHeartbeat);

// Keys with a dot belong to the operator.
for await (const entry of await bucket.watch({ key: "*", ignoreDeletes: true })) {
  try {
    const { agentVersion, sequence } = decodeBytes(heartbeat, entry.value, DEVICE_DOCUMENT_MAX_BYTES);
    console.log(`${entry.key} runs ${agentVersion}, heartbeat ${sequence}`);
  } catch (error) {
    // One broken device must not end the watch.
    console.error(`${entry.key}: ${error.message}`);
  }
}
