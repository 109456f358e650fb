import { assertEquals, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { procBindWarning } from "../../../fleet/deployments/proc_bind.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { fleetctl } from "../../../testing/fleetctl/run_command.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const WARNING = "with SYS_PTRACE and a mount of /proc, it can read the device's key";

function monitor(source: string, capability = "SYS_PTRACE") {
  const volumes = [{ type: "bind" as const, source, target: "/host/proc", readOnly: true }];
  return { name: "monitor", image: "registry.example/monitor:1", capabilities: { add: [capability] }, volumes };
}

Deno.test("only SYS_PTRACE together with a mount of processes draws the warning", () => {
  const warns = (source: string, capability?: string) => procBindWarning(monitor(source, capability)) !== undefined;
  for (const source of ["/proc", "/proc/", "//proc", "/proc/812", "/proc/self/task"]) {
    assertEquals(warns(source), true, source);
  }
  for (const source of ["/proc/meminfo", "/proc/sys", "/process", "/srv/proc"]) {
    assertEquals(warns(source), false, source);
  }
  assertEquals(warns("/proc", "NET_ADMIN"), false);
});

Deno.test("apply and its preview warn of a container that can read the device's key", async () => {
  const spec = { allowedGroups: ["edge"], targetSelector: {}, podmanV0: { containers: [monitor("/proc")] } };
  const manifest = { apiVersion: API_VERSION, kind: "FleetDeployment", metadata: { name: "stats" }, spec };
  const fleet = await MemoryFleet.open();
  for (const line of ["apply -f - --dry-run", "apply -f -"]) {
    const { code, err } = await runLine(fleet, line, { readInput: () => Promise.resolve(bytesOf(manifest)) });
    assertEquals(code, 0, err);
    assertStringIncludes(err, `warning: fleetdeployment/stats: container monitor: ${WARNING}`);
  }
});

Deno.test("from-compose warns of a service that can read the device's key, and converts it", async () => {
  await using temp = await tempFolder();
  const file = `${temp.dir}/compose.yaml`;
  await Deno.writeTextFile(
    file,
    "services:\n  stats:\n    image: monitor\n    cap_add: [cap_sys_ptrace]\n    volumes: [/proc/:/host/proc:ro]\n",
  );
  const { code, err, out } = await fleetctl(`deployment from-compose ${file} --name stats --group edge`);
  assertEquals(code, 0, err);
  assertStringIncludes(err, `compose.yaml:4: warning: services.stats.cap_add: ${WARNING}`);
  assertStringIncludes(out, "SYS_PTRACE");
});
