/**
 * `fleetctl restart`
 *
 * @module
 */
import type { Command } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import type { RestartTarget } from "../../../contracts/history/restart.ts";
import { requestRestart } from "../../../fleet/requests/device_restart.ts";
import { parseResourceName } from "../../arguments.ts";
import { note, withProgress } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { parseContainers } from "../device_lookup.ts";

const HELP = `
The device must be online: it restarts the containers now or not at all. The restart does not
count as a crash, and is recorded in the history. 'fleetctl describe device NAME' lists its containers.

Examples:
  fleetctl restart device-1 web/nginx       one container, even if it is frozen
  fleetctl restart device-1 web             all containers of the deployment, except jobs that have ended
  fleetctl restart device-1 web --recreate  also get rid of a stale lock file or a runaway log`;

export function addRestart(root: Command, runner: CommandRunner): void {
  root.command("restart").description("restart a deployment's containers on one device")
    .argument("<device>", "device name", (name) => parseResourceName(root, "Device", name))
    .argument("<deployment[/container]>", "what to restart", (text) => parseContainers(root, text))
    .option("--recreate", "create the containers again: keeps their volumes, and deletes all their other files")
    .addHelpText("after", HELP)
    .action((deviceId: string, named: RestartTarget, { recreate }: { recreate?: true }) =>
      runner.runOnServer((core, settings) => {
        const target = defined({ ...named, recreate });
        const { timeoutMs } = settings;
        const { terminal } = runner.world;
        return requestRestart({ deviceId, target, timeoutMs, author: runner.author(settings) }, core, {
          out: (text) => terminal.out(text),
          note: (line) => note(terminal, line),
          withProgress: (what, work) => withProgress(terminal, what, work),
        });
      })
    );
}
