import { Buffer } from "node:buffer";
import { sign } from "node:crypto";
import { connect, createServer, type Socket } from "node:net";
import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { type ClientOptions, KUBE_PAGE_ITEMS, KubeClient } from "../../../fleet/stores/kubernetes/client.ts";
import { type ClusterAccess, readKubeconfig } from "../../../fleet/stores/kubernetes/kubeconfig.ts";
import { collectionPath } from "../../../fleet/stores/kubernetes/objects.ts";
import { clusterFleet, manifest, WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";
import { KubernetesStore } from "../../../fleet/stores/kubernetes/store.ts";
import type { ApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import { adminLogin, installCrds, operatorLogin } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { startChild } from "../../../testing/child_process.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";

const test = sharedApiServer(installCrds);

/** The size of the large fleet, in whole pages. Three have a first, a middle and a last one. */
const DEVICES = Number(Deno.env.get("KUBE_DEVICES") ?? 3 * KUBE_PAGE_ITEMS);

function devicesOf(access: ClusterAccess, options?: ClientOptions) {
  const client = new KubeClient(access, options);
  const path = collectionPath(access.namespace, "Device");
  const ending = new AbortController();
  return {
    path,
    pages: () => Array.fromAsync(client.pages({ what: "list", path })),
    watch: (version: string) => client.watch("watch", path, version, ending.signal),
    [Symbol.dispose]() {
      ending.abort();
      client.close();
    },
  };
}

/** The server issues no token for less than ten minutes, so this signs an older one with the test's key. */
async function expired(server: ApiServer, token: string): Promise<string> {
  const [header, payload = ""] = token.split(".");
  const claims = JSON.parse(Buffer.from(payload, "base64url").toString());
  for (const time of ["iat", "nbf", "exp"]) claims[time] -= 86_400;
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString("base64url")}`;
  const key = await Deno.readTextFile(`${server.directory}/server.key`);
  return `${signed}.${sign("sha256", Buffer.from(signed), { key, dsaEncoding: "ieee-p1363" }).toString("base64url")}`;
}

test("the operator logs in as a pod does, and picks up the token that replaces an expired one", async (server) => {
  await using fleet = await clusterFleet(server);
  const directory = await Deno.makeTempDir({ dir: server.directory });
  const token = await server.tokenOf(fleet.namespace, "fleet-operator");
  const config = { nats: { servers: [fleet.nats.url] }, kubernetes: { serviceAccountDirectory: directory } };
  const files = {
    "ca.crt": server.caCert,
    namespace: fleet.namespace,
    token: await expired(server, token),
    config: JSON.stringify(config),
  };
  for (const [name, text] of Object.entries(files)) await Deno.writeTextFile(`${directory}/${name}`, text);
  await using operator = startChild({
    command: (await fromBundle("fleet-operator"))(["--config", `${directory}/config`]),
    env: { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: new URL(server.url).port },
  });
  await operator.printed(/Unauthorized/, WAIT_MS);
  await Deno.writeTextFile(`${directory}/token`, token);
  fleet.world.device("d1");
  await operator.printed(/caches are synced/, WAIT_MS);
  await fleet.world.untilDevice("d1", ({ liveness }) => liveness === "Online");
  assert(!operator.output.includes(files.token));
  assertEquals(await operator.end("SIGTERM"), 0);
});

test("an exec plugin gives a token or a certificate, and runs again only when that has expired", async (server) => {
  const { directory } = server;
  const namespace = await server.createNamespace();
  await operatorLogin(server, namespace);
  const token = await server.tokenOf(namespace, "fleet-operator");
  const script = 'cd "$1"; echo "$KUBERNETES_EXEC_INFO" >>calls; sed -n "$(wc -l <calls)p" "$ANSWERS"';
  const answers = [
    { token, expirationTimestamp: "2020-01-01T00:00:00Z" },
    { token: await expired(server, token) },
    {
      clientCertificateData: await Deno.readTextFile(`${directory}/admin.crt`),
      clientKeyData: await Deno.readTextFile(`${directory}/admin.key`),
    },
  ];
  await Deno.writeTextFile(`${directory}/answers`, answers.map((status) => JSON.stringify({ status })).join("\n"));
  const exec = {
    apiVersion: "client.authentication.k8s.io/v1",
    command: "sh",
    args: ["-c", script, "plugin", directory],
    env: [{ name: "ANSWERS", value: "answers" }],
    provideClusterInfo: true,
  };
  using devices = devicesOf(await readKubeconfig([await server.writeKubeconfig(namespace, { exec })]));
  for (let round = 0; round < 3; round++) await Promise.all([devices.pages(), devices.pages(), devices.pages()]);
  const calls = (await Deno.readTextFile(`${directory}/calls`)).trim().split("\n");
  assertEquals(calls.map((line) => JSON.parse(line).spec.cluster.server), answers.map(() => server.url));
});

test("a watch from a version that the server has not reached is given up", async (server) => {
  using devices = devicesOf((await adminLogin(server)).access, { watchStallMs: 300 });
  await assertRejects(() => devices.watch("999999999").next(), FleetError, "no answer within 300 ms");
});

test("the API server's 404 for an unknown group is a missing CRD", async (server) => {
  const client = new KubeClient(await readKubeconfig([server.kubeconfig]));
  const path = "/apis/unknown.example/v1alpha1/namespaces/default/devices";
  const read = () => client.request({ what: "read", path }).finally(() => client.close());
  await assertRejects(read, FleetError, "its CRD is not installed");
});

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

test("a watch behind a balancer that closes idle connections resumes without relisting", async (server) => {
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

test("unread watches do not block requests", async (server) => {
  using devices = devicesOf((await adminLogin(server)).access);
  const annotations = { filler: "x".repeat(250_000) };
  const create = (name: string) =>
    server.must("POST", devices.path, manifest("Device", name, { groups: [] }, { annotations }));
  const { resourceVersion } = (await create("first")).metadata;
  for (let index = 0; index < 12; index++) await create(`d${index}`);
  for (let index = 0; index < 6; index++) await devices.watch(resourceVersion).next();
  assertEquals((await devices.pages())[0]?.items.length, 13);
});

test("many devices are listed in pages, and make no resource larger than 100 do", async (server) => {
  await using fleet = await clusterFleet(server);
  const { store, world } = fleet;
  const buckets = { specs: BUCKET_SPECS, fleetSize: DEVICES, replicas: 1 };
  await world.release("stable");
  await world.deployment("web");
  const names = Array.from({ length: DEVICES }, (_, index) => `d${index}`);
  const sizesAt = async (targets: number) => {
    const stop = await fleet.operator("cluster", { buckets, statusWriteIntervalMs: 1_000 });
    const read = () => Promise.all([store.get("AgentRelease", "stable"), store.get("FleetDeployment", "web")]);
    // Both sizes are taken at the same stage of the rollouts: open, and with the deployment's first wave.
    const isCounted = async () => {
      const resources = await read();
      return resources[1]?.status?.rollout?.waves?.length === 1 &&
        resources.every((resource) =>
          resource?.status?.targets === targets && resource.status.rollout?.openedAt !== undefined &&
          !JSON.stringify(resource).includes("Placing")
        );
    };
    await waitUntil(`${targets} targets`, isCounted, 8 * WAIT_MS, 500);
    await stop();
    // Counts and versions have more digits, and nothing else may grow.
    return [...await read(), await store.get("Device", "d0")].map((resource) =>
      JSON.stringify(resource).replaceAll(/\d+/g, "0").length
    );
  };
  const create = (name: string) => store.create("Device", { name, labels: {}, spec: { groups: ["edge"] } });
  await Promise.all(names.slice(0, 100).map(create));
  const sizes = await sizesAt(100);
  await server.copy(fleet.path("Device", "d0"), names.slice(100));
  assertEquals(await sizesAt(DEVICES), sizes);
  using devices = devicesOf(fleet.access);
  assertEquals(
    (await devices.pages()).map(({ items }) => items.length),
    Array(DEVICES / KUBE_PAGE_ITEMS).fill(KUBE_PAGE_ITEMS),
  );
});
