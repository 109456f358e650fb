/**
 * A device that answers `fleetctl volume` on real support streams, and the archives that it exchanges. It has no volumes.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import { BUCKETS } from "../../contracts/buckets.ts";
import { streamRoutes, supportSubject } from "../../contracts/subjects.ts";
import { decodeBody, type SupportRequest, supportRequest } from "../../contracts/support/documents.ts";
import { ARCHIVE_END_NAME, ARCHIVE_INDEX_NAME, type ArchiveIndex } from "../../contracts/support/volume_archive.ts";
import type { VolumePlan, VolumeReport, VolumeRequest } from "../../contracts/support/volume_transfers.ts";
import { readData } from "../../fleetctl/volumes/transfer.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import { Stream, StreamEnded } from "../../lib/bus/stream/stream.ts";
import { systemClock } from "../../lib/deadline.ts";
import { bytesOf } from "../bytes.ts";
import { tempFolder } from "../temp_files.ts";

const INFO_FILE = new URL("../../tests/golden/wire/device_info.json", import.meta.url);

export const SAMPLE_INDEX: ArchiveIndex = {
  schema: 1,
  device: "till-7",
  deployment: "web",
  exportedAt: "2027-01-31T03:00:00.000Z",
  volumes: [{ name: "data", sizeBytes: 4_096, files: 2 }],
};

interface SampleTar {
  readonly index?: object;
  /** The content of the volume's only file. */
  readonly content?: Uint8Array;
  readonly members?: readonly string[];
  readonly format?: "posix" | "gnu";
}

/** Makes the uncompressed tar of an archive with the system's `tar`. */
export async function sampleTar(
  { content = new Uint8Array(1), format = "posix", index = SAMPLE_INDEX, members }: SampleTar = {},
): Promise<Uint8Array> {
  await using folder = await tempFolder();
  await Deno.mkdir(`${folder.dir}/data/_data`, { recursive: true });
  await Deno.writeFile(`${folder.dir}/data/_data/rows`, content);
  await Deno.writeFile(`${folder.dir}/${ARCHIVE_INDEX_NAME}`, bytesOf(index));
  await Deno.writeTextFile(`${folder.dir}/${ARCHIVE_END_NAME}`, "");
  const args = ["-c", `--format=${format}`, ...members ?? [ARCHIVE_INDEX_NAME, "data/_data", ARCHIVE_END_NAME]];
  return (await new Deno.Command("tar", { args, cwd: folder.dir, stderr: "inherit" }).output()).stdout;
}

export async function sampleArchive(tar: SampleTar = {}): Promise<Uint8Array> {
  return gzipSync(await sampleTar(tar));
}

/** A step of a transfer, or one of the two points that have no report. */
type Point = VolumeReport["step"] | "data" | "end";

export class ScriptedVolumeDevice implements AsyncDisposable {
  plan: VolumePlan = { volumes: ["data"], deployment: "web", leftOut: [], unused: [], jobs: [] };
  /** What an export sends, and what the last import has received. */
  archive: Uint8Array = new Uint8Array();
  /** Why the deployment does not become ready after a transfer. */
  problem: string | undefined;
  /** The containers that an export kills. */
  killed: string[] | undefined;
  /** What the device does before it reaches a point of a real transfer. It may wait, or throw a `StreamEnded`. */
  before: Partial<Record<Point, (stream: Stream) => unknown>> = {};
  /** The requests that were no dry run. */
  readonly transfers: VolumeRequest[] = [];
  readonly #stack = new AsyncDisposableStack();

  /** Reports the device's grant, and serves its streams through an administrator's connection. */
  static async start(bus: NatsBus, deviceId: string): Promise<ScriptedVolumeDevice> {
    const device = new ScriptedVolumeDevice();
    const info = { ...JSON.parse(await Deno.readTextFile(INFO_FILE)), deviceId, support: { exec: true, ports: [] } };
    await (await bus.bucket(BUCKETS.deviceInfo)).put(deviceId, bytesOf(info));
    const subscription = bus.core.connection.subscribe(supportSubject(deviceId), {
      callback: (_, { reply = "" }) => {
        const { down, up } = streamRoutes(deviceId, reply.slice(reply.lastIndexOf(".") + 1));
        const stream = new Stream((on) => bus.openChannel({ incoming: down, outgoing: up }, on), systemClock);
        const serving = device.#serve(stream);
        device.#stack.defer(() => serving);
        device.#stack.use(stream);
      },
    });
    device.#stack.defer(() => subscription.unsubscribe());
    await bus.flush(30_000);
    return device;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }

  async #serve(stream: Stream): Promise<void> {
    using _ = stream;
    try {
      await this.#answer(decodeBody(supportRequest, (await stream.read()).body), stream);
      await stream.finish("end");
    } catch (error) {
      if (!(error instanceof StreamEnded)) throw error;
      stream.close(error.reason, error.message, error.underWay ? { underWay: true } : {});
    }
  }

  async #answer({ dryRun, volumes }: SupportRequest, stream: Stream): Promise<void> {
    if (volumes === undefined) return;
    const planned = { step: "planned", plan: this.plan } as const;
    if (dryRun) return stream.post("report", planned);
    const report = async (document: VolumeReport) => {
      await this.before[document.step]?.(stream);
      stream.post("report", document);
    };
    this.transfers.push(volumes);
    await report(planned);
    if (volumes.export !== undefined) {
      await report({ step: "copying" });
      await report({ step: "sending", tarBytes: 10_240, stoppedMs: 1_200, ...this.killed && { killed: this.killed } });
      await this.before.data?.(stream);
      await stream.write("data", this.archive);
    } else {
      await this.before.data?.(stream);
      if (volumes.import !== undefined) {
        this.archive = Buffer.concat(await Array.fromAsync(readData(stream)));
        await report({ step: "unpacking" });
      }
      await report({ step: "swapping" });
      await report({ step: "starting", stoppedMs: 1_200 });
    }
    await report({ step: "ended", ...this.problem === undefined ? { downMs: 3_400 } : { problem: this.problem } });
    await this.before.end?.(stream);
  }
}
