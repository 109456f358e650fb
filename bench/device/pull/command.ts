/**
 * `./dev bench pull`: the bytes that a real agent receives for an image on a link that keeps breaking.
 *
 * A relay counts every byte from the registry. A cut costs about 16 KiB. SIGKILL costs more, because it also loses what
 * is in the socket's buffers.
 *
 * @module
 */
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { noiseLayer, RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { type Readings, renderColumns } from "../../fleet/report.ts";

const MIB = 1_024 * 1_024;
/** The layers that the device lacks. They lie on one that it has. */
const LAYERS_MIB = [12, 28, 60];
const CUT_EVERY_BYTES = 8 * MIB;
const OUTAGE_AFTER_BYTES = 30 * MIB;
const RESTART_AFTER_BYTES = 70 * MIB;
const WAIT_MS = 10 * 60_000;
const RATIO = "received / missing";

async function measure(device: ProcessDevice, podman: PodmanService, registry: RealRegistry): Promise<Readings> {
  const layers = [podman.layer];
  for (const mib of LAYERS_MIB) layers.push(await noiseLayer(podman.directory, mib * MIB));
  const { layerBytes, reference } = await registry.push("app:2", layers);
  const missingBytes = layerBytes.slice(1).reduce((sum, bytes) => sum + bytes);
  const deploy = (image: string, generation: number) => {
    const app = containerOf("app", { image, command: ["/bin/sleep", "3600"], stopTimeoutSeconds: 0 });
    return new DesiredStateWriter(device.operator).write([entryDocument(1, [app], generation)]);
  };
  const until = (status: string) => untilReported(device.operator, [`web-1 ${status}`], DEVICE_ID, WAIT_MS);

  const agent = await device.startReady();
  await deploy((await registry.push("app:1", [podman.layer])).reference, 1);
  await until("1 ready");
  registry.cutEvery(CUT_EVERY_BYTES, OUTAGE_AFTER_BYTES);
  await deploy(reference, 2);
  // The outage lasts until the agent has given up, and has reported that.
  await until("2 failed ImageUnavailable");
  registry.endOutage();
  await waitUntil("the time for the restart", () => registry.link.sentBytes >= RESTART_AFTER_BYTES, WAIT_MS, 1);
  agent.kill("SIGKILL");
  await agent.end();
  await device.startReady();
  await until("2 ready");
  const { sentBytes } = registry.link;
  return { "missing, MiB": missingBytes / MIB, "received, MiB": sentBytes / MIB, [RATIO]: sentBytes / missingBytes };
}

/** Prints a table, and returns the exit code. */
export async function benchPull(write: (text: string) => void): Promise<number> {
  const missing = findServer("docker-registry") ? await podmanMissing() : "no docker-registry here, see ./dev setup";
  if (missing !== undefined) return write(`Cannot measure: ${missing}\n`), 1;
  await using undo = new AsyncDisposableStack();
  const podman = undo.adopt(await PodmanService.start(), (service) => service.close());
  const registry = undo.use(await RealRegistry.start(`${podman.directory}/r`));
  await podman.writeUserFile(`certs.d/${registry.host}/ca.crt`, registry.caCert);
  await podman.writeUserFile("auth.json", registry.authFile);
  await ProcessDevice.use(async (device) => {
    device.environment = { HOME: podman.home };
    await device.configure({ podman: { enabled: true, socket: podman.socket } });
    const ours = await measure(device, podman, registry);
    write("a link that is cut every 8 MiB, with one outage and one kill of the agent; TLS and HTTP are counted\n");
    write(renderColumns("pull", { ours, aim: { [RATIO]: 1.1 } }));
  });
  return 0;
}
