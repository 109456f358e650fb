import { assertEquals, assertStringIncludes } from "@std/assert";
import { release } from "../../../testing/samples/operator_samples.ts";
import { usersConfig } from "../../../testing/servers/nats/server_config.ts";
import { fleetctlTest } from "../../../testing/fleetctl/fleetctl_on_nats.ts";

fleetctlTest("records the local user, and still works for a login that may not write the history", async (world) => {
  await (await world.store()).create("AgentRelease", {
    name: "agent",
    labels: {},
    spec: release({ name: "agent" }).spec,
  });
  await world.run(["release", "pause", "agent"], { env: { USER: "oncall" } });
  assertStringIncludes((await world.command(["release", "history", "agent"])).out, "changed by oncall (login ");

  const { FLEETCTL_USER: user = "", FLEETCTL_PASSWORD_FILE: file = "" } = world.connection;
  const allow = ["$SYS.>", "$JS.FC.>", "$JS.API.DIRECT.>", "$JS.API.CONSUMER.>", "$KV.fleet-resources.>"];
  const permissions = { publish: { allow }, subscribe: { allow: [">"] } };
  await world.server.reload(usersConfig([{ user, password: (await Deno.readTextFile(file)).trim(), permissions }]));
  const resumed = await world.command(["release", "resume", "agent"]);
  assertEquals([resumed.code, resumed.out], [0, "agentrelease/agent resumed\n"]);
  assertStringIncludes(resumed.err, "will not name you as the author");
  const status = await world.command(["status"]);
  assertEquals(status.code, 0);
  assertStringIncludes(status.err, "the report may be incomplete");
});
