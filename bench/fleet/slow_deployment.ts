/**
 * Measures how much a real agent with the default timeouts downloads to get the largest deployment over a slow link.
 *
 * @module
 */
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { WORKLOAD_MAX_BYTES } from "../../contracts/core/limits.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { startSlowLink } from "../../testing/servers/slow_link.ts";
import { nowS } from "./meters.ts";
import {
  type FleetRun,
  makeDeviceRoot,
  registerDevices,
  startBroker,
  startHost,
  startOperator,
  until,
  untilOnline,
} from "./processes.ts";
import type { Readings } from "./report.ts";

const TRAFFIC_HOST = new URL("./traffic_host.ts", import.meta.url);
const ROUND_TRIP_MS = 600;
const IMAGE = "registry.example/app:1";
/** How long after the deployment is ready the count goes on, in s: a repeated download would have started by then. */
const AFTERWARDS_S = 20;

/** Two files, because one may not be as large as the whole. */
function largestWorkload() {
  const withFiles = (chars: number) => {
    const files = [Math.floor(chars / 2), Math.ceil(chars / 2)]
      .map((length, index) => ({ target: `/etc/app/${index}.conf`, content: "x".repeat(length) }));
    return { containers: [{ name: "app", image: IMAGE, files }] };
  };
  return withFiles(WORKLOAD_MAX_BYTES - canonicalJson(withFiles(0)).length);
}

/** The run's `size` is the speed of the link in kbit/s, in each direction. */
export async function measureSlowDeployment({ directory, report, size }: FleetRun): Promise<Readings> {
  await using stack = new AsyncDisposableStack();
  const broker = await startBroker(stack, directory, 1);
  const { caFile, server } = broker;
  const operator = await startOperator(stack, broker, 1);
  await registerDevices(operator, 1);
  const link = stack.use(await startSlowLink(server.port, { bytesPerMs: size / 8, roundTripMs: ROUND_TRIP_MS }));
  const args = [`tls://127.0.0.1:${link.port}`, caFile, await makeDeviceRoot(server), "1", "1", IMAGE];
  const startedS = nowS();
  await stack.use(startHost(TRAFFIC_HOST, caFile, args)).readLine();
  const readyS = nowS();
  await untilOnline(operator, 1);

  report("deploying");
  const [bytesBefore, createdS] = [link.receivedBytes, nowS()];
  const { spec } = deployment({ name: "app", podmanV0: largestWorkload(), soakSeconds: 0 });
  await operator.store.create("FleetDeployment", { name: "app", labels: {}, spec });
  await until("the deployment", async () => (await operator.store.get("FleetDeployment", "app"))?.status?.ready === 1);
  const runningS = nowS();
  await until("the end of the count", async () => nowS() - runningS >= AFTERWARDS_S);
  const receivedBytes = link.receivedBytes - bytesBefore;
  return {
    "until the agent is READY, s": readyS - startedS,
    "until the deployment is ready, s": runningS - createdS,
    "received, KiB": receivedBytes / 1_024,
    "received / size of the workload (aim: 1.3)": receivedBytes / WORKLOAD_MAX_BYTES,
    "connections": link.connections,
  };
}
