/**
 * Shows the progress of a transfer of volumes.
 *
 * @module
 */
import { byteSize } from "../../fleet/display/format.ts";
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
