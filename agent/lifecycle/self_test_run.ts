/**
 * `fleet-agent --self-test`: runs the startup checks with the real configuration while the live agent keeps working. It
 * takes no lock, starts no loop, and publishes and changes nothing.
 *
 * @module
 */
import type { SelfTestCheck, SelfTestReport } from "../../contracts/releases/agent_upgrade.ts";
import { desiredStateFilter, deviceKey, generationKey } from "../../contracts/buckets.ts";
import { errorText, type FailureClass, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { SOCKET_STATUS_TIMEOUT_MS } from "../../contracts/core/limits.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import type { Clock } from "../../lib/deadline.ts";
import { type Logger, silentLogger } from "../../lib/log.ts";
import { silentNotifier } from "../../lib/systemd/notify.ts";
import type { AgentConfig } from "../config.ts";
import type { ContainerEngine } from "../podman/port.ts";
import type { DeviceFacts } from "../reporting/device_info.ts";
import type { UpdaterClient } from "../upgrade/updater_client.ts";
import { type AgentBuckets, clockProblem, connectNats, type Connector, openBuckets } from "./connect_nats.ts";
import { ReadinessReporter, RetryWindow, StartupError } from "./readiness.ts";

interface SelfTestPorts {
  readonly facts: Pick<DeviceFacts, "version" | "arch" | "form">;
  /** If true, the self-test runs only {@link LOGIN_CHECKS}, to find out whether the device can log in. */
  readonly isLoginOnly?: boolean;
  /** Logs why a check is being retried, which can go on for minutes. By default, nothing is logged. */
  readonly log?: Logger;
  readonly clock: Clock;
  readonly loadConfig: () => Promise<AgentConfig>;
  readonly connector: (config: AgentConfig) => Connector;
  readonly updater: (config: AgentConfig) => UpdaterClient;
  /** Creates the container engine. Returns null when the agent manages no workloads. */
  readonly engine: (config: AgentConfig) => ContainerEngine | null;
}

/** The values that one check of the self-test produces and later checks need, such as the configuration. */
interface Context {
  config?: AgentConfig;
  window?: RetryWindow;
  bus?: Bus;
  buckets?: AgentBuckets;
}

/** The outcome of a check. Undefined if the check passed. */
type Result = Pick<SelfTestCheck, "result" | "reason"> | void;

interface Check {
  readonly name: string;
  /** Checks that must have passed first. */
  readonly needs: readonly string[];
  run(context: Context, ports: SelfTestPorts, signal: AbortSignal): Promise<Result>;
}

function need<T>(value: T | undefined): T {
  if (value === undefined) throw new Error("a check ran without its prerequisite");
  return value;
}

/** The checks of the self-test, in startup order. */
const CHECKS: readonly Check[] = [
  {
    name: "config",
    needs: [],
    async run(context, { loadConfig }) {
      context.config = await loadConfig();
    },
  },
  {
    name: "podman",
    needs: ["config"],
    async run(context, { engine }, signal) {
      const podman = engine(need(context.config));
      if (podman === null) return { result: "skipped", reason: "Podman is not enabled" };
      await podman.version(signal);
      return undefined;
    },
  },
  {
    name: "clock",
    needs: [],
    run(_context, { clock }) {
      const problem = clockProblem(clock.nowMs());
      return problem === null ? Promise.resolve() : Promise.reject(problem);
    },
  },
  { name: "nats", needs: ["config"], run: checkNats },
  {
    name: "buckets",
    needs: ["nats"],
    async run(context, _ports, signal) {
      const open = () => openBuckets(need(context.bus));
      context.buckets = await need(context.window).retry("buckets", open, signal, RETRY_CODES);
    },
  },
  { name: "keys", needs: ["buckets"], run: readKeys },
  {
    name: "updater",
    needs: ["config"],
    async run(context, { updater }, signal) {
      await updater(need(context.config)).status(SOCKET_STATUS_TIMEOUT_MS, signal);
    },
  },
  { name: "snapshot", needs: ["buckets"], run: checkSnapshot },
];

const LOGIN_CHECKS = CHECKS.filter(({ name }) => name === "config" || name === "nats");

async function checkNats(context: Context, ports: SelfTestPorts, signal: AbortSignal): Promise<void> {
  const config = need(context.config);
  const reporter = new ReadinessReporter(silentNotifier, ports.log ?? silentLogger);
  const { natsRetryWindowMs: windowMs, startupRetryMs: pauseMs } = config.bounds;
  const window = context.window = new RetryWindow({ windowMs, pauseMs, clock: ports.clock, reporter });
  const connect = ports.connector(config);
  context.bus = await connectNats({ connect, window, reporter, clock: ports.clock }, signal);
}

/** Checks that NATS allows the device to read its own documents, whether or not they exist. */
async function readKeys(context: Context, _ports: SelfTestPorts, signal: AbortSignal): Promise<void> {
  const { deviceId } = need(context.config);
  const { desiredState, deviceInfo, upgradeIntent, upgradeStatus } = need(context.buckets);
  const read = () =>
    Promise.all([
      desiredState.get(generationKey(deviceId)),
      deviceInfo.get(deviceKey(deviceId)),
      upgradeIntent.get(deviceKey(deviceId)),
      upgradeStatus.get(deviceKey(deviceId)),
    ]);
  await need(context.window).retry("buckets", read, signal, RETRY_CODES);
}

/** Temporary errors that the self-test retries. Failing on one would reject a good release and waste its download. */
const RETRY_CODES = [
  "E_BUS_CONSUMER_LIMIT",
  // The next two errors occur while a NATS cluster elects a leader, or if it has put our consumer on a server that is
  // down.
  "E_BUS_NO_LEADER",
  "E_BUS_TIMEOUT",
  // The next two errors occur when the connection breaks. For example, NATS disconnects a device that receives a large
  // key listing too slowly. The retry avoids that by using flow control.
  "E_BUS_SNAPSHOT_INCOMPLETE",
  "E_BUS_UNREACHABLE",
];

/**
 * Checks that the device can list its desired state, which needs a NATS consumer.
 *
 * Hitting the server's consumer limit does not fail the check. Older agents may be using up the consumers, and a
 * failure would block the upgrade that frees them. The new agent must still load its desired state before it tells
 * systemd that it is ready.
 */
async function checkSnapshot(context: Context, _ports: SelfTestPorts, signal: AbortSignal): Promise<Result> {
  const { desiredState } = need(context.buckets);
  // List the keys without their values, to save traffic. `readKeys` has already tested the permission to read values.
  const keys = desiredState.withoutValues?.() ?? desiredState;
  const take = () => snapshotMap(keys, desiredStateFilter(need(context.config).deviceId));
  try {
    await need(context.window).retry("snapshot", take, signal, RETRY_CODES);
    return undefined;
  } catch (error) {
    if (!(error instanceof StartupError) || !isFleetError(error.cause, "E_BUS_CONSUMER_LIMIT")) throw error;
    return { result: "skipped", reason: bounded(error.message) };
  }
}

/** Decides what to blame for a failed check: the environment if the error says so, and otherwise this agent version. */
function classOf(error: unknown): FailureClass {
  return isFleetError(error) && error.failureClass === "environment" ? "environment" : "version";
}

function reasonOf(error: unknown): string {
  const step = error instanceof StartupError && error.step !== "nats" ? `${error.step}: ` : "";
  return bounded(`${step}${errorText(error)}`.toWellFormed());
}

async function runCheck(
  check: Check,
  context: Context,
  failed: ReadonlySet<string>,
  ports: SelfTestPorts,
  signal: AbortSignal,
): Promise<SelfTestCheck> {
  const { name } = check;
  const missing = check.needs.find((need) => failed.has(need));
  if (missing !== undefined) {
    return { name, result: "skipped", reason: `the ${missing} check did not pass`, durationMs: 0 };
  }
  const startedMs = ports.clock.monotonicMs();
  const durationMs = () => Math.round(ports.clock.monotonicMs() - startedMs);
  try {
    const result = await check.run(context, ports, signal);
    return { name, result: "ok", durationMs: durationMs(), ...result };
  } catch (error) {
    signal.throwIfAborted();
    return { name, result: "failed", reason: reasonOf(error), failureClass: classOf(error), durationMs: durationMs() };
  }
}

/** Runs the checks, skipping those whose prerequisites failed. */
export async function runSelfTestChecks(ports: SelfTestPorts, signal: AbortSignal): Promise<SelfTestReport> {
  const context: Context = {};
  const checks: SelfTestCheck[] = [];
  const missing = new Set<string>();
  try {
    for (const check of ports.isLoginOnly ? LOGIN_CHECKS : CHECKS) {
      const done = await runCheck(check, context, missing, ports, signal);
      checks.push(done);
      if (done.result === "failed" || (done.result === "skipped" && check.needs.some((name) => missing.has(name)))) {
        missing.add(check.name);
      }
    }
  } finally {
    await context.bus?.close();
  }
  const { version, arch, form } = ports.facts;
  return {
    schema: 1,
    version,
    arch,
    ...(form === "source" ? {} : { form }),
    passed: checks.every(({ result }) => result !== "failed"),
    checks,
  };
}
