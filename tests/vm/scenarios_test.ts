import { VM_SYSTEMS } from "../lab/lab_image.ts";
import { deviceTest } from "../lab/lab_machine.ts";
import { runScenario } from "../lab/run_scenario.ts";
import { RASPBERRY_PIS } from "./raspberry_pi/board.ts";
import { MACHINES } from "./vm_device.ts";
import { vmProblem } from "./vm_machine.ts";
import { scenariosOf } from "./vm_scenarios.ts";

for (const system of VM_SYSTEMS) {
  const kind = system === "raspberry-pi" ? RASPBERRY_PIS : MACHINES;
  for (const scenario of scenariosOf(system)) {
    const problem = vmProblem(system, scenario.tools);
    const name = `${scenario.name} in a machine with ${system}: ${scenario.title}`;
    deviceTest(name, problem, () => runScenario(scenario, system, kind));
  }
}
