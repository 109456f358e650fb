import { BUCKETS } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import { warnOfClearLogin } from "../../lib/bus/transport/clear_login.ts";
import { connectBusWithin } from "../../lib/bus/client/connect.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import { natsAuth, type NatsSettings, type ServerCheck } from "../../lib/bus/nats_settings.ts";
import type { Logger } from "../../lib/log.ts";

const BOUNDS = {
  // Reconnect quickly: this service approves logins for NATS, so no device can log in while it is disconnected.
  reconnectMaxMs: 250,
  // Detect a dropped NATS watch quickly, because this service does not learn of revoked devices while its watch is
  // down.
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
    // `log.state` skips a line that repeats the previous one with the same key, so each message is its own key. With a
    // shared key, nothing would be skipped when a cluster's servers report different errors in turn.
    if ("message" in status) log.state(status.message, "NATS reported an error", { error: status.message }, "warn");
  });
  return bus;
}
