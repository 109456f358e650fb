/**
 * `fleet-agent`: the agent of one device. See {@link HELP_TEXT} for its command line and exit codes.
 *
 * @module
 */
import { defined } from "../contracts/core/defined.ts";
import { SOCKET_MESSAGE_MAX_BYTES } from "../contracts/core/limits.ts";
import { formatReadinessStatus } from "../contracts/devices/readiness.ts";
import { askCallout } from "../lib/bus/client/ask_callout.ts";
import { connectBus, connectBusWithin } from "../lib/bus/client/connect.ts";
import { type BusAuth, type BusOptions, natsAuth } from "../lib/bus/nats_settings.ts";
import { writeAll } from "../lib/byte_io.ts";
import { ConfigError } from "../lib/config/read_config.ts";
import { systemClock } from "../lib/deadline.ts";
import { osFileSystem } from "../lib/durable/os_file_system.ts";
import { acquireLock } from "../lib/durable/process_lock.ts";
import { readServiceKey, requestToken } from "../lib/identity/token_request.ts";
import { createLogger, type Logger, silentLogger } from "../lib/log.ts";
import { keepMemoryTrimmed, trimMemory } from "../lib/memory_trim.ts";
import { printableJsonLine } from "../lib/printable.ts";
import { EXIT_CODES, runCommandLine } from "../lib/program.ts";
import { type Notifier, notifierFromEnvironment } from "../lib/systemd/notify.ts";
import { exchange } from "../lib/unix_exchange.ts";
import { HELP_TEXT, type Invocation, parseCommandLine } from "./command_line.ts";
import { type AgentConfig, loadConfig } from "./config.ts";
import { awaitJoining, type HostPorts } from "./lifecycle/await_joining.ts";
import type { Connector } from "./lifecycle/connect_nats.ts";
import { GuardStatusFile } from "./lifecycle/guard_status.ts";
import { JoinInventory } from "./lifecycle/join_inventory.ts";
import { Joining, memberAuth } from "./lifecycle/joining.ts";
import { JoiningFiles, type Member } from "./lifecycle/joining_files.ts";
import { type AgentOptions, runAgent } from "./lifecycle/run_agent.ts";
import { storedRoute } from "./lifecycle/last_route.ts";
import { runSelfTestChecks } from "./lifecycle/self_test_run.ts";
import type { AgentPorts } from "./lifecycle/session.ts";
import { TokenKeeper } from "./lifecycle/token_keeper.ts";
import { watchdogIntervalMs } from "./lifecycle/watchdog.ts";
import { PodmanOutput } from "./logs/container_output.ts";
import { deviceLogs } from "./logs/device_logs.ts";
import type { LastWords } from "./logs/last_words.ts";
import { AddressBook } from "./moving/address_book.ts";
import { PodmanEngine } from "./podman/engine/podman_engine.ts";
import { PodmanExec } from "./podman/exec/podman_exec.ts";
import { systemdFreezer } from "./podman/disk/container_freezer.ts";
import { DiskReserve } from "./podman/disk/disk_reserve.ts";
import { ReserveLoans } from "./podman/disk/reserve_loans.ts";
import { measurePodmanSpace } from "./podman/disk/podman_space.ts";
import { podmanUserFiles } from "./podman/registry/podman_user_files.ts";
import type { ContainerEngine } from "./podman/port.ts";
import { type DeviceFacts, readDeviceFacts } from "./reporting/device_info.ts";
import { readHostSettings } from "./reporting/host_settings.ts";
import { SupportService } from "./support/support_service.ts";
import { type UpdaterClient, updaterClient } from "./upgrade/updater_client.ts";
import { FormerIds } from "./workloads/former_ids.ts";

/** The agent's configuration file, plus any newer server addresses that the device has learned. */
interface Settings extends AgentConfig {
  readonly book: AddressBook;
}

async function loadSettings(configPath: string, log: Logger): Promise<Settings> {
  // A typo in the configuration does not stop the agent, but must not go unnoticed.
  const config = await loadConfig(configPath, (problem) => log.warn("ignoring an unknown setting", { problem }));
  return { ...config, book: await AddressBook.open(osFileSystem, config.paths.agentStateDirectory, config.nats, log) };
}

function busOptions(config: Settings, name: string, auth: BusAuth, endpoints = config.book.endpoints): BusOptions {
  const { bounds, deviceId } = config;
  const { servers, ...trust } = endpoints;
  return {
    servers,
    name,
    auth,
    deviceId,
    lastRoute: storedRoute(config.paths.agentStateDirectory),
    tls: defined(trust),
    bounds: {
      connectTimeoutMs: bounds.natsConnectTimeoutMs,
      requestTimeoutMs: bounds.natsRequestTimeoutMs,
      reconnectMinMs: bounds.natsReconnectMinMs,
      reconnectMaxMs: bounds.natsReconnectMaxMs,
      pingIntervalMs: bounds.natsPingIntervalMs,
      watchHeartbeatMs: bounds.natsWatchHeartbeatMs,
    },
  };
}

function connector(config: Settings, name: string, auth: BusAuth, changes: Partial<BusOptions> = {}): Connector {
  return (window) =>
    connectBusWithin({ ...busOptions(config, `${name} ${config.deviceId}`, auth), ...changes }, window);
}

/** The NATS credentials from the configuration, for a device that does not use a join token. */
function configuredAuth({ nats }: AgentConfig, tokens: TokenKeeper | null): BusAuth {
  return tokens === null ? natsAuth(nats) : { kind: "token-source", source: tokens };
}

function joiningOf(config: Settings, facts: DeviceFacts, notifier: Notifier, log: Logger): Joining | null {
  if (config.join === undefined) return null;
  const machine = new JoinInventory(updaterOf(config), systemClock);
  return new Joining({
    fleetId: config.join.fleetId,
    files: new JoiningFiles(osFileSystem, config.paths),
    ask: async (login, signal) => {
      const inventory = { ...await machine.read(signal), ...readHostSettings(config.root, facts.hostName) };
      const auth = { ...login, credential: { ...login.credential, inventory } };
      return await askCallout({ ...busOptions(config, "fleet-agent joining", auth), auth }, signal);
    },
    onKeptOut: (problem) => void notifier.notify({ status: formatReadinessStatus("nats", problem) }),
    bootId: facts.bootId,
    bounds: config.bounds,
    clock: systemClock,
    log,
    random: Math.random,
  });
}

/**
 * Creates the object that fetches and renews the device's access tokens. Returns null if the configuration names no
 * token issuer (`identity`).
 *
 * @param directory Where the token is stored, if anywhere
 */
function tokensOf({ deviceId, identity }: AgentConfig, log: Logger, directory: string | null): TokenKeeper | null {
  if (identity === undefined) return null;
  return new TokenKeeper({
    request: async (signal) => requestToken(identity, await readServiceKey(identity.keyFile), Date.now(), signal),
    store: directory === null ? null : { fileSystem: osFileSystem, directory, owner: `${deviceId} ${identity.issuer}` },
    clock: systemClock,
    log,
    random: Math.random,
  });
}

function updaterOf({ paths }: AgentConfig, agentVersion?: string): UpdaterClient {
  return updaterClient(
    (document, timeoutMs, signal) =>
      exchange(paths.updaterSocket, document, { timeoutMs, maxBytes: SOCKET_MESSAGE_MAX_BYTES, signal }),
    agentVersion,
  );
}

function podmanSocket({ podman }: AgentConfig): string | null {
  return podman && (podman.socket ?? `/run/user/${Deno.uid()}/podman/podman.sock`);
}

function loansOf(config: AgentConfig, log: Logger): ReserveLoans {
  const reserve = new DiskReserve(`${config.paths.agentStateDirectory}/reserved-space`);
  const freezer = systemdFreezer(`${config.root}/run/user/${Deno.uid()}`);
  return new ReserveLoans({ reserve, freezer, clock: systemClock, log });
}

/**
 * Creates the client for Podman. Returns null if this agent manages no containers.
 *
 * @param parts Access to saved container logs (`lastWords`) and to reserved disk space (`loans`). The self-test of a
 * new agent omits it, because the running agent is still using those logs and that space
 */
function engineOf(
  config: AgentConfig,
  log: Logger,
  parts?: { lastWords: LastWords | undefined; loans: ReserveLoans; commands: PodmanExec | undefined },
): ContainerEngine | null {
  const socket = podmanSocket(config);
  if (socket === null) return null;
  const folder = `${config.paths.agentStateDirectory}/downloads`;
  const userFiles = podmanUserFiles(config.root, Deno.env.get("HOME"), Deno.uid());
  const downloads = { folder, userFiles, clock: systemClock, log, onPullEnded: trimMemory };
  // A Podman behind a custom socket may be unable to read the agent's files.
  const hostsFolder = config.podman?.socket === undefined ? `${config.paths.agentStateDirectory}/hosts` : undefined;
  const transferFolder = `${config.paths.agentStateDirectory}/transfer`;
  return new PodmanEngine(socket, { ...config.podman, ...parts, downloads, hostsFolder, transferFolder });
}

function formerIdsOf({ deviceId, paths, podman, root }: AgentConfig, log: Logger): Promise<FormerIds> {
  // Other agents may be using the same Podman if this device is simulated (`root` is set) or has a custom socket.
  const isOnlyAgent = root === "" && podman?.socket === undefined;
  const path = `${paths.agentStateDirectory}/device-ids.json`;
  return FormerIds.open({ deviceId, isOnlyAgent, fileSystem: osFileSystem, path, log });
}

function startsFrom(text: string | undefined): number | undefined {
  return text !== undefined && /^[1-9][0-9]{0,8}$/.test(text) ? Number(text) : undefined;
}

function print(text: string): Promise<void> {
  return writeAll(Deno.stdout, new TextEncoder().encode(text));
}

async function runSelfTest(
  { configPath, kind }: Extract<Invocation, { kind: "self-test" | "test-login" }>,
  facts: DeviceFacts,
  startLog: Logger,
  signal: AbortSignal,
): Promise<number> {
  let member: Member | null = null;
  let config: Settings;
  const report = await runSelfTestChecks({
    facts,
    ...kind === "test-login" ? { isLoginOnly: true, log: startLog } : {},
    clock: systemClock,
    loadConfig: async () => {
      config = await loadSettings(configPath, startLog);
      if (config.join === undefined) return config;
      member = await new JoiningFiles(osFileSystem, config.paths).readMember(config.join.fleetId);
      if (member === null) throw new ConfigError(configPath, ["join: the device has not joined yet"], "environment");
      return config = { ...config, deviceId: member.deviceId };
    },
    // The self-test requests a new access token instead of using the stored one. Otherwise a release that cannot get a
    // token would pass the test, and the device would be locked out hours later, when the stored token expires.
    connector: () => {
      const auth = member ? memberAuth(member) : configuredAuth(config, tokensOf(config, silentLogger, null));
      // The self-test must write nothing to disk. The object from `storedRoute()` has a setter that saves whether the
      // agent reached NATS over WebSocket. Spreading the object keeps its value, and drops that setter.
      const lastRoute = { ...storedRoute(config.paths.agentStateDirectory) };
      return connector(config, "fleet-agent self-test", auth, { lastRoute });
    },
    updater: (config) => updaterOf(config),
    engine: (config) => engineOf(config, startLog),
  }, signal);
  await print(printableJsonLine(report));
  return report.passed ? EXIT_CODES.ok : EXIT_CODES.failed;
}

async function run(configPath: string, facts: DeviceFacts, startLog: Logger, signal: AbortSignal): Promise<number> {
  void keepMemoryTrimmed(systemClock, signal);
  const notifier = notifierFromEnvironment();
  let config: Settings;
  try {
    await notifier.notify({ status: formatReadinessStatus("config", `reading ${configPath}`) });
    config = await loadSettings(configPath, startLog);
  } catch (error) {
    if (error instanceof ConfigError) {
      for (const problem of error.problems) startLog.error("configuration problem", { problem });
      await notifier.notify({ status: formatReadinessStatus("config", error.message) });
      // An `environment` error lies with the device, so a later start can succeed. For example, the configuration can
      // name a secret file that another service has not written yet.
      if (error.failureClass === "environment") return EXIT_CODES.environment;
    }
    throw error;
  }
  const host: HostPorts = {
    clock: systemClock,
    log: createLogger({ level: config.logLevel, fields: { program: "fleet-agent" } }),
    notifier,
    client: updaterOf(config, facts.version),
    lock: acquireLock,
    fileSystem: osFileSystem,
    watchdogMs: watchdogIntervalMs(
      { usec: Deno.env.get("WATCHDOG_USEC"), pid: Deno.env.get("WATCHDOG_PID") },
      Deno.pid,
    ),
  };
  const guardStatus = new GuardStatusFile(osFileSystem, config.root, host.log);
  await guardStatus.update({ isReady: false });
  using joining = joiningOf(config, facts, notifier, host.log);
  const ready = new AbortController();
  try {
    if (joining !== null) {
      const starting = AbortSignal.any([signal, ready.signal]);
      config = { ...config, deviceId: await awaitJoining(joining, config.paths, host, starting) };
    }
    await runWithId({ config, facts, onReady: () => ready.abort() }, { ...host, guardStatus }, joining, signal);
  } catch (error) {
    if (error !== signal.reason) throw error;
  } finally {
    ready.abort();
  }
  notifier.close();
  return EXIT_CODES.ok;
}

async function runWithId(
  options: Omit<AgentOptions, "ports"> & { readonly config: Settings },
  host: HostPorts & Pick<AgentPorts, "guardStatus">,
  joining: Joining | null,
  signal: AbortSignal,
): Promise<void> {
  const { config } = options;
  const formerIds = await formerIdsOf(config, host.log);
  const socket = podmanSocket(config);
  const { log, ...logs } = deviceLogs(config, socket, host, formerIds, Deno.env.get("HOME"));
  using tokens = tokensOf(config, log, config.paths.agentStateDirectory);
  const login = joining && memberAuth(joining.member);
  const auth = login ? { ...login, source: joining } : configuredAuth(config, tokens);
  await using loans = loansOf(config, log);
  const { deviceId, root } = config;
  const containers = socket === null ? null : {
    own: new PodmanOutput({ socket, deviceId, formerIds, fileSystem: host.fileSystem }),
    exec: new PodmanExec(socket),
  };
  const ports: AgentPorts = {
    ...host,
    log,
    connect: connector(config, "fleet-agent", auth),
    moves: {
      book: config.book,
      // Try new server addresses on a separate connection. Prefer `login` to `auth`, which shares the main connection's
      // pause after refused logins. With `auth`, a refusal at a new address would delay the main connection too.
      connect: (endpoints, signal) =>
        connectBus(busOptions(config, "fleet-agent trying a move", login ?? auth, endpoints), signal),
    },
    tokens,
    engine: engineOf(config, log, { lastWords: logs.lastWords, loans, commands: containers?.exec }),
    podmanSpace: socket === null
      ? undefined
      : () => loans.retryWithRoom(() => measurePodmanSpace(socket), { isRoutine: true }),
    formerIds,
    logs: logs.service,
    supportService: new SupportService({ deviceId, root, containers, clock: host.clock, log }),
    random: Math.random,
    restarts: startsFrom(Deno.env.get("FLEET_AGENT_STARTS")),
  };
  await runAgent({ ...options, ports, joining }, signal);
}

async function main(invocation: Invocation, startLog: Logger, signal: AbortSignal): Promise<number> {
  if (invocation.kind === "help") {
    await print(HELP_TEXT);
    return EXIT_CODES.ok;
  }
  const facts = await readDeviceFacts(Deno.env.get("FLEET_AGENT_BOOT_ID"));
  if (invocation.kind === "version") {
    await print(`fleet-agent ${facts.version} (${facts.arch}, ${facts.form})\n`);
    return EXIT_CODES.ok;
  }
  return invocation.kind === "run"
    ? await run(invocation.configPath, facts, startLog, signal)
    : await runSelfTest(invocation, facts, startLog, signal);
}

if (import.meta.main) {
  const log = createLogger({ fields: { program: "fleet-agent" } });
  runCommandLine({
    name: "fleet-agent",
    args: Deno.args,
    log,
    parse: parseCommandLine,
    isService: ({ kind }) => kind === "run",
    main: (invocation, signal) => main(invocation, log, signal),
  });
}
