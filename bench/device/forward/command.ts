/**
 * `./dev bench forward`: a download through `fleetctl port-forward` and a real agent. It measures the speed beside plain
 * TCP on the same link, the memory of both programs, and the heartbeats' delay on a slow link.
 *
 * @module
 */
import { PERMISSIONS_FILE } from "../../../agent/support/permissions_file.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { Heartbeat } from "../../../contracts/devices/device.ts";
import { keySubject } from "../../../contracts/subjects.ts";
import { writeAll } from "../../../lib/byte_io.ts";
import { OPERATOR, ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { keptScript } from "../../../testing/builds/kept_script.ts";
import { startChild } from "../../../testing/child_process.ts";
import { FleetctlProgram } from "../../../testing/fleetctl/fleetctl_program.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { type Link, startSlowLink } from "../../../testing/servers/slow_link.ts";
import { type Readings, renderColumns } from "../../fleet/report.ts";
import { forgetPeak, parseProcessMemory } from "../../measure/process_memory.ts";

const MB = 1_000_000;
const BROADBAND: Link = { bytesPerMs: 1_250, roundTripMs: 100 };
const NARROWBAND: Link = { bytesPerMs: 8, roundTripMs: 100 };
const LAN: Link = { bytesPerMs: 12_500, roundTripMs: 2 };
const RATIO = "forwarded / plain TCP";

/** Sends each client as many bytes as it asks for. */
async function serveDownloads(listener: Deno.Listener): Promise<void> {
  const block = crypto.getRandomValues(new Uint8Array(50_000));
  const send = async (accepted: Deno.Conn) => {
    using socket = accepted;
    const wanted = new Uint32Array(1);
    await socket.read(new Uint8Array(wanted.buffer));
    for (let left = wanted[0] ?? 0; left > 0; left -= block.length) await writeAll(socket, block.subarray(0, left));
  };
  for await (const socket of listener) void send(socket);
}

/** Connects and downloads. Returns the speed in kB/s. */
async function download(port: number, sizeBytes: number): Promise<number> {
  const startMs = performance.now();
  const socket = await Deno.connect({ hostname: "127.0.0.1", port });
  await writeAll(socket, new Uint8Array(Uint32Array.of(sizeBytes).buffer));
  let receivedBytes = 0;
  for await (const chunk of socket.readable) receivedBytes += chunk.length;
  if (receivedBytes !== sizeBytes) throw new Error(`Got ${receivedBytes} of ${sizeBytes} bytes`);
  return sizeBytes / (performance.now() - startMs);
}

/** Starts an agent behind a link, and `fleetctl port-forward` beside the NATS server. */
async function forwardOver(shape: Link, device: ProcessDevice, port: number) {
  const { nats, root } = device;
  await using stack = new AsyncDisposableStack();
  const link = stack.use(await startSlowLink(nats.port, shape));
  const config = JSON.parse(await Deno.readTextFile(device.configPath));
  config.nats.servers = [`nats://127.0.0.1:${link.port}`];
  config.bounds = { heartbeatIntervalMs: 3_000 };
  await Deno.writeTextFile(device.configPath, JSON.stringify(config));
  const agent = startChild({ command: [await keptScript("fleet-agent"), "--config", device.configPath] });
  stack.defer(async () => void await agent.stop());
  await agent.printed(/"ready"/);
  const program = await keptScript("fleetctl");
  const { configFile } = await FleetctlProgram.create({ directory: root, servers: [nats.url], ...OPERATOR, program });
  const fleetctl = startChild({ command: [program, "--config", configFile, "port-forward", DEVICE_ID, `:${port}`] });
  stack.defer(async () => void await fleetctl.stop());
  const [, local] = await fleetctl.printed(/localhost:(\d+) /);
  return Object.assign(stack.move(), { link, port: Number(local), programs: { agent, fleetctl } });
}

async function measureSpeed(device: ProcessDevice, port: number): Promise<Readings> {
  await using forwarding = await forwardOver(BROADBAND, device, port);
  const plain = await download((await forwarding.link.relay(port)).port, 10 * MB);
  const forwarded = await download(forwarding.port, 10 * MB);
  return { "plain TCP, kB/s": plain, "forwarded, kB/s": forwarded, [RATIO]: forwarded / plain };
}

async function measureMemory(device: ProcessDevice, port: number): Promise<Readings> {
  await using forwarding = await forwardOver(LAN, device, port);
  const readings: Record<string, number> = {};
  // The largest size tells a leak from garbage that the runtime has not collected yet.
  for (const sizeMb of [10, 100, 400]) {
    for (const { pid } of Object.values(forwarding.programs)) forgetPeak(pid);
    await download(forwarding.port, sizeMb * MB);
    for (const [name, { pid }] of Object.entries(forwarding.programs)) {
      const { peakMib } = parseProcessMemory(await Deno.readTextFile(`/proc/${pid}/status`));
      readings[`${name}'s peak for ${sizeMb} MB, MiB`] = peakMib;
    }
  }
  return readings;
}

async function measureHeartbeats(device: ProcessDevice, port: number): Promise<Readings> {
  await using forwarding = await forwardOver(NARROWBAND, device, port);
  const readings: Record<string, number> = {};
  for (const streams of [16, 1]) {
    const delaysMs: number[] = [];
    const heartbeats = device.operator.core.connection.subscribe(keySubject(BUCKETS.deviceHeartbeat, DEVICE_ID), {
      callback: (_, message) => void delaysMs.push(Date.now() - Date.parse(message.json<Heartbeat>().at)),
    });
    await Promise.all(Array.from({ length: streams }, () => download(forwarding.port, 256_000 / streams)));
    heartbeats.unsubscribe();
    readings[`slowest heartbeat with ${streams} open, s`] = Math.max(...delaysMs) / 1_000;
  }
  return readings;
}

/** Prints a table, and returns the exit code. */
export async function benchForward(write: (text: string) => void): Promise<number> {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  void serveDownloads(listener);
  const { port } = listener.addr;
  await ProcessDevice.use(async (device) => {
    await Deno.writeTextFile(device.root + PERMISSIONS_FILE, JSON.stringify({ ports: [port] }), { mode: 0o644 });
    const readings = {
      ...await measureSpeed(device, port),
      ...await measureMemory(device, port),
      ...await measureHeartbeats(device, port),
    };
    write("speed at 10 Mbit/s and 100 ms; memory at 100 Mbit/s; heartbeats at 64 kbit/s\n");
    write(renderColumns("forward", { ours: readings, aim: { [RATIO]: 0.8 } }));
  });
  return 0;
}
