import { assertEquals, assertMatch } from "@std/assert";
import { ago, MemoryFleet, sampleDeviceStatus } from "../tests/fakes/memory_fleet.ts";
import { runLine } from "../tests/fakes/memory_fleetctl.ts";

/** What a command says beside its result, in a fleet of four devices whose logins others can read. */
async function warnings(line: string, ownInClear: boolean): Promise<string> {
  const fleet = await MemoryFleet.open();
  const condition = {
    type: "LoginInClear",
    status: "True",
    reason: "NoTls",
    message: "",
    lastTransitionTime: ago(0),
  } as const;
  for (const name of ["a", "b", "c", "d"]) {
    await fleet.device(name, [], sampleDeviceStatus({ conditions: [condition] }));
  }
  fleet.bus.loginInClear = ownInClear;
  const { code, err } = await runLine(fleet, line);
  assertEquals(code, 0, err);
  return err;
}

Deno.test("fleetctl warns at each command while others can read its own login", async () => {
  assertMatch(
    await warnings("get devices -o name", true),
    /^fleetctl: warning: your login is sent to NATS unencrypted, .*tls:\/\/\n$/,
  );
  assertEquals(await warnings("get devices -o name", false), "");
});

Deno.test("fleetctl get devices names those whose login others can read", async () => {
  assertMatch(
    await warnings("get devices", false),
    /^fleetctl: warning: on 4 devices \(a, b, c and 1 more\), the login .*\n$/,
  );
  assertMatch(await warnings("get device b", false), /^fleetctl: warning: on 1 device \(b\), the login .*\n$/);
});
