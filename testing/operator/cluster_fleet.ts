/**
 * A fleet whose resources are in its own namespace of a real API server, with a real NATS server and scripted devices.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { API_VERSION, type ResourceKind } from "../../contracts/resources/resource.ts";
import { claimStore, openStore } from "../../fleet/access/open_store.ts";
import { collectionPath } from "../../fleet/stores/kubernetes/objects.ts";
import { KubernetesStore } from "../../fleet/stores/kubernetes/store.ts";
import { openFleet } from "../../fleetctl/connection/open_fleet.ts";
import { resolveConnection } from "../../fleetctl/connection/settings.ts";
import { runFleetctl } from "../../fleetctl/run_fleetctl.ts";
import { loadConfig } from "../../operator/config.ts";
import type { OperatorOptions } from "../../operator/operator.ts";
import { MemoryTerminal } from "../fakes/memory_terminal.ts";
import type { ApiServer, KubectlOptions } from "../servers/kubernetes/api_server.ts";
import { adminLogin, operatorLogin } from "../servers/kubernetes/fleet_namespace.ts";
import { startNatsServer } from "../servers/nats/nats_server.ts";
import { waitUntil } from "../wait_until.ts";
import { InProcessFleet } from "./in_process_fleet.ts";
import { natsBroker } from "./brokers.ts";
import { startOperator } from "./start_operator.ts";

/** Long enough for an API server on a busy machine. */
export const WAIT_MS = 120_000;

/** No device changes its liveness during a test, so that only the test causes writes. */
const BOUNDS = { heartbeatIntervalMs: 600_000, staleAfterMs: 1_200_000, lostAfterMs: 1_800_000 };

export function manifest(kind: ResourceKind, name: string, spec: object, metadata: object = {}) {
  return { apiVersion: API_VERSION, kind, metadata: { name, ...metadata }, spec };
}

export type ClusterFleet = Awaited<ReturnType<typeof clusterFleet>>;

export async function clusterFleet(server: ApiServer) {
  const { access, kubeconfig } = await adminLogin(server);
  const { namespace } = access;
  const account = await operatorLogin(server, namespace);
  const nats = await startNatsServer();
  const broker = natsBroker(nats);
  const store = new KubernetesStore(access, { fieldManager: "test" });
  const world = await InProcessFleet.open(broker, store);
  const stores = new DisposableStack();
  stores.defer(() => store.close());
  /** Why the operators' watches have failed. */
  const failures: string[] = [];

  const tryKubectl = (line: string, options: KubectlOptions = {}) =>
    server.kubectl(["--namespace", namespace, ...line.split(" ")], options);

  /** `$K` in the line selects the cluster. */
  async function tryFleetctl(
    line: string,
    input: object | string = "",
    terminal = new MemoryTerminal(),
    signal = new AbortController().signal,
  ) {
    const environment = (name: string) => name === "FLEETCTL_SERVERS" ? nats.url : undefined;
    const code: number = await runFleetctl(
      line.split(" ").map((word) => word === "$K" ? `--kubeconfig=${kubeconfig}` : word),
      {
        terminal,
        version: "",
        readInput: async () => new TextEncoder().encode(typeof input === "string" ? input : JSON.stringify(input)),
        resolveConnection: (flags) => resolveConnection(flags, environment),
        openFleet,
        environment,
        signal,
      },
    );
    return { code, out: terminal.stdout, err: terminal.stderr };
  }

  /** Waits until the newest operator has read everything and has nothing left to do. */
  async function settled(): Promise<void> {
    const operator = world.operators.at(-1);
    await waitUntil("an idle operator", () => operator?.state.current && operator.figures.waiting === 0, WAIT_MS);
  }

  return {
    access,
    failures,
    namespace,
    nats,
    store,
    world,
    settled,
    tryFleetctl,
    tryKubectl,
    path: (kind: ResourceKind, name = "") => `${collectionPath(namespace, kind)}/${name}`,

    /** Starts an operator, in the cluster with the shipped role. @returns a function that stops it */
    async operator(where: "cluster" | "embedded" = "cluster", changes: Partial<OperatorOptions> = {}) {
      const store = await openStore({
        bus: world.bus,
        space: world.bus.space,
        role: "operator",
        cluster: where === "cluster" ? account.access : undefined,
        clusterOptions: { retryMaxMs: 500, onWatchState: (_, error) => error && failures.push(error.message) },
      });
      stores.defer(() => store.close?.());
      assertEquals(await claimStore(world.bus, store.id), store.id);
      const stop = await world.operator({ store, bounds: BOUNDS, ...changes });
      await waitUntil("the operator's caches", () => world.operators.at(-1)?.state.current, WAIT_MS);
      return stop;
    },

    /** Runs an operator as its program does, with probes and metrics. */
    async program(where: "cluster" | "embedded") {
      const file = `${server.directory}/${namespace}-operator.json`;
      await Deno.writeTextFile(file, JSON.stringify({ nats: { servers: [nats.url] } }));
      const config = await loadConfig(file);
      const operator = startOperator({
        config: { ...config, bounds: { ...config.bounds, ...BOUNDS, statusWriteIntervalMs: 20 } },
        cluster: where === "cluster" ? account.access : undefined,
        connect: broker.connect,
      });
      await operator.says("serving metrics");
      return {
        ...operator,
        answers: (path: string, text: RegExp) =>
          waitUntil(`${text}`, async () => text.test(await operator.get(path)), WAIT_MS, 100),
      };
    },

    async kubectl(line: string, input?: object): Promise<string> {
      const { code, stderr, stdout } = await tryKubectl(line, { stdin: JSON.stringify(input ?? {}) });
      assertEquals(code, 0, `kubectl ${line}: ${stderr}`);
      return stdout;
    },

    async fleetctl(line: string, input?: object | string): Promise<string> {
      const { code, err, out } = await tryFleetctl(line, input);
      assertEquals(code, 0, `fleetctl ${line}: ${err}`);
      return out;
    },

    async [Symbol.asyncDispose](): Promise<void> {
      await world.close();
      stores.dispose();
    },
  };
}
