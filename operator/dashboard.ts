/**
 * The command `fleet-operator dashboard` and its configuration file, `dashboard.json`. The dashboard runs as a separate
 * process, so a slow page never delays a rollout, and its NATS login can be read-only.
 *
 * It listens on TCP only. A Unix socket needs permission to write files, and `fleet-operator` drops that permission.
 *
 * @module
 */
import { type Decoded, decodeError, flag, integer, object, oneOf, optional, refined } from "../contracts/core/codec.ts";
import { errorText, isFleetError } from "../contracts/core/errors.ts";
import { absolutePath, shortText } from "../contracts/core/formats.ts";
import { described } from "../contracts/core/schema.ts";
import { HelpDesk } from "../dashboard/model/help_desk.ts";
import { DASHBOARD_POLL_MS } from "../dashboard/model/live_fleet.ts";
import { Dashboard } from "../dashboard/server.ts";
import { fleetOnBus } from "../fleet/access/bus_fleet.ts";
import type { ClusterAccess } from "../fleet/stores/kubernetes/kubeconfig.ts";
import { pause } from "../lib/async.ts";
import { connectBus } from "../lib/bus/client/connect.ts";
import {
  NATS_REQUEST_TIMEOUT_MS,
  natsAuth,
  natsSecretFiles,
  type NatsSettings,
  natsSettings,
} from "../lib/bus/nats_settings.ts";
import { readConfig, readSecretFile, requireSecrets } from "../lib/config/read_config.ts";
import { systemClock } from "../lib/deadline.ts";
import { LOG_LEVELS, type Logger } from "../lib/log.ts";
import { kubernetesSettings } from "./config.ts";
import { LISTEN_HOST_DEFAULT, listenHost } from "./metrics/listener.ts";
import { isLoopbackHost } from "../lib/ip_ranges.ts";

/** The port on which `fleet-operator dashboard` listens by default. */
const DASHBOARD_PORT_DEFAULT = 8_470;
/** The shortest secret that a login proxy may prove itself with. Nothing limits the rate of guesses. */
const PROXY_SECRET_MIN_CHARS = 32;

export const dashboardConfig = refined(
  object({
    nats: natsSettings,
    kubernetes: described(
      "Reads the resources from Kubernetes. The login needs get, list and watch.",
      optional(kubernetesSettings),
    ),
    name: described("The fleet's name in the header. Default: the first server's host.", optional(shortText)),
    host: described(
      `The address to listen on. Default ${LISTEN_HOST_DEFAULT}; anything but loopback needs behindProxy.`,
      optional(listenHost),
    ),
    port: described(
      `The port to listen on. Default ${DASHBOARD_PORT_DEFAULT}. With 0 the system picks one, and the log names it.`,
      optional(integer(0, 65_535)),
    ),
    behindProxy: described(
      "Declares that only your login proxy can reach the port. Without it, requests for other host names get the status 421.",
      optional(flag),
    ),
    helpDesk: described(
      "Offers logs, usage and restarts.",
      optional(object({
        user: described("The NATS user that asks the devices.", shortText),
        passwordFile: described("The file with its password.", absolutePath),
        proxySecretFile: described(
          `The file with the login proxy's secret, of at least ${PROXY_SECRET_MIN_CHARS} characters.`,
          absolutePath,
        ),
      })),
    ),
    requireAccessRules: described(
      "Shuts out everyone without an active access rule, and every request for a page that lacks the login proxy's " +
        "secret. It needs helpDesk.",
      optional(flag),
    ),
    logLevel: described("The lowest level that is logged. Default info.", optional(oneOf(LOG_LEVELS))),
  }),
  (config) => {
    if (config.requireAccessRules && config.helpDesk === undefined) {
      throw decodeError("requireAccessRules", "needs helpDesk, whose proxySecretFile proves people's names");
    }
    if (config.behindProxy || config.host === undefined || isLoopbackHost(config.host)) return config;
    throw decodeError("host", "must be a loopback address unless behindProxy is true, because the page has no login");
  },
);
export type DashboardConfig = Decoded<typeof dashboardConfig>;

/**
 * Loads `dashboard.json` and checks the secret files that it names.
 *
 * @throws {ConfigError} listing every problem
 */
export async function loadDashboardConfig(path: string): Promise<DashboardConfig> {
  const config = await readConfig(path, dashboardConfig);
  const { helpDesk, nats } = config;
  const ofHelpDesk = helpDesk === undefined ? [] : [
    { field: "helpDesk.passwordFile", path: helpDesk.passwordFile },
    { field: "helpDesk.proxySecretFile", path: helpDesk.proxySecretFile, check: checkProxySecret },
  ];
  await requireSecrets(path, [...natsSecretFiles(nats), ...ofHelpDesk]);
  return config;
}

function checkProxySecret(text: string): void {
  const secret = text.trim();
  if (secret.length >= PROXY_SECRET_MIN_CHARS && /^[ -~]+$/.test(secret)) return;
  throw new Error(`must be one line of at least ${PROXY_SECRET_MIN_CHARS} ASCII characters`);
}

function connect(nats: NatsSettings) {
  const { caFile, servers } = nats;
  return connectBus({ servers, name: "fleet-dashboard", auth: natsAuth(nats), ...caFile && { tls: { caFile } } });
}

async function helpDeskOf({ helpDesk, nats }: DashboardConfig, log: Logger) {
  if (helpDesk === undefined) return undefined;
  const { passwordFile, proxySecretFile, user } = helpDesk;
  const logins = { reader: nats, sender: { ...nats, user, passwordFile } };
  const desk = new HelpDesk(user, async (role) => {
    const [key, fields] = [`help desk ${role}`, { user: logins[role].user }];
    try {
      const { core } = await connect(logins[role]);
      log.state(key, "the help desk has connected to NATS", fields);
      return core;
    } catch (error) {
      log.state(key, "the help desk cannot connect to NATS", { ...fields, error: errorText(error) }, "warn");
      throw error;
    }
  });
  return { proxySecret: (await readSecretFile(proxySecretFile)).trim(), desk };
}

/**
 * Serves the dashboard until the signal aborts. Listens before it connects, so that the page can say why NATS is out of
 * reach.
 *
 * @throws {FleetError} `E_LISTEN`
 */
export async function serveDashboard(
  config: DashboardConfig,
  cluster: ClusterAccess | undefined,
  log: Logger,
  signal: AbortSignal,
): Promise<void> {
  const {
    behindProxy = false,
    host = LISTEN_HOST_DEFAULT,
    nats,
    port = DASHBOARD_PORT_DEFAULT,
    requireAccessRules = false,
  } = config;
  const fleetName = config.name || URL.parse(nats.servers[0] ?? "")?.hostname || "fleet";
  const helpDesk = await helpDeskOf(config, log);
  await using _desk = helpDesk?.desk;
  await using dashboard = new Dashboard({ host, port, fleetName, behindProxy, helpDesk, requireAccessRules, log });
  log.info("serving the dashboard", { host, port: dashboard.port });
  while (!signal.aborted) {
    try {
      await using open = new AsyncDisposableStack();
      const bus = await connect(nats);
      open.defer(() => bus.close());
      const closed = new AbortController();
      bus.onStatus(({ kind }) => kind === "closed" && closed.abort());
      const fleet = await fleetOnBus(bus, { cluster, timeoutMs: NATS_REQUEST_TIMEOUT_MS });
      open.defer(() => fleet.close());
      log.state("connect", "reading the fleet", {});
      await dashboard.show(fleet, AbortSignal.any([signal, closed.signal]), bus);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      dashboard.waitingFor = errorText(error);
      log.state("connect", "cannot read the fleet yet", { error: errorText(error) }, "warn");
    }
    await pause(systemClock, DASHBOARD_POLL_MS, signal);
  }
}
