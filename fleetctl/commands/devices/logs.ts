/**
 * `fleetctl logs`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { HOST_LOGS } from "../../../contracts/containers/logs.ts";
import type { RestartTarget } from "../../../contracts/history/restart.ts";
import {
  type LogsOptions,
  logsOptionsProblem,
  parseTail,
  parseTime,
  TAIL_DEFAULT,
} from "../../../fleet/requests/log_options.ts";
import { showLogs } from "../../../fleet/requests/show_logs.ts";
import { asOption, idOrHostName } from "../../arguments.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { findLogSource, parseContainers } from "../device_lookup.ts";

const HELP = `
The device must be online. 'fleetctl describe device NAME' lists its deployments, and
'fleetctl describe deployment NAME' their containers.

--since and --until take an age such as 90s, 15m, 2h or 1d, or a time with its zone such as
2026-01-31T12:00:00Z or 2026-01-31T13:00+01:00. Times are by the device's clock.

--host reads the device's journal:
  agent            the agent, including earlier runs and why they ended
  updater          the updater, which installs agents and starts system upgrades
  system-upgrade   what apt and dpkg printed while they changed packages
  kernel           the kernel's messages since the device booted

Examples:
  fleetctl logs device-1                        the agent's recent lines
  fleetctl logs device-1 web/nginx --since 1h   a container's output
  fleetctl logs device-1 --since 3h --until 2h  the agent's lines of one hour
  fleetctl logs device-1 web/nginx --follow     keep printing its new lines
  fleetctl logs device-1 web/nginx --previous   the last lines of the container that was rolled back
  fleetctl logs device-1 --host updater         why an upgrade failed
  fleetctl logs device-1 --host kernel -p       the kernel's last lines before the reboot`;

export function addLogs(root: Command, runner: CommandRunner): void {
  const logs = root.command("logs").description("show the logs of a container, or of a device's agent or host")
    .argument("<device>", "device name, or the host name of one device", (name) => idOrHostName(root, name))
    .argument(
      "[deployment[/container]]",
      "the container to read, or a deployment that has only one (default: the agent's own log)",
      (text) => parseContainers(root, text),
    )
    .addOption(new Option("--host <log>", "read this log from the device's systemd journal").choices(HOST_LOGS))
    .option(
      "--tail <lines>",
      `show only this many of the last lines, or all (default: ${TAIL_DEFAULT}, or all with --since)`,
      asOption(parseTail),
    )
    .option(
      "--since <time>",
      "show only lines from this age or time on, such as 15m or 2026-01-31T12:00Z",
      asOption(parseTime),
    )
    .option("--until <time>", "show only lines up to this age or time", asOption(parseTime))
    .addOption(new Option("-f, --follow", "keep printing new lines").conflicts(["previous", "until"]))
    .option(
      "-p, --previous",
      "read the container that was last rolled back or replaced; with --host, read the previous boot",
    )
    .option("--timestamps", "start each line with the device's time, as is always done for the agent and the host")
    .addHelpText("after", HELP);
  logs.action((name: string, target: RestartTarget | undefined, options: LogsOptions) => {
    const problem = logsOptionsProblem(options, target !== undefined);
    if (problem !== undefined) logs.error(problem);
    return runner.runOnServer(async (core, settings) => {
      const { container, device } = await findLogSource(name, target, core, runner);
      const { signal, terminal } = runner.world;
      const author = runner.author(settings);
      await showLogs({ link: core, device, container, author, timeoutMs: settings.timeoutMs, signal }, options, {
        out: (text) => terminal.out(text),
        note: (line) => note(terminal, line),
      });
    });
  });
}
