import { assertEquals, assertMatch } from "@std/assert";
import { bundleProgram } from "../../../build/bundle.ts";
import { PROGRAMS } from "../../../build/programs.ts";
import { SIMULATED_UPDATER } from "../../../demo/simulation/simulated_machines.ts";

/** How the real adapters run apt and dpkg, reboot, and change the boot files. */
const HOST_CHANGES = [/apt-get/, /"--configure"/, /"reboot"/, /config\.txt/];

Deno.test("the demo's updater has none of the real one's code for packages and reboots, whoever runs it", async () => {
  const [real = "", simulated = ""] = await Promise.all(
    [PROGRAMS["fleet-updater"], SIMULATED_UPDATER].map(({ name, entryPoint }) => bundleProgram({ name, entryPoint })),
  );
  for (const pattern of HOST_CHANGES) assertMatch(real, pattern);
  assertEquals(HOST_CHANGES.filter((pattern) => pattern.test(simulated)), []);
});
