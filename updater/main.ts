/**
 * `fleet-updater`: the root service that upgrades the agent and the system, and the commands that inspect and repair
 * it.
 *
 * @module
 */
import { BUILD_FORM, BUILD_VERSION } from "../contracts/core/build_info.ts";
import { managedPaths } from "../contracts/core/managed_paths.ts";
import { readConfig } from "../lib/config/read_config.ts";
import { systemClock } from "../lib/deadline.ts";
import { osFileSystem } from "../lib/durable/os_file_system.ts";
import { createLogger } from "../lib/log.ts";
import { keepMemoryTrimmed } from "../lib/memory_trim.ts";
import { printable } from "../lib/printable.ts";
import { EXIT_CODES, runCommandLine } from "../lib/program.ts";
import { type CommandLine, HELP_TEXT, parseCommandLine } from "./command_line.ts";
import { holdCommand, unholdCommand } from "./commands/hold.ts";
import { idleCommand } from "./commands/idle.ts";
import { linuxSystem } from "./commands/linux_system.ts";
import { repairCommand } from "./commands/repair.ts";
import { serveCommand } from "./commands/serve.ts";
import { statusCommand } from "./commands/status.ts";
import { updaterConfig } from "./config.ts";
import { renewLedgerCommand } from "./repair/replace_records.ts";
import { checkCommand } from "./commands/takeover.ts";

/** Writes to stdout without escaping, to preserve line breaks. The caller must therefore escape untrusted text. */
function print(text: string): void {
  Deno.stdout.writeSync(new TextEncoder().encode(text.endsWith("\n") ? text : `${text}\n`));
}

function progress(text: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`${printable(text)}\n`));
}

async function run(
  { command, root, config, output, select, renewLedger, hold }: CommandLine,
  signal: AbortSignal,
): Promise<number> {
  const paths = managedPaths(root);
  const log = createLogger();
  const onUnknown = (problem: string) => log.warn("ignoring part of the configuration", { problem });
  const loadConfig = () => readConfig(config ?? paths.updaterConfig, updaterConfig, { onUnknown });
  switch (command) {
    case "help":
      print(HELP_TEXT);
      return EXIT_CODES.ok;
    case "version":
      print(`fleet-updater ${BUILD_VERSION} (${BUILD_FORM})`);
      return EXIT_CODES.ok;
    case "status":
      return await statusCommand(paths, output, print, signal);
    case "idle":
      return await idleCommand(paths, osFileSystem, print, signal);
    case "check":
      return await checkCommand(paths, osFileSystem, await loadConfig(), print);
    case "hold":
    case "unhold": {
      const context = { paths, fs: osFileSystem, clock: systemClock, log, print, signal };
      return await (hold === undefined ? unholdCommand(context) : holdCommand(hold, context));
    }
    case "repair":
      if (renewLedger) return await renewLedgerCommand({ paths, fs: osFileSystem, clock: systemClock, progress });
      return await repairCommand({
        paths,
        fs: osFileSystem,
        clock: systemClock,
        deviceId: (await loadConfig()).deviceId,
        arch: Deno.build.arch,
        output,
        print,
        progress,
        signal,
        select,
      });
    case "serve":
      void keepMemoryTrimmed(systemClock, signal);
      return await serveCommand({ openSystem: linuxSystem, paths, config: await loadConfig(), log, signal });
  }
}

if (import.meta.main) {
  runCommandLine({
    name: "fleet-updater",
    args: Deno.args,
    log: createLogger(),
    parse: parseCommandLine,
    isService: ({ command }) => command === "serve",
    main: run,
  });
}
