/**
 * The entry point of `fleetctl`.
 *
 * @module
 */
import { BUILD_FORM, BUILD_VERSION } from "../contracts/core/build_info.ts";
import { runProgram } from "../lib/program.ts";
import { openFleet } from "./connection/open_fleet.ts";
import { resolveConnection } from "./connection/settings.ts";
import { listInputs, readInput } from "./manifest/read_input.ts";
import { processTerminal } from "./render/terminal.ts";
import { runFleetctl } from "./run_fleetctl.ts";

const environment = (name: string) => Deno.env.get(name);

if (import.meta.main) {
  runProgram({
    name: "fleetctl",
    main: (signal) =>
      runFleetctl(Deno.args, {
        terminal: processTerminal(environment),
        version: `fleetctl ${BUILD_VERSION} (${BUILD_FORM})`,
        listInputs,
        readInput,
        resolveConnection: (flags) => resolveConnection(flags, environment),
        openFleet,
        environment,
        signal,
      }),
  });
}
