/**
 * `fleetctl demo`. It launches a separate program from the npm package, because the demo needs all Deno permissions.
 *
 * @module
 */
import { join } from "node:path";
import type { Command } from "commander";
import { FleetError } from "../../../contracts/core/errors.ts";
import { onAbort } from "../../../lib/async.ts";
import { StopRequest } from "../../../lib/program.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import type { CommandRunner } from "../../runner.ts";

const HELP = `
Five devices upgrade their agent, reject bad releases, run containers and upgrade their system.
Podman, apt and reboots are simulated. The demo needs Linux and nats-server 2.10 or newer, but
not root. It starts its own server and cleans up after itself.

Examples:
  fleetctl demo
  fleetctl demo --keep`;

const DENO_ARGUMENTS = ["run", "--quiet", "--no-config", "--no-lock", "--no-npm", "--unstable-net", "--allow-all"];

export function addDemo(root: Command, runner: CommandRunner): void {
  root.command("demo").description("run a small fleet on this machine")
    .option("--auth", "secure the fleet as in production, with TLS and a key for each device")
    .option("--keep", "keep the fleet running until Ctrl-C, and show how to use it")
    .option("--skip-story", "like --keep, but only set the fleet up, which takes seconds")
    .option("--plain", "print a line per change instead of a live table")
    .addHelpText("after", HELP)
    .action(async (options: Record<string, true>, command: Command) => {
      const given = command.options.filter((option) => options[option.attributeName()]);
      runner.exitCode = await runDemo(given.map(({ flags }) => flags), runner.world.signal);
    });
}

/** Runs the demo program. Waits for its end even after an interrupt, because the demo has processes to stop. */
async function runDemo(flags: readonly string[], signal: AbortSignal): Promise<ExitCode> {
  const args = [...DENO_ARGUMENTS, findDemo(), ...flags];
  // Detach the demo process. Otherwise it would get Ctrl-C twice: from the terminal and from this process.
  const demo = new Deno.Command(Deno.execPath(), { args, detached: true }).spawn();
  using _ = onAbort(signal, () => demo.kill(signal.reason instanceof StopRequest ? signal.reason.signal : "SIGTERM"));
  const { code } = await demo.status;
  if (code === EXIT.ok || code === EXIT.outputClosed) return code;
  signal.throwIfAborted();
  return EXIT.error;
}

function findDemo(): string {
  const self = Deno.realPathSync(new URL(import.meta.url));
  if (self.endsWith("/package/bin/fleetctl.js")) return join(self, "../../demo/demo.js");
  throw new FleetError(
    "Cannot run the demo: it comes with the package @nationtech/harmony-fleet; in a clone, run ./dev demo",
    { code: "E_NO_DEMO" },
  );
}
