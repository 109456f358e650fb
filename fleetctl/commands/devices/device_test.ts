import { assertEquals, assertMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { applyInput } from "../../changes/write.ts";

/** A command's standard error, in a fleet of four devices with unencrypted logins. */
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

Deno.test("fleetctl warns on every command if its own login is unencrypted", async () => {
  assertMatch(
    await warnings("get devices -o name", true),
    /^fleetctl: warning: your login is sent to NATS unencrypted, .*tls:\/\/\n$/,
  );
  assertEquals(await warnings("get devices -o name", false), "");
});

Deno.test("fleetctl get devices names the devices with unencrypted logins", async () => {
  assertMatch(
    await warnings("get devices", false),
    /^fleetctl: warning: on 4 devices \(a, b, c and 1 more\), the login .*\n$/,
  );
  assertMatch(await warnings("get device b", false), /^fleetctl: warning: on 1 device \(b\), the login .*\n$/);
});

Deno.test("get and describe derive liveness from the heartbeat while the operator is down, and say so", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ liveness: "Online" }));
  await fleet.report(BUCKETS.deviceHeartbeat, "d1", sampleHeartbeat("d1"), 300_000);
  const expected = { "get devices": /d1 +Stale +5m/, "describe device d1": /Liveness: +Stale .*\n {2}Stale: /s };
  for (const [line, pattern] of Object.entries(expected)) {
    const { out, err } = await runLine(fleet, line);
    assertMatch(out, pattern);
    assertMatch(err, /is the operator running\?/);
  }
  await fleet.report(BUCKETS.deviceHeartbeat, "d1", sampleHeartbeat("d1"), 1_000);
  for (const line of Object.keys(expected)) assertEquals((await runLine(fleet, line)).err, "");
});

Deno.test("device confirm survives an unanswered write, and a later apply keeps the confirmation", async () => {
  const fleet = await MemoryFleet.open();
  const { store } = fleet;
  await fleet.device("d1", ["edge"]);
  const { changeSpec } = store;
  store.changeSpec = () => {
    store.changeSpec = changeSpec;
    return Promise.reject(new FleetError("Cannot write", { code: "E_BUS_UNKNOWN_OUTCOME" }));
  };
  const { code, out } = await runLine(fleet, "device confirm d1 missing");
  assertEquals([code, out], [3, "device/d1 confirmed\n"]);
  await applyInput(store, { kind: "Device", name: "d1", spec: { groups: ["core"] } });
  assertEquals((await store.get("Device", "d1"))?.spec, { groups: ["core"], confirmedAt: ago(0) });
});
