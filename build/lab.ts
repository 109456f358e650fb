/**
 * `./dev lab`: makes the images, runs the scenarios of `tests/lab/` on booted devices and prints a matrix with the
 * figures that they measured.
 *
 * @module
 */
import { CURRENT_SYSTEMS, ensureImage, LAB_SYSTEMS } from "../tests/lab/lab_image.ts";
import { LAB_VARIABLE, machineProblem } from "../tests/lab/lab_machine.ts";
import { DEFAULT_ROUNDS } from "../tests/lab/power_cuts/cut_request.ts";
import { isMeantFor } from "../tests/lab/scenario.ts";
import { SCENARIOS } from "../tests/lab/scenarios/all.ts";
import { CUT_OPTIONS_USAGE, type DeviceRequest } from "./device_request.ts";
import { type DeviceCommand, runDeviceCommand, runDeviceTests } from "./device_tests.ts";

const USAGE =
  `usage: ./dev lab [--system SYSTEM]... [--cuts N] [--rounds N] [--seed S] [--images] [--list] [SCENARIO...]

Boots devices with systemd as containers, installs the units, and runs scenarios on them. Needs root, systemd-nspawn and
mmdebstrap; without them it says so and runs nothing.

  SCENARIO         only these; default: all of them
  --system SYSTEM  only this one: ${LAB_SYSTEMS.join(", ")}; default: ${CURRENT_SYSTEMS.join(" and ")}
${CUT_OPTIONS_USAGE}
  --rounds N       how many releases and image changes disk-use makes; default: ${DEFAULT_ROUNDS}
  --images         only make the images
  --list           name the scenarios and run none
`;

/** Names of the tests, as `deno test --filter` takes them; a run of everything has those of the lab itself as well. */
function filterOf({ systems, scenarios }: DeviceRequest): string {
  const own = ["systemd adapter", "units", "a run of the lab", "compiled-device-setup"];
  const all = scenarios.length === SCENARIOS.length ? own : [];
  return `/^(?:${[...all, ...scenarios].join("|")}) on (?:${systems.join("|")})/`;
}

function runScenarios(request: DeviceRequest): Promise<boolean> {
  return runDeviceTests({
    folder: "tests/lab",
    filter: filterOf(request),
    environment: { [LAB_VARIABLE]: "1" },
    request,
    runsOn: (name, system) => SCENARIOS.some((scenario) => scenario.name === name && isMeantFor(scenario, system)),
  });
}

const LAB: DeviceCommand = {
  name: "lab",
  usage: USAGE,
  systems: LAB_SYSTEMS,
  scenarios: SCENARIOS,
  defaultSystems: CURRENT_SYSTEMS,
  machineProblem: () => machineProblem(),
  ensureImage,
  run: runScenarios,
};

if (import.meta.main) Deno.exit(await runDeviceCommand(LAB, Deno.args));
