import { assertEquals, assertMatch } from "@std/assert";
import { ago, MemoryFleet, sampleDeviceStatus } from "../tests/fakes/memory_fleet.ts";
import { MemoryTerminal } from "../tests/fakes/memory_terminal.ts";
import { runFleetctl } from "./run_fleetctl.ts";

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
  const terminal = new MemoryTerminal();
  const code = await runFleetctl(line.split(" "), {
    terminal,
    version: "1.2.3",
    readInput: () => Promise.reject(new Error("nothing is read")),
    resolveConnection: () =>
      Promise.resolve({ servers: ["nats://m"], serversFrom: "--server", auth: { kind: "none" }, timeoutMs: 1_000 }),
    openFleet: () => Promise.resolve(fleet.access),
    environment: () => undefined,
    signal: new AbortController().signal,
  });
  assertEquals(code, 0, terminal.stderr);
  return terminal.stderr;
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
    /^fleetctl: warning: the login .*, of 4 devices: a, b, c and 1 more\n$/,
  );
  assertMatch(await warnings("get device b", false), /^fleetctl: warning: the login .*, of 1 device: b\n$/);
});
