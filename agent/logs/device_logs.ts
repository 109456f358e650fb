/**
 * Sets up the agent's service that answers requests for the device's logs.
 *
 * @module
 */
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import type { AgentConfig } from "../config.ts";
import type { FormerIds } from "../workloads/former_ids.ts";
import { AgentLines } from "./agent_lines.ts";
import { PodmanOutput } from "./container_output.ts";
import { type HostOutput, hostOutput } from "./host_output.ts";
import { LastWords } from "./last_words.ts";
import { LogService } from "./log_service.ts";
import { hostLinesWithoutSecrets } from "./without_secrets.ts";

interface DeviceLogs {
  /** The agent must log through this logger, so that `service` can serve the agent's own lines. */
  readonly log: Logger;
  readonly service?: LogService;
  /** Saves the last log lines of containers. Call its `save` method before removing a container. */
  readonly lastWords?: LastWords;
}

/**
 * Creates the log service and the logger that feeds it. If logs are disabled, returns only the given logger.
 *
 * @param socket Podman's socket; null when the agent manages no workloads
 * @param home The home folder of the agent's account
 */
export function deviceLogs(
  { deviceId, logLevel, logs, paths }: AgentConfig,
  socket: string | null,
  ports: { readonly clock: Clock; readonly fileSystem: FileSystem; readonly log: Logger },
  formerIds?: FormerIds,
  home?: string,
): DeviceLogs {
  if (!logs.enabled) return { log: ports.log };
  const { clock, fileSystem } = ports;
  const agent = new AgentLines(clock);
  const log = agent.wrapLogger(ports.log, logLevel);
  const fromUpdater = hostOutput(paths.updaterSocket);
  const host: HostOutput = async (query, signal) => {
    const found = await fromUpdater(query, signal);
    if (socket === null || home === undefined) return found;
    // The secrets to redact are read from Podman's storage folder. Assume the default path instead of asking Podman,
    // because the kernel's log is needed most when Podman hangs.
    const storage = `${home}/.local/share/containers/storage`;
    return { ...found, lines: await hostLinesWithoutSecrets(query.log, found.lines, storage, fileSystem) };
  };
  const common = { deviceId, agent, host, clock, log };
  if (socket === null) return { log, service: new LogService({ ...common, containers: null }) };
  const output = new PodmanOutput({ socket, deviceId, formerIds, fileSystem });
  const directory = `${paths.agentStateDirectory}/last-words`;
  const lastWords = new LastWords({ directory, output, fileSystem, clock, log });
  return { log, lastWords, service: new LogService({ ...common, containers: { output, lastWords } }) };
}
