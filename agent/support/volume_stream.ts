/**
 * The device's side of `fleetctl volume`: joins a transfer to a stream.
 *
 * @module
 */
import type { VolumeRequest } from "../../contracts/support/volume_transfers.ts";
import { type Stream, StreamEnded } from "../../lib/bus/stream/stream.ts";
import { TransferRefusal } from "../workloads/transfers/plan_transfer.ts";
import type { RequestedTransfers } from "../workloads/transfers/requested_transfers.ts";
import type { TransferClient } from "../workloads/transfers/transfer_steps.ts";

export type Transfers = Pick<RequestedTransfers, "run">;

/** Runs a transfer until the client has its last report. @throws {StreamEnded} if the device refuses it */
export async function serveTransfer(
  request: VolumeRequest,
  isDryRun: boolean,
  stream: Stream,
  transfers: Transfers,
): Promise<void> {
  const client: TransferClient = {
    isDryRun,
    signal: stream.ended,
    report: (report) => stream.post("report", report),
    // Compressing on the way out keeps that work out of the application's downtime, and needs no second file.
    send: async (content) => {
      for await (const chunk of content.pipeThrough(new CompressionStream("gzip"))) await stream.write("data", chunk);
    },
    receive: () => dataOf(stream),
  };
  await transfers.run(request, client).catch((error) => {
    throw error instanceof TransferRefusal ? new StreamEnded(error.reason, error.message) : error;
  });
  await stream.finish("end");
}

async function* dataOf(stream: Stream): AsyncIterable<Uint8Array> {
  while (true) {
    const { body, kind } = await stream.read();
    if (kind === "end") return;
    if (kind === "data") yield body;
  }
}
