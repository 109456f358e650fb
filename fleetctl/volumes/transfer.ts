/**
 * The client's side of the protocol in `contracts/support/volume_transfers.ts`.
 *
 * @module
 */
import { decodeBody } from "../../contracts/support/documents.ts";
import {
  type VolumePlan,
  type VolumeReport,
  volumeReport,
  type VolumeRequest,
} from "../../contracts/support/volume_transfers.ts";
import { type Stream, StreamEnded } from "../../lib/bus/stream/stream.ts";
import type { SupportClient } from "../connection/support_client.ts";

export type OnReport = (report: VolumeReport) => void;

/** Checks that the device can be asked for transfers. @throws {FleetError} if it is offline, or its agent is too old */
export function requireTransfers(client: SupportClient): Promise<void> {
  return client.requireAllowed({ volumes: {} });
}

/** Asks the device what it would do. @throws {FleetError} if it would refuse */
export function requestPlan(client: SupportClient, volumes: VolumeRequest): Promise<VolumePlan> {
  return client.withStream({ volumes, dryRun: true }, async (stream) => {
    const plan = await readPlan(stream);
    await readEnd(stream);
    return plan;
  });
}

/** Reads the report with which the device accepts a request. */
export async function readPlan(stream: Stream): Promise<VolumePlan> {
  const { plan } = await readUntil("planned", stream);
  if (plan === undefined) throw new StreamEnded("Failed", "the device has sent no plan");
  return plan;
}

/** Reads reports up to that of `step`, and returns that one. */
export async function readUntil(
  step: VolumeReport["step"],
  stream: Stream,
  onReport?: OnReport,
): Promise<VolumeReport> {
  while (true) {
    const { body, kind } = await stream.read();
    if (kind !== "report") throw new StreamEnded("Failed", `the device has sent '${kind}' before the step '${step}'`);
    const report = decodeBody(volumeReport, body);
    onReport?.(report);
    if (report.step === step) return report;
  }
}

/** Yields the data of a stream, up to its `end`. */
export async function* readData(stream: Stream, onReport?: OnReport): AsyncGenerator<Uint8Array> {
  while (true) {
    const { body, kind } = await stream.read();
    if (kind === "end") return;
    if (kind === "data") yield body;
    if (kind === "report") onReport?.(decodeBody(volumeReport, body));
  }
}

/** Takes the device's last message, for which the device waits. The result is known by then, so a loss is no error. */
export async function readEnd(stream: Stream): Promise<void> {
  await stream.read().catch(() => {});
}
