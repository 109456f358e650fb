/**
 * A device with a small disk that gets one agent release and one image change in each round.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { systemClock } from "../../../lib/deadline.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { noiseLayer, type RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { appLayer, askPodman, PODMAN_STORAGE } from "../lab_podman.ts";
import { AgentSeries } from "./agent_series.ts";
import type { Round } from "./round_plan.ts";

const MIB = 1_024 * 1_024;
const WAIT_MS = 180_000;
/** The space that is free before the first round, in bytes: three agents, the updater's margin, and some images. */
const FREE_BYTES = 450 * MIB;
/**
 * More than is free beside the first image, in bytes, even before the first compiled agent arrives. Zeros compress, so only
 * Podman finds out that they do not fit.
 */
const TOO_LARGE_BYTES = FREE_BYTES;
const NOISE_BYTES = 2 * MIB;
/** The latest moment of a mishap after Podman has begun to unpack, in ms: about when it has the image. */
const PULL_MS = 1_000;
/** The same after an agent upgrade has begun. */
const RELEASE_MS = 4_000;
const FILLER = "/var/filler";

/** The layers that all images share. */
interface Layers {
  readonly base: Uint8Array;
  /** Podman unpacks it anew for each image, because it comes last. Its many files keep Podman busy for a moment. */
  readonly files: Uint8Array;
  readonly zeros: Uint8Array;
}

/** @param script Creates the layer's files in the current folder */
async function layerOf(directory: string, script: string): Promise<Uint8Array> {
  const pack = `mkdir "$0/layer"; cd "$0/layer"; ${script}; tar -cf ../layer.tar .; rm -r "$0/layer"`;
  await runProgram("sh", ["-ec", pack, directory]);
  return await Deno.readFile(`${directory}/layer.tar`);
}

export class AgeingDevice {
  readonly #lab: LabFleet;
  readonly #registry: RealRegistry;
  readonly #agents: AgentSeries;
  readonly #layers: Layers;
  readonly #desired: DesiredStateWriter;
  #pushes = 0;
  #generation = 0;
  /** The image that runs. */
  #image = "";

  private constructor(lab: LabFleet, registry: RealRegistry, agents: AgentSeries, layers: Layers) {
    this.#lab = lab;
    this.#registry = registry;
    this.#agents = agents;
    this.#layers = layers;
    this.#desired = new DesiredStateWriter(lab.fleet.bus, DEVICE_ID);
  }

  /** Shrinks the disk, and deploys the first image. */
  static async begin(lab: LabFleet, registry: RealRegistry): Promise<AgeingDevice> {
    const { device, fleet: { directory } } = lab;
    const ageing = new AgeingDevice(lab, registry, await AgentSeries.build(lab), {
      base: await appLayer(device, "base"),
      files: await layerOf(directory, "seq 1000 | xargs touch"),
      zeros: await layerOf(directory, `truncate -s ${TOO_LARGE_BYTES} zeros`),
    });
    // By default, the journal may take a tenth of the file system, of which the filler leaves far less.
    await device.sh("mkdir -p /etc/systemd/journald.conf.d /var/log/journal");
    await device.write("/etc/systemd/journald.conf.d/lab.conf", "[Journal]\nSystemMaxUse=16M\n");
    await device.sh(`systemctl restart systemd-journald
      fallocate -l $(($(df --output=avail -B1 /var | tail -1) - ${FREE_BYTES})) ${FILLER}; sync -f /var`);
    await ageing.#change(await ageing.#push());
    return ageing;
  }

  async round({ mishap, moment }: Round): Promise<void> {
    const image = await this.#push();
    if (mishap === "image too large") await this.#deployTooLarge();
    if (mishap === "undone pull" || mishap === "cut in a pull that is undone") {
      await this.#pullPartly(await this.#push(), moment);
      if (mishap === "undone pull") await this.#deploy(this.#image);
      else await this.#cut(() => this.#deploy(this.#image));
      await this.#until("ready");
    }
    if (mishap === "cut in the pull") {
      await this.#pullPartly(image, moment);
      await this.#cut();
    }
    await this.#change(image);
    await this.#release(mishap === "cut in the release" ? moment : undefined);
  }

  async #push(top = this.#layers.files): Promise<string> {
    const noise = () => noiseLayer(this.#lab.fleet.directory, NOISE_BYTES);
    const layers = [this.#layers.base, await noise(), await noise(), top];
    return (await this.#registry.push(`app:${++this.#pushes}`, layers)).reference;
  }

  async #deploy(image: string): Promise<void> {
    const app = containerOf("app", { image, command: ["/bin/sleep", "86400"], stopTimeoutSeconds: 0 });
    await this.#desired.write([entryDocument(1, [app], ++this.#generation)]);
  }

  #until(status: string) {
    return untilReported(this.#lab.fleet.bus, [`web-1 ${this.#generation} ${status}`], DEVICE_ID, WAIT_MS);
  }

  async #change(image: string): Promise<void> {
    await this.#deploy(image);
    await this.#until("ready");
    this.#image = image;
  }

  async #deployTooLarge(): Promise<void> {
    await this.#deploy(await this.#push(this.#layers.zeros));
    const [status] = await this.#until("failed ImageUnavailable");
    assertStringIncludes(JSON.stringify(status), "no space left on device");
  }

  async #pullPartly(image: string, moment: number): Promise<void> {
    const before = await this.#stored("layers");
    await this.#deploy(image);
    const hasBegun = async () => (await this.#stored("layers")).some((id) => !before.includes(id));
    await waitUntil("Podman to unpack", hasBegun, WAIT_MS, this.#lab.kind.quickLookIntervalMs);
    await systemClock.sleep(moment * PULL_MS);
  }

  /** The IDs in one of Podman's lists. Its API shows no layers, and waits while Podman unpacks. */
  async #stored(kind: "layers" | "images"): Promise<string[]> {
    const path = this.#lab.device.hostPath(`${PODMAN_STORAGE}/overlay-${kind}/${kind}.json`);
    return (JSON.parse(await Deno.readTextFile(path)) as { id: string }[]).map(({ id }) => id);
  }

  /** Syncs first, because only what has reached the disk can take space. */
  async #cut(whileOff?: () => Promise<void>): Promise<void> {
    const { device } = this.#lab;
    await device.sh("sync -f /var");
    await device.cut();
    await whileOff?.();
    await device.boot();
  }

  async #release(cutMoment?: number): Promise<void> {
    const lab = this.#lab;
    const { version, ...artifact } = await this.#agents.next();
    let attempt = await lab.upgrade(version, artifact);
    if (cutMoment !== undefined) {
      await lab.inPhase(attempt, "preparing");
      await systemClock.sleep(cutMoment * RELEASE_MS);
      await this.#cut();
      if ((await lab.ended(attempt)).phase === "failed") attempt = await lab.upgrade(version, artifact);
    }
    const { error, phase } = await lab.ended(attempt);
    assertEquals([phase, await lab.selected()], ["complete", version], error);
  }

  /** The space in use once the last change has arrived and the cleanups have run, without the filler and the journal. */
  async usedMib(): Promise<number> {
    const { device, paths } = this.#lab;
    const isRunning = async () => {
      const found = JSON.parse(await askPodman(device, "GET /libpod/containers/json")) as { Image: string }[];
      return found.length === 1 && found[0]?.Image === this.#image;
    };
    await waitUntil("the last image to run", isRunning, WAIT_MS);
    await waitUntil("two agents", async () => {
      return Number(await device.sh(`ls ${paths.binariesDirectory} | grep -c ^fleet-agent-v`)) <= 2;
    }, WAIT_MS);
    // A leak of one layer would hide in the margin.
    await waitUntil("three images, and no other layer than theirs and the container's", async () => {
      const images = (await this.#stored("images")).length;
      return images <= 3 && (await this.#stored("layers")).length === 1 + 3 * images + 1;
    }, 60_000);
    const kib = await device.sh(`sync -f /var
      echo $(($(df --output=used -k /var | tail -1) - $(du -sck ${FILLER} /var/log/journal | tail -1 | cut -f1)))`);
    return Math.round(10 * Number(kib) / 1_024) / 10;
  }

  /** Where the space is, to find a leak. */
  largestFolders(): Promise<string> {
    return this.#lab.device.sh("du -k -d 3 -t 256K /var/lib/containers /var/lib/harmony-fleet /var/tmp /var/log");
  }
}
