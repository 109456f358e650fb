/**
 * Shows the progress of a transfer of volumes, and the downtime that it has caused.
 *
 * @module
 */
import type { VolumeReport } from "../../contracts/support/volume_transfers.ts";
import { byteSize, duration } from "../../fleet/display/format.ts";
import { type ProgressReporter, type Terminal, withProgress } from "../render/terminal.ts";

/** Shows progress on a terminal only, so that a slow nightly backup does not fill a log. */
export function withTerminalProgress<T>(
  terminal: Terminal,
  what: string,
  work: (report: ProgressReporter) => Promise<T>,
): Promise<T> {
  return terminal.errIsTerminal ? withProgress(terminal, what, work) : work(() => {});
}

/** Formats `12.0 MiB of 1.0 GiB`, or only the first size if the total is unknown. */
export function bytesOfTotal(doneBytes: number, totalBytes: number | undefined): string {
  return totalBytes === undefined ? byteSize(doneBytes) : `${byteSize(doneBytes)} of ${byteSize(totalBytes)}`;
}

export type Downtime = Pick<VolumeReport, "downMs" | "stoppedMs">;

/** Returns the line that says for how long a deployment did not serve, or nothing if no container was stopped. */
export function downtimeLine(deployment: string, { downMs, stoppedMs }: Downtime): string {
  if (downMs !== undefined) return `${deployment} was stopped for ${duration(downMs)}\n`;
  // The deployment is not ready yet, or its agent does not say when it was.
  return stoppedMs === undefined ? "" : `${deployment} was stopped for at least ${duration(stoppedMs)}\n`;
}
