import { assertEquals, assertStringIncludes } from "@std/assert";
import { convert, converted, noted, web } from "../../testing/fleetctl/compose_projects.ts";

Deno.test("from-compose carries over a limit of processes, or its absence, unless it is waived", async () => {
  const limitOf = async (keys: string, flags = "") => (await converted(web(keys), {}, flags)).first.limits?.processes;
  assertEquals(await limitOf("pids_limit: 100"), 100);
  assertEquals(await limitOf("pids_limit: -1"), 0);
  assertEquals(await limitOf("pids_limit: 0"), undefined);
  assertEquals(await limitOf("deploy: {resources: {limits: {pids: -1}}}"), 0);
  assertEquals(await limitOf("pids_limit: -1", "--waive pids_limit"), undefined);
});

Deno.test("from-compose refuses a limit of processes that is no count", async () => {
  for (const limit of ["-2", "1.5", "4194305"]) {
    assertStringIncludes((await convert(web(`pids_limit: ${limit}`))).err, "limits.processes");
  }
});

Deno.test("from-compose says how a program that changes its user keeps its hardware", async () => {
  const { err } = await converted(web("devices: [/dev/ttyUSB0]"));
  assertEquals(noted(err, "PGID=0"), ["web: install.sh --allow-device /dev/ttyUSB0"]);
});
