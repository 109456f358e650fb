/**
 * `./dev bench image-deltas`: what an image update costs a real agent and Podman with deltas and without, beside the
 * deltas of `rdiff` and `xdelta3`.
 *
 * @module
 */
import { PROGRAMS } from "../../../build/programs.ts";
import { costNotes } from "../../../fleetctl/images/cost_notes.ts";
import { ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";
import { registryFlags } from "../../../testing/fleetctl/push_deltas.ts";
import { canRun, runProgram } from "../../../testing/run_program.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { type Readings, renderColumns } from "../../fleet/report.ts";
import { forgetPeak, parseProcessMemory } from "../../measure/process_memory.ts";
import { type LayerPair, SAMPLE_NAMES, type SampleName, samplePairs } from "./sample_layers.ts";

const KIB = 1_024;
const ONLY_FOR_MEMORY: readonly SampleName[] = ["large", "six-layers"];
const WAIT_MS = 20 * 60_000;
/** Each script prints what a device would download to get from the archive `$0` to the archive `$1`. */
const RIVALS = {
  gzip: 'gzip -c "$1"',
  rdiff: 'rdiff --block-size=512 signature "$0" - | rdiff delta - "$1" - | gzip -9',
  xdelta3: 'xdelta3 -e -9 -S lzma -B "$(stat -c %s "$0")" -c -s "$0" "$1"',
};

async function rivalKib(name: keyof typeof RIVALS, { newTar, oldTar }: LayerPair): Promise<number> {
  if (!canRun("which", [name])) return NaN;
  return Number(await runProgram("bash", ["-o", "pipefail", "-c", `${RIVALS[name]} | wc -c`, oldTar, newTar])) / KIB;
}

/** Waits for `work`, and returns the longest time without a new heartbeat meanwhile, in ms. */
async function longestSilenceMs(device: ProcessDevice, work: Promise<unknown>): Promise<number> {
  let isDone = false;
  let last = { beat: "", atMs: performance.now() };
  let longestMs = 0;
  const poll = async () => {
    const beat = JSON.stringify(await device.beat());
    longestMs = Math.max(longestMs, performance.now() - last.atMs);
    if (beat !== last.beat) last = { beat, atMs: performance.now() };
    return isDone;
  };
  await Promise.all([work.finally(() => isDone = true), waitUntil("the update", poll, WAIT_MS, 100)]);
  return longestMs;
}

/** Has a new agent run the image, and removes the image again. */
async function update(podman: PodmanService, { link }: RealRegistry, image: string) {
  let cost = { receivedKib: NaN, peakMib: NaN, silenceMs: NaN };
  await ProcessDevice.use(async (device) => {
    const { permissions, v8Flags } = PROGRAMS["fleet-agent"];
    device.permissions = [...permissions, `--v8-flags=${v8Flags.join()}`];
    device.environment = { HOME: podman.home };
    await device.configure({ podman: { enabled: true, socket: podman.socket } });
    // The first start compiles the bundle, which takes memory that no pull needs.
    const first = await device.startReady();
    first.kill("SIGTERM");
    await first.end();
    const { pid } = await device.startReady();
    forgetPeak(pid);
    link.sentBytes = 0;
    const app = containerOf("app", { image, command: ["/bin/sleep", "3600"], stopTimeoutSeconds: 0 });
    await new DesiredStateWriter(device.operator).write([entryDocument(1, [app], 1)]);
    const ready = untilReported(device.operator, ["web-1 1 ready"], DEVICE_ID, WAIT_MS);
    const silenceMs = await longestSilenceMs(device, ready);
    const { peakMib } = parseProcessMemory(await Deno.readTextFile(`/proc/${pid}/status`));
    cost = { receivedKib: link.sentBytes / KIB, peakMib, silenceMs };
  });
  await podman.podman("rmi", "--force", image);
  return cost;
}

/** Runs `fleetctl` as a process under GNU time. */
async function publish(registry: RealRegistry, image: string, folder: string) {
  const line = `image push-deltas ${image} --from 1 -o json ${await registryFlags(registry, folder)}`;
  const command = (await fromBundle("fleetctl"))(line.split(" "));
  const { updates } = JSON.parse(await runProgram("time", ["--format=%M %U", `--output=${folder}/time`, ...command]));
  const [peakKib = NaN, cpuSeconds = NaN] = (await Deno.readTextFile(`${folder}/time`)).split(" ").map(Number);
  return { deltaKib: updates[0].deltaBytes / KIB, peakMib: peakKib / KIB, cpuSeconds, notes: costNotes(updates) };
}

async function measure(sample: SampleName, write: (text: string) => void): Promise<Readings> {
  const pairs = await samplePairs(sample);
  const layers = (side: keyof LayerPair) => Promise.all(pairs.map((pair) => Deno.readFile(pair[side])));
  await using undo = new AsyncDisposableStack();
  const podman = undo.adopt(await PodmanService.start(), (service) => service.close());
  const registry = undo.use(await RealRegistry.start(`${podman.directory}/r`));
  await podman.writeUserFile(`certs.d/${registry.host}/ca.crt`, registry.caCert);
  await podman.writeUserFile("auth.json", registry.authFile);
  await podman.writeUserFile("policy.json", JSON.stringify({ default: [{ type: "insecureAcceptAnything" }] }));
  const old = await registry.push("app:1", [podman.layer, ...await layers("oldTar")]);
  const { reference } = await registry.push("app:2", [podman.layer, ...await layers("newTar")]);
  await podman.podman("pull", old.reference);
  const plain = await update(podman, registry, reference);
  const published = await publish(registry, reference, podman.directory);
  for (const note of published.notes) write(`  ${note}\n`);
  const ours = await update(podman, registry, reference);
  const [compared] = ONLY_FOR_MEMORY.includes(sample) ? [] : pairs;
  const rival = (name: keyof typeof RIVALS) => compared ? rivalKib(name, compared) : NaN;
  // The test registry compresses less than image builders do, so the plain layer is measured with gzip's default.
  const plainKib = await rival("gzip");
  return {
    "plain layer, KiB": plainKib,
    "rdiff, KiB": await rival("rdiff"),
    "xdelta3, KiB": await rival("xdelta3"),
    "our delta, KiB": published.deltaKib,
    "our delta / plain layer": published.deltaKib / plainKib,
    "our whole pull with TLS, KiB": ours.receivedKib,
    "our whole pull / plain layer": ours.receivedKib / plainKib,
    "agent's peak, plain, MiB": plain.peakMib,
    "agent's peak, delta, MiB": ours.peakMib,
    "longest heartbeat gap, plain, ms": plain.silenceMs,
    "longest heartbeat gap, delta, ms": ours.silenceMs,
    "fleetctl's peak, MiB": published.peakMib,
    "fleetctl's CPU, s": published.cpuSeconds,
  };
}

/** Prints a table for the named samples, or for all, and returns the exit code. */
export async function benchImageDeltas(names: readonly string[], write: (text: string) => void): Promise<number> {
  const samples = SAMPLE_NAMES.filter((name) => names.length === 0 || names.includes(name));
  if (samples.length < names.length) return write(`The samples are: ${SAMPLE_NAMES.join(", ")}\n`), 64;
  const missing = findServer("docker-registry") ? await podmanMissing() : "no docker-registry here, see ./dev setup";
  if (missing !== undefined) return write(`Cannot measure: ${missing}\n`), 1;
  const columns: Record<string, Readings> = {};
  for (const name of samples) {
    write(`measuring ${name}\n`);
    columns[name] = await measure(name, write);
  }
  write(renderColumns("image update", columns));
  return 0;
}
