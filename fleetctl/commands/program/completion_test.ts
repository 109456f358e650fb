import { assertEquals } from "@std/assert";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { memoryWorld } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import type { FleetctlWorld } from "../../runner.ts";
import { runFleetctl } from "../../run_fleetctl.ts";

async function offered(line: string, changes: Partial<FleetctlWorld> = {}): Promise<string> {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], undefined, { site: "lab" });
  await fleet.deployment("web");
  await fleet.device("d2", ["edge"], undefined, { site: "hall" });
  await fleet.release("stable");
  const terminal = new MemoryTerminal();
  const code = await runFleetctl(["__complete", "--", `fleetctl ${line}`], memoryWorld(fleet, terminal, changes));
  assertEquals([code, terminal.stderr], [0, ""], line);
  return terminal.stdout.replaceAll(/(\t.*)?\n/g, " ").trim();
}

Deno.test("completion offers commands, options, fields and resource names", async () => {
  const cases = {
    "wa": "watch wait",
    "_": "",
    "help lab": "label",
    "nonsense ": "",
    "get de": "devices deployments",
    "get -o wide devices ": "d1 d2",
    "volume export ": "d1 d2",
    "volume export d1 ": "web",
    "delete device d1 ": "d2",
    "wait release/": "release/stable",
    "get device/d1 ": "device/d2",
    "release pause 'st": "stable",
    "release status stable ": "",
    "device replace d1 ": "d2",
    "device enroll ": "",
    "get devices --wa": "--watch",
    "get devices --output=js": "--output=json --output=jsonpath=",
    "get devices -l s": "site=",
    "release devices stable -l a=b,site=": "a=b,site=lab a=b,site=hall",
    "release devices stable --phase ro": "rolled-back",
    "label device d1 site=h": "site=hall",
    "task run t --group ": "edge",
    "wait release stable --for=condition=Read": "--for=condition=Ready",
    "explain release.sp": "release.spec.",
    "explain release.spec.artifacts.sha": "release.spec.artifacts.sha256",
    "completion ": "bash zsh fish",
    "apply -f ": ":files",
    "apply -f web.yaml --wa": "--wait",
    "nats restore ": ":files",
  };
  for (const [line, words] of Object.entries(cases)) assertEquals(await offered(line), words, line);
});

Deno.test("completion queries the fleet that the command line names, and fails silently", async () => {
  let flags: unknown;
  const words = await offered(`--config ~/"my fleet.json" get --server=nats://a -n prod devices `, {
    environment: () => "/home/ops",
    resolveConnection: (given) => {
      flags = given;
      return Promise.reject(new Error("unreachable"));
    },
  });
  assertEquals([words, flags], ["", {
    servers: ["nats://a"],
    namespace: "prod",
    configFile: "/home/ops/my fleet.json",
  }]);
});
