import { BUCKETS } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import { warnOfClearLogin } from "../../lib/bus/transport/clear_login.ts";
import { connectBusWithin } from "../../lib/bus/client/connect.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import { natsAuth, type NatsSettings, type ServerCheck } from "../../lib/bus/nats_settings.ts";
import type { Logger } from "../../lib/log.ts";

const BOUNDS = {
  // Reconnect quickly, because no device can log in while the auth callout is disconnected.
  reconnectMaxMs: 250,
  // Detect a dropped NATS watch quickly, because the auth callout learns of no revoked devices while its watch is down.
  watchHeartbeatMs: 1_000,
};

/**
 * Opens a NATS connection for the auth callout, the service that approves device logins. Retries indefinitely, and logs
 * the connection's state.
 *
 * @param serverCheck How to test that a server reaches its cluster. The default looks up a bucket. That works even in
 * an account without JetStream, because the error reply comes from the cluster's leader
 */
export async function connectCallout(
  nats: NatsSettings,
  log: Logger,
  signal: AbortSignal,
  serverCheck: ServerCheck = BUCKETS.logins,
): Promise<NatsBus> {
  const { servers, user } = nats;
  const bus = await connectBusWithin({
    servers,
    name: "fleet-operator auth-callout",
    auth: natsAuth(nats),
    tls: defined({ caFile: nats.caFile }),
    serverCheck,
    bounds: BOUNDS,
  }, {
    windowMs: Number.MAX_SAFE_INTEGER,
    signal,
    onAttempt: ({ error }) =>
      log.state(`${user} ${error.message}`, "cannot connect to NATS yet", { user, error }, "warn"),
  });
  warnOfClearLogin(bus, log);
  bus.onStatus((status) => {
    if (status.kind === "connected") log.state(`nats ${user}`, "NATS is connected", { user });
    if (status.kind === "disconnected") log.state(`nats ${user}`, "disconnected from NATS", { user }, "warn");
    // Use the message as its own key, so that each distinct error is logged once. `log.state` skips only a line that
    // repeats the previous line with the same key. With one shared key, it would skip nothing when a cluster's servers
    // report different errors in turn.
    if ("message" in status) log.state(status.message, "NATS reported an error", { error: status.message }, "warn");
  });
  return bus;
}
