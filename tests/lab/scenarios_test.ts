import { LAB_SYSTEMS } from "./lab_image.ts";
import { deviceTest, labProblem } from "./lab_machine.ts";
import { runScenario } from "./run_scenario.ts";
import { isMeantFor } from "./scenario.ts";
import { SCENARIOS } from "./scenarios/all.ts";

for (const system of LAB_SYSTEMS) {
  for (const scenario of SCENARIOS) {
    if (!isMeantFor(scenario, system)) continue;
    const problem = labProblem(system, scenario.inShort ?? false, scenario.tools);
    const name = `${scenario.name} on ${system}: ${scenario.title}`;
    deviceTest(name, problem, () => runScenario(scenario, system));
  }
}
