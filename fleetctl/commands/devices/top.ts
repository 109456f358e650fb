/**
 * `fleetctl top`
 *
 * @module
 */
import type { Command } from "commander";
import { usageBlocks } from "../../../fleet/devices/description/usage.ts";
import { requestUsage } from "../../../fleet/requests/device_usage.ts";
import { idOrHostName, outputOption } from "../../arguments.ts";
import { renderDescription } from "../../render/description.ts";
import { JSONPATH, jsonPrinter, type OutputFormat, yamlText } from "../../render/output.ts";
import { withProgress } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { findDevice } from "../device_lookup.ts";

const HELP = `
The device must be online. It measures for a second, and lists the running containers of its
deployments, busiest first. A CPU of 100% is one whole core. MEMORY leaves out cached files.

What the kernel does not count is unknown, and absent from JSON: for example memory on a
Raspberry Pi without the memory controller, or the CPU of a container that has just restarted.
If Podman does not answer, you still get the device's own figures, and a line that says why.

A device repeats its last answer for 2 seconds, or for 15 if it lacked a container's memory or
Podman did not answer.

Examples:
  fleetctl top device-1          which container makes the device slow
  fleetctl top device-1 -o json  the same in bytes and thousandths of a core`;

export function addTop(root: Command, runner: CommandRunner): void {
  root.command("top").description("show a device's CPU and memory, by container")
    .argument("<device>", "device name, or the host name of one device", (name) => idOrHostName(root, name))
    .addOption(outputOption(["table", "json", "yaml", JSONPATH]))
    .addHelpText("after", HELP)
    .action((name: string, { output }: { output: OutputFormat }) =>
      runner.runOnServer(async (core, { timeoutMs }) => {
        const { terminal } = runner.world;
        const device = await findDevice(name, core, runner);
        const usage = await withProgress(terminal, `measuring ${device}`, () => requestUsage(core, device, timeoutMs));
        const print = output === "yaml" ? yamlText : jsonPrinter(output);
        const description = { blocks: usageBlocks(usage), advice: [], data: usage };
        await terminal.out(print?.(usage) ?? renderDescription(description, terminal));
      })
    );
}
