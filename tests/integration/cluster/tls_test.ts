import { assertEquals } from "@std/assert";
import { RECOVERY_TIMEOUT_MS, routeUrl } from "../../../testing/servers/nats/nats_cluster.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";
import { startTlsNatsServer, type TlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const cluster = (routes: string[]) => `cluster: ${JSON.stringify({ name: "c", listen: "127.0.0.1:-1", routes })}`;

/** Adds a server with a certificate for `name`. It is announced as 127.0.0.1. */
async function join(first: TlsNatsServer, name: string, accounts = "") {
  await first.show(await first.authority.issue({ names: [name] }));
  const config = `${cluster([await routeUrl(first.server)])}\n${first.config}\n${accounts}`;
  return await startNatsServer({ jetStream: false, config });
}

for (const [name, expected] of [["localhost", "used"], ["127.0.0.1", "used"], ["other.invalid", "refused"]] as const) {
  Deno.test(`a server announced over TLS by localhost is ${expected} if its certificate is for ${name}`, async () => {
    await using first = await startTlsNatsServer({ config: cluster([]) });
    await using stack = new AsyncDisposableStack();
    const bus = stack.adopt(await openTestBus(first, { tls: { caFile: first.caFile } }), (bus) => bus.close());
    const second = stack.adopt(await join(first, name), (server) => server.stop());
    const address = `127.0.0.1:${second.port}`;
    const isAnnounced = () => bus.core.connection.info?.connect_urls?.includes(address);
    await waitUntil("the announcement", isAnnounced, RECOVERY_TIMEOUT_MS);
    let outcome: string | undefined;
    bus.onStatus((status) => {
      if (status.kind === "connected" && status.server === address) outcome ??= "used";
      if (status.kind === "error" && status.message.includes("certificate")) outcome ??= "refused";
    });
    await first.server.kill9();
    assertEquals(await waitUntil("the other server to be dialed", () => outcome, RECOVERY_TIMEOUT_MS), expected);
  });
}

Deno.test("an account's own max_payload makes even nats-server 2.10 announce its cluster after a login", async () => {
  const accounts = "accounts: { A: { users: [{ user: u, password: p }], limits: { max_payload: 1000000 } } }";
  await using first = await startTlsNatsServer({ config: `${cluster([])}\n${accounts}` });
  await using stack = new AsyncDisposableStack();
  const second = stack.adopt(await join(first, "localhost", accounts), (server) => server.stop());
  const address = `127.0.0.1:${second.port}`;
  const connect = async () => {
    const auth = { kind: "password", user: "u", password: { value: "p" } } as const;
    return stack.adopt(await openTestBus(first, { auth, tls: { caFile: first.caFile } }), (bus) => bus.close());
  };
  const early = await connect();
  await waitUntil(
    "the cluster",
    () => early.core.connection.info?.connect_urls?.includes(address),
    RECOVERY_TIMEOUT_MS,
  );
  const bus = await connect();
  await bus.flush(RECOVERY_TIMEOUT_MS);
  let server = "";
  bus.onStatus((status) => status.kind === "connected" && (server = status.server));
  await first.server.kill9();
  await waitUntil("the move", () => server === address, RECOVERY_TIMEOUT_MS);
});
