/**
 * The memory and CPU time that the operator's store needs to list a large fleet and keep it decoded:
 * `./dev deno run -A bench/operator/support/kubernetes_list.ts [DEVICES]`. The ledger is in a real NATS server. The API server is a
 * stand-in within this process, because a real one needs 3 GiB and minutes to take 100,000 devices.
 *
 * The figures in `bench/README.md` are with `--v8-flags=--max-semi-space-size=4,--max-old-space-size=256`.
 *
 * @module
 */
import process from "node:process";
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { FLEET_SIZE_MAX } from "../../../contracts/core/limits.ts";
import { openStore } from "../../../fleet/access/open_store.ts";
import { connectAdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";

function page(query: URLSearchParams, devices: number): object {
  const from = Number(query.get("continue"));
  const to = Math.min(devices, from + Number(query.get("limit")));
  const items = Array.from({ length: to - from }, (_, index) => ({
    metadata: {
      name: `device-${from + index}`,
      uid: `00000000-0000-4000-8000-${String(from + index).padStart(12, "0")}`,
      resourceVersion: "1",
      generation: 1,
      creationTimestamp: "2026-06-01T12:00:00Z",
      managedFields: "x".repeat(1_000),
    },
    spec: { groups: ["edge"] },
    status: sampleDeviceStatus(),
  }));
  // With a UID it passes for the namespace and the CRD too.
  return { metadata: { uid: "same", resourceVersion: "1", continue: to < devices ? String(to) : "" }, items };
}

if (import.meta.main) {
  const devices = Number(Deno.args[0] ?? FLEET_SIZE_MAX);
  await using stack = new AsyncDisposableStack();
  const answer = ({ url }: Request) => Response.json(page(new URL(url).searchParams, devices));
  const api = stack.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, answer));
  const nats = stack.adopt(await startNatsServer(), (server) => server.stop());
  const bus = await connectAdminBus({ servers: [nats.url], name: "bench", auth: { kind: "none" } });
  stack.defer(() => bus.close());
  await bus.ensureBuckets(BUCKET_SPECS, devices, 1);
  const cluster = { server: `http://127.0.0.1:${api.addr.port}`, namespace: "fleet" };
  const store = stack.adopt(await openStore({ bus, cluster, role: "operator" }), (store) => store.close?.());
  const cache = new Map<string, unknown>();
  for (let list = 1; list <= 3; list++) {
    const start = process.cpuUsage();
    for await (const event of store.watch("Device", new AbortController().signal)) {
      if (event.kind !== "put") break;
      cache.set(event.resource.metadata.name, event.resource);
    }
    const { system, user } = process.cpuUsage(start);
    const peakKib = Number(/VmHWM:\s*(\d+)/.exec(Deno.readTextFileSync("/proc/self/status"))?.[1]);
    const figures = {
      list,
      devices: cache.size,
      cpuSeconds: (system + user) / 1e6,
      peakMib: Math.round(peakKib / 1_024),
    };
    process.stdout.write(`${JSON.stringify(figures)}\n`);
  }
}
