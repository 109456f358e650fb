/**
 * The updater of a demo's device: the real service on a simulated operating system. The code that runs apt and reboots
 * is not part of this program, so no configuration and no privilege can make it do either to the host.
 *
 * @module
 */
import { BUILD_FORM, BUILD_VERSION } from "../../contracts/core/build_info.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { readConfig } from "../../lib/config/read_config.ts";
import { createLogger } from "../../lib/log.ts";
import { runCommandLine, usageError } from "../../lib/program.ts";
import { parseCommandLine } from "../../updater/command_line.ts";
import { serveCommand } from "../../updater/commands/serve.ts";
import { updaterConfig } from "../../updater/config.ts";
import { simulatedSystem } from "./simulated_system.ts";

const NAME = "simulated-updater";

if (import.meta.main) {
  const log = createLogger();
  runCommandLine({
    name: NAME,
    args: Deno.args,
    log,
    parse: (args) => {
      const { command, root } = parseCommandLine(args);
      if (command !== "serve" || root === "") throw usageError(NAME, "the only command is serve --root FOLDER");
      return root;
    },
    isService: () => true,
    main: async (root, signal) => {
      const paths = managedPaths(root);
      // Whatever the file says, the host's systemd is left alone.
      const config = {
        ...await readConfig(paths.updaterConfig, updaterConfig),
        services: { kind: "process" },
      } as const;
      log.info("apt and reboots are simulated", { version: BUILD_VERSION, form: BUILD_FORM });
      return await serveCommand({ openSystem: () => simulatedSystem(root), paths, config, log, signal });
    },
  });
}
