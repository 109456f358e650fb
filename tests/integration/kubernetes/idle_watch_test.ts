import { connect, createServer, type Socket } from "node:net";
import { assertEquals } from "@std/assert";
import { KubernetesStore } from "../../../fleet/stores/kubernetes/store.ts";
import { adminLogin, installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";

const test = sharedApiServer((server) => installCrds(server, ["Device"]));

/** Closes connections that have been idle for two seconds. */
async function startBalancer(targetPort: number) {
  const sockets = new Set<Socket>();
  let cuts = 0;
  const listener = createServer((near) => {
    const far = connect(targetPort, "127.0.0.1");
    near.setTimeout(2_000, () => (cuts++, near.destroy()));
    for (const [from, to] of [[near, far], [far, near]] as const) {
      sockets.add(from);
      from.on("error", () => {}).on("close", () => to.destroy()).pipe(to);
    }
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  return {
    url: `https://127.0.0.1:${(listener.address() as { port: number }).port}`,
    nextCut() {
      const before = cuts;
      return waitUntil("a cut", () => cuts > before, WAIT_MS);
    },
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => listener.close(resolve));
    },
  };
}

test("a watch behind a balancer that closes idle connections goes on without a new list", async (server) => {
  const { access } = await adminLogin(server);
  await using balancer = await startBalancer(Number(new URL(access.server).port));
  using stack = new DisposableStack();
  const open = (url: string) =>
    stack.adopt(new KubernetesStore({ ...access, server: url }, { fieldManager: "test" }), (store) => store.close());
  const [direct, balanced] = [open(access.server), open(balancer.url)];
  await direct.create("Device", { name: "d1", labels: {}, spec: { groups: [] } });
  const kinds: string[] = [];
  const ending = new AbortController();
  const watching = (async () => {
    for await (const { kind } of balanced.watch("Device", ending.signal)) kinds.push(kind);
  })();
  try {
    for (const [index, name] of ["d2", "d3"].entries()) {
      await waitUntil("the events so far", () => kinds.length >= 2 + index, WAIT_MS);
      await balancer.nextCut();
      await direct.create("Device", { name, labels: {}, spec: { groups: [] } });
    }
    await waitUntil("the last event", () => kinds.length >= 4, WAIT_MS);
    assertEquals(kinds, ["put", "current", "put", "put"]);
  } finally {
    ending.abort();
    await watching;
  }
});
