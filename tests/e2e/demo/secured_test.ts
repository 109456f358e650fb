import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { missingApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import { assertFirstUpgrade, assertKept } from "./demo_checks.ts";
import { DemoProcess } from "./demo_process.ts";

/** A shell script and JavaScript at once: a run that has begun may read the rest of its file as either. */
const BROKEN_PROGRAM = `#!/bin/sh
":" //; echo broken by the test; exit 3
console.log("broken by the test"); Deno.exit(3);
`;

// A fleet is costly, so this one also has the other store.
const store = missingApiServer() === null ? ["--kubernetes"] : [];

Deno.test("--auth --keep upgrades a secured fleet, and keeps it and its logs when a step fails", async (t) => {
  await using demo = await DemoProcess.start(["--auth", "--keep", ...store]);
  const [, directory = ""] = await demo.printed(/FLEETCTL_CONFIG=(.*)\/fleetctl\.json/);
  await demo.printed(/agentrelease\/agent-1-1 created\n/);
  const fleetctl = `${directory}/fleetctl`;
  await Deno.link(fleetctl, `${fleetctl}.good`);
  await Deno.writeTextFile(`${fleetctl}.broken`, BROKEN_PROGRAM, { mode: 0o755 });
  await Deno.rename(`${fleetctl}.broken`, fleetctl);
  await demo.printed(/NATS listens on tls:/);
  await Deno.rename(`${fleetctl}.good`, fleetctl);

  await t.step("only devices log in, and they upgrade", () => {
    assertMatch(demo.output, /ok +a valid token without the device role: refused/);
    assertFirstUpgrade(demo.output);
  });

  await t.step("the failed step shows expected and actual results", () => {
    assertMatch(demo.output, / {2}WRONG {2}exit code of fleetctl get releases\n +expected {2}0\n +found {5}3\n/);
    assertStringIncludes(demo.output, "broken by the test");
  });

  await t.step("the printed commands and the dashboard work", async () => {
    assertEquals(demo.output.includes("kubectl --kubeconfig"), store.length > 0);
    await assertKept(demo, "1.1.0", "agent-1-1");
  });

  assertEquals(await demo.end("SIGINT"), 1, demo.output);
  assertStringIncludes(demo.output, `the logs are kept in ${directory}:`);
  for (const log of ["operator.log", "d1/updater.log", "nats/server.log"]) await Deno.stat(`${directory}/${log}`);
  assertEquals(await demo.processes(), 0);
});
