/**
 * Tests the warning about unencrypted logins in a network namespace, which provides an address that is not the
 * machine's loopback, and nobody else.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { BusAuth } from "../../../lib/bus/nats_settings.ts";
import { CLEAR_LOGIN, warnOfClearLogin } from "../../../lib/bus/transport/clear_login.ts";
import { greetingWith, startFakePeer } from "../../../testing/servers/nats/fake_peer.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { canRun } from "../../../testing/run_program.ts";

const ADDRESS = "192.0.2.1";
const SCRIPT = `ip link set lo up && ip addr add ${ADDRESS}/32 dev lo && exec "$@"`;

/** The command line that runs another one in a network that ends with it. */
function inOwnNetwork(...command: string[]): readonly [string, string[]] {
  return ["unshare", ["--map-root-user", "--net", "sh", "-c", SCRIPT, "sh", ...command]];
}

/** Whether others can read a login, at first and after a reconnection, and the warnings. */
async function tryLogin(auth: BusAuth, hostname: string): Promise<unknown[]> {
  const peer = startFakePeer(greetingWith({}), hostname);
  const bus = await openTestBus(peer, { auth });
  const warnings: string[] = [];
  const quiet = warnOfClearLogin(bus, { warn: (message) => warnings.push(message) });
  const found = [bus.loginInClear];
  let connections = 0;
  bus.onStatus(({ kind }) => {
    if (kind === "connected") connections++;
  });
  await bus.core.connection.reconnect();
  await waitUntil("the reconnection", () => connections > 0);
  found.push(bus.loginInClear);
  quiet();
  await bus.close();
  await peer.stop();
  return [...found, warnings.length, warnings.every((message) => message === `the ${CLEAR_LOGIN}`)];
}

const LOGINS: readonly BusAuth[] = [
  { kind: "password", user: "device-1", password: { value: "secret" } },
  { kind: "token", token: { value: "secret" } },
  { kind: "none" },
];

if (import.meta.main) {
  const found = [];
  for (const hostname of [ADDRESS, "127.0.0.1"]) for (const auth of LOGINS) found.push(await tryLogin(auth, hostname));
  Deno.stdout.writeSync(new TextEncoder().encode(JSON.stringify(found)));
}

const able = canRun(...inOwnNetwork("true"));
const name =
  "a password or token sent off the machine without TLS triggers a warning on each connection; nothing else does";
Deno.test({
  name: able ? name : `${name} (skipped: no name spaces of networks here)`,
  ignore: !able,
  async fn() {
    const [program, args] = inOwnNetwork(
      Deno.execPath(),
      "run",
      "--allow-all",
      "--no-check",
      import.meta.filename ?? "",
    );
    const { stdout, stderr } = await new Deno.Command(program, { args, stdin: "null" }).output();
    const decode = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
    const [readable, none] = [[true, true, 2, true], [false, false, 0, true]];
    assertEquals(JSON.parse(decode(stdout) || "null"), [readable, readable, none, none, none, none], decode(stderr));
  },
});
