/**
 * `fleet-operator`: see {@link HELP_TEXT} for its command line and exit codes.
 *
 * @module
 */
import { BUILD_FORM, BUILD_VERSION } from "../contracts/core/build_info.ts";
import { errorText } from "../contracts/core/errors.ts";
import { AdminBus } from "../lib/bus/admin/admin_bus.ts";
import { connectBusWithin } from "../lib/bus/client/connect.ts";
import { type BusOptions, natsAuth } from "../lib/bus/nats_settings.ts";
import type { Bus, BusAdmin } from "../lib/bus/port.ts";
import { ConfigError } from "../lib/config/read_config.ts";
import { createLogger, type Logger } from "../lib/log.ts";
import { EXIT_CODES, runCommandLine } from "../lib/program.ts";
import { Callout } from "./callout/callout.ts";
import { loadCalloutConfig } from "./callout/config.ts";
import { HELP_TEXT, type Invocation, parseCommandLine } from "./command_line.ts";
import { clusterOf, loadConfig, type OperatorConfig } from "./config.ts";
import { loadDashboardConfig, serveDashboard } from "./dashboard.ts";
import { runOperator } from "./run_operator.ts";
import { logStatesMax } from "./runtime/documents.ts";

/** The operator keeps trying to connect for as long as it takes. */
const FOREVER_MS = Number.MAX_SAFE_INTEGER;

function busOptions({ bounds, nats }: OperatorConfig): BusOptions {
  return {
    servers: nats.servers,
    name: "fleet-operator",
    auth: natsAuth(nats),
    ...(nats.caFile === undefined ? {} : { tls: { caFile: nats.caFile } }),
    bounds: {
      connectTimeoutMs: bounds.natsConnectTimeoutMs,
      requestTimeoutMs: bounds.natsRequestTimeoutMs,
      reconnectMinMs: bounds.natsReconnectMinMs,
      reconnectMaxMs: bounds.natsReconnectMaxMs,
      pingIntervalMs: bounds.natsPingIntervalMs,
    },
  };
}

function print(text: string): void {
  const bytes = new TextEncoder().encode(text);
  for (let written = 0; written < bytes.length;) written += Deno.stdout.writeSync(bytes.subarray(written));
}

async function connect(config: OperatorConfig, log: Logger, signal: AbortSignal): Promise<Bus & BusAdmin> {
  const bus = await connectBusWithin(busOptions(config), {
    windowMs: FOREVER_MS,
    signal,
    onAttempt: ({ error }) => {
      log.state("connect", "cannot connect to NATS yet", { step: error.step, error: errorText(error) }, "warn");
    },
  });
  return new AdminBus(bus);
}

function failToLoad(error: unknown, log: Logger): never {
  if (error instanceof ConfigError) {
    for (const problem of error.problems) log.error("configuration problem", { problem });
  }
  throw error;
}

/**
 * Revokes Deno's permission to start subprocesses, which an attacker could use to escape the sandbox. The permission is
 * needed only for a kubeconfig's exec plugin.
 */
function forbidSubprocesses(): void {
  Deno.permissions.revokeSync({ name: "run" });
}

async function runCallout(configPath: string, startLog: Logger, signal: AbortSignal): Promise<number> {
  forbidSubprocesses();
  const config = await loadCalloutConfig(configPath).catch((error) => failToLoad(error, startLog));
  const log = createLogger({ level: config.logLevel ?? "info", fields: { program: "fleet-operator auth-callout" } });
  await new Callout(config, log).run(signal);
  return EXIT_CODES.ok;
}

async function runDashboard(configPath: string, startLog: Logger, signal: AbortSignal): Promise<number> {
  const config = await loadDashboardConfig(configPath).catch((error) => failToLoad(error, startLog));
  const cluster = await clusterOf(config);
  if (cluster?.exec === undefined) forbidSubprocesses();
  const log = createLogger({ level: config.logLevel ?? "info", fields: { program: "fleet-operator dashboard" } });
  await serveDashboard(config, cluster, log, signal);
  return EXIT_CODES.ok;
}

async function run(configPath: string, observe: boolean, startLog: Logger, signal: AbortSignal): Promise<number> {
  const config = await loadConfig(configPath).catch((error) => failToLoad(error, startLog));
  const cluster = await clusterOf(config);
  if (cluster?.exec === undefined) forbidSubprocesses();
  const statesMax = logStatesMax(config.fleetSize);
  const log = createLogger({ level: config.logLevel, fields: { program: "fleet-operator" }, statesMax });
  try {
    await runOperator({
      config,
      cluster,
      observe: observe ? (line) => print(`${line}\n`) : undefined,
      backupStamp: Deno.env.get("FLEET_BACKUP_STAMP"),
      observeOnRestoreHold: (line) => print(`${line}\n`),
      connect: (ending) => connect(config, log, ending),
      log,
    }, signal);
  } catch (error) {
    // Being stopped before NATS was reached is a normal exit.
    if (!signal.aborted || error !== signal.reason) throw error;
  }
  return EXIT_CODES.ok;
}

async function main(invocation: Invocation, log: Logger, signal: AbortSignal): Promise<number> {
  if (invocation.kind !== "auth-callout") Deno.permissions.revokeSync({ name: "write" });
  switch (invocation.kind) {
    case "help":
      print(HELP_TEXT);
      return EXIT_CODES.ok;
    case "version":
      print(`fleet-operator ${BUILD_VERSION} (${BUILD_FORM})\n`);
      return EXIT_CODES.ok;
    case "auth-callout":
      return await runCallout(invocation.configPath, log, signal);
    case "dashboard":
      return await runDashboard(invocation.configPath, log, signal);
    case "run":
      return await run(invocation.configPath, invocation.observe, log, signal);
  }
}

if (import.meta.main) {
  const log = createLogger({ fields: { program: "fleet-operator" } });
  runCommandLine({
    name: "fleet-operator",
    args: Deno.args,
    log,
    parse: parseCommandLine,
    isService: ({ kind }) => kind !== "help" && kind !== "version",
    main: (invocation, signal) => main(invocation, log, signal),
  });
}
