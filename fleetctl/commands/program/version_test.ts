import { assertEquals, assertMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { OPERATOR_INFO_KEY } from "../../../contracts/resources/operator_info.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../../errors.ts";

Deno.test("version shows the operator's version once it is recorded", async () => {
  const fleet = await MemoryFleet.open();
  assertMatch((await runLine(fleet, "version")).out, /^Client: .*\nOperator: +unknown\n$/);
  const record = new TextEncoder().encode('{"version":"2.1.0","form":"script"}');
  await (await fleet.bus.bucket(BUCKETS.resources)).put(OPERATOR_INFO_KEY, record);
  assertMatch((await runLine(fleet, "version")).out, /Operator: +2\.1\.0 \(script\), since /);
  assertEquals((await runLine(fleet, "version -o jsonpath={.operator.version}")).out, "2.1.0");
});

Deno.test("version shows the client's version without a server", async () => {
  const openFleet = () => Promise.reject(new FleetError("Cannot connect", { code: "E_BUS_UNREACHABLE" }));
  for (const [line, expected] of [["version", EXIT.unreachable], ["version --client", EXIT.ok]] as const) {
    const { code, out } = await runLine(await MemoryFleet.open(), line, { openFleet });
    assertMatch(out, /^Client: .*\n$/);
    assertEquals(code, expected);
  }
});
