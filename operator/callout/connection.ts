import { BUCKETS } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import { warnOfClearLogin } from "../../lib/bus/transport/clear_login.ts";
import { connectBusWithin } from "../../lib/bus/client/connect.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import { natsAuth, type NatsSettings, type ServerCheck } from "../../lib/bus/nats_settings.ts";
import type { Logger } from "../../lib/log.ts";

const BOUNDS = {
  // No device can log in before the callout is back.
  reconnectMaxMs: 250,
  // A watch that has lost its consumer misses revocations until it notices.
  watchHeartbeatMs: 1_000,
};

/**
 * Opens one of the callout's connections, however long that takes, and logs its state.
 *
 * @param serverCheck The default also suits the account without JetStream, where the cluster's leader answers with an error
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
    // Keyed by the text, because the errors of a cluster's servers alternate.
    if ("message" in status) log.state(status.message, "NATS reported an error", { error: status.message }, "warn");
  });
  return bus;
}
