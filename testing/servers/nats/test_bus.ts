/**
 * A bus for tests: short times, and the requests that the port does not have.
 *
 * @module
 */
import { type JetStreamManager, jetstreamManager } from "@nats-io/jetstream";
import type { BucketName } from "../../../contracts/buckets.ts";
import { streamName } from "../../../contracts/subjects.ts";
import { AdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import type { BusBounds, BusOptions } from "../../../lib/bus/nats_settings.ts";
import type { NatsServer } from "./nats_server.ts";

/** Times that keep a fault test short and leave a loaded machine room. */
export const TEST_BOUNDS: Partial<BusBounds> = {
  connectTimeoutMs: 5_000,
  requestTimeoutMs: 5_000,
  reconnectMinMs: 20,
  reconnectMaxMs: 200,
  watchHeartbeatMs: 1_000,
};

/** For a watch that no fault hits. Shorter heartbeats cost CPU, and a busy server's pause would restart the watch. */
export const STEADY_WATCH = { watchHeartbeatMs: 2_500 };

/** A bus that can also inspect and delete streams and consumers. */
export class TestBus extends AdminBus {
  manager(): Promise<JetStreamManager> {
    return jetstreamManager(this.core.connection, { checkAPI: false });
  }

  /** For a client that will be kicked. It would keep dialing. */
  withoutReconnect(): this {
    this.onStatus(({ kind }) => kind === "disconnected" && void this.close());
    return this;
  }

  async deleteBucket(name: BucketName): Promise<void> {
    const { streams } = await this.manager();
    await streams.delete(streamName(name));
  }

  /** Gives a bucket the configuration that operators of the first release create. */
  async stopRepublishing(name: BucketName): Promise<void> {
    const { streams } = await this.manager();
    const { republish: _republish, consumer_limits: _mark, ...config } = (await streams.info(streamName(name))).config;
    await this.core.apiCall(`$JS.API.STREAM.UPDATE.${config.name}`, config, "stop republishing");
  }

  async consumerNames(bucket: BucketName): Promise<string[]> {
    const { consumers } = await this.manager();
    return await Array.fromAsync(consumers.list(streamName(bucket)), ({ name }) => name);
  }
}

/** Options for a server of {@link startNatsServer}. */
export function testBusOptions(server: Pick<NatsServer, "url">, changes: Partial<BusOptions> = {}): BusOptions {
  const { bounds, ...rest } = changes;
  return {
    servers: [server.url],
    name: "test",
    auth: { kind: "none" },
    ...rest,
    bounds: { ...TEST_BOUNDS, ...bounds },
  };
}

/** Connects. */
export async function openTestBus(
  server: Pick<NatsServer, "url">,
  changes: Partial<BusOptions> = {},
): Promise<TestBus> {
  return new TestBus(await connectBus(testBusOptions(server, changes)));
}
