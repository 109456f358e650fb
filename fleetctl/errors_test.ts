import { assert, assertEquals } from "@std/assert";
import { FleetError } from "../contracts/core/errors.ts";
import { BusConnectError, type ConnectStep } from "../lib/bus/bus_error.ts";
import { inTempDir } from "../testing/temp_files.ts";
import { type ConnectionSettings, resolveConnection } from "./connection/settings.ts";
import { explainError } from "./errors.ts";

const SETTINGS: ConnectionSettings = {
  servers: ["nats://a:4222", "nats://b:4222"],
  serversFrom: "FLEETCTL_SERVERS",
  auth: { kind: "password", user: "ops", password: { file: "/run/secrets/ops" } },
  timeoutMs: 15_000,
};
const explain = (code: string, settings?: ConnectionSettings) =>
  explainError(new FleetError("Cannot do it: why", { code }), settings);

Deno.test("explainError() keeps the message and gives each class its exit code", () => {
  const codes = { E_USAGE: 2, E_CONFIG: 2, E_NOT_FOUND: 3, E_CONFLICT: 4, E_BUS_UNREACHABLE: 5, E_BUS_NO_BUCKET: 5 };
  for (const [code, exitCode] of Object.entries(codes)) assertEquals(explain(code, SETTINGS).exitCode, exitCode, code);
  assertEquals(explain("E_BUS_NO_LEADER", SETTINGS).exitCode, 5);
  assertEquals(explain("E_BUS_AUTH", SETTINGS).exitCode, 6);
  assertEquals(explain("E_MANIFEST", SETTINGS).exitCode, 7);
  assertEquals(explain("E_ANYTHING_ELSE", SETTINGS).exitCode, 1);
  assertEquals(explainError(new Error("boom")), { message: "boom", hints: [], exitCode: 1 });
});

Deno.test("explainError() first advises waiting after the failures that a cut in a cluster causes", () => {
  for (const code of ["E_BUS_NO_LEADER", "E_BUS_TIMEOUT"]) {
    assert(explain(code, SETTINGS).hints[0]?.includes("try again in a minute"), code);
  }
});

Deno.test("explainError() says where it looked and what to do when NATS cannot be reached", () => {
  const hints = (step: ConnectStep, settings = SETTINGS) =>
    explainError(new BusConnectError(step, "x"), settings).hints;
  assertEquals(hints("network"), [
    "tried nats://a:4222, nats://b:4222 (from FLEETCTL_SERVERS) with a timeout of 15 s",
    "check that nats-server is running there, and that no firewall blocks the port",
  ]);
  assert(hints("tls")[1]?.includes("--ca-file"));
  assert(hints("tls", { ...SETTINGS, caFile: "/ca.pem" })[1]?.includes("a CA in /ca.pem"));
  assert(hints("dns")[1]?.includes("getent hosts"));
  assert(hints("nats")[1]?.includes("check the port"));
  assert(
    hints("network", { ...SETTINGS, serversFrom: "the default" })[1]?.includes("--server or set FLEETCTL_SERVERS"),
  );
  assertEquals(explain("E_BUS_UNREACHABLE", SETTINGS).hints, [
    "the connection was lost; use 'fleetctl get' to see what took effect before you retry",
  ]);
});

Deno.test("explainError() names the administrator's file on the control plane's machine, if nothing is set", () =>
  inTempDir(async (dir) => {
    const explained = async (servers: string[] = []) =>
      explainError(
        new BusConnectError("tls", "UnknownIssuer"),
        await resolveConnection({ servers }, () => undefined, dir),
      );
    assert((await explained()).message.includes("UnknownIssuer"));
    await Deno.mkdir(`${dir}/admins/ann`, { recursive: true });
    const { exitCode, hints, message } = await explained();
    assertEquals([exitCode, message.includes("UnknownIssuer")], [5, false]);
    assert(hints[0]?.endsWith(`export FLEETCTL_CONFIG=${dir}/admins/ann/fleetctl.json`), hints[0]);
    assert((await explained(["tls://other"])).message.includes("UnknownIssuer"));
  }));

Deno.test("explainError() names the login that was refused, and its file, but no secret", () => {
  assert(
    explain("E_BUS_AUTH", SETTINGS).hints[0]?.startsWith("tried user ops with the password in /run/secrets/ops"),
  );
  const none = explain("E_BUS_AUTH", { ...SETTINGS, auth: { kind: "none" } });
  assert(none.hints[0]?.startsWith("no login was given"));
  const value = explain("E_BUS_AUTH", { ...SETTINGS, auth: { kind: "token", token: { value: "s3cret" } } });
  assert(!JSON.stringify(value).includes("s3cret"));
});

Deno.test("explainError() sends a page's reader to the resource's page after a lost connection", () => {
  const error = new FleetError("Cannot do it: why", { code: "E_STORE_UNKNOWN_OUTCOME" });
  assertEquals(explainError(error, undefined, true).hints, [
    "the connection was lost; open the resource's page to see what took effect before you retry",
  ]);
});
