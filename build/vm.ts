/**
 * `./dev vm`: makes the disks, runs the scenarios of `tests/vm/` on virtual machines, power cuts among them, and prints a
 * matrix with the figures that they measured.
 *
 * @module
 */
import { VM_SYSTEMS } from "../tests/lab/lab_image.ts";
import { ensureVmImage } from "../tests/vm/vm_image.ts";
import { VM_VARIABLE, vmMachineProblem } from "../tests/vm/vm_machine.ts";
import { scenariosOf, VM_SCENARIOS } from "../tests/vm/vm_scenarios.ts";
import { CUT_OPTIONS_USAGE, type DeviceRequest } from "./device_request.ts";
import { type DeviceCommand, runDeviceCommand, runDeviceTests } from "./device_tests.ts";

const USAGE = `usage: ./dev vm [--system SYSTEM]... [--cuts N] [--seed S] [--images] [--list] [SCENARIO...]

Boots devices as virtual machines, installs them with install.sh, and runs scenarios on them, with reboots and power
cuts. Needs root, qemu, mmdebstrap and mkfs.ext4; without them it says so and runs nothing.

  SCENARIO         only these; default: all of them
  --system SYSTEM  only this one: ${VM_SYSTEMS.join(", ")}; default: ${VM_SYSTEMS[0]}
${CUT_OPTIONS_USAGE}
  --images         only make the disks
  --list           name the scenarios and run none
`;

/** Names of the tests, as `deno test --filter` takes them; a run of everything has those of the machines as well. */
function filterOf({ systems, scenarios }: DeviceRequest): string {
  const own = scenarios.length === VM_SCENARIOS.length ? ["a run of machines"] : [];
  return `/^(?:${[...own, ...scenarios].join("|")}) in a machine with (?:${systems.join("|")}):/`;
}

function runScenarios(request: DeviceRequest): Promise<boolean> {
  return runDeviceTests({
    folder: "tests/vm",
    filter: filterOf(request),
    environment: { [VM_VARIABLE]: "1" },
    request,
    runsOn: (name, system) => scenariosOf(system).some((scenario) => scenario.name === name),
  });
}

const VM: DeviceCommand = {
  name: "vm",
  usage: USAGE,
  systems: VM_SYSTEMS,
  scenarios: VM_SCENARIOS,
  defaultSystems: [VM_SYSTEMS[0]],
  machineProblem: ({ systems }) => vmMachineProblem(systems),
  ensureImage: ensureVmImage,
  run: runScenarios,
};

if (import.meta.main) Deno.exit(await runDeviceCommand(VM, Deno.args));
