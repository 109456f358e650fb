/**
 * The port through which the agent copies volumes into an archive, and replaces their content. Podman and the fake for
 * tests pass the same conformance suite (`tests/conformance/volume_transfers.ts`).
 *
 * | Transfer | Calls, in this order |
 * |---|---|
 * | export | `beginExport`, `copy`, `openCopy`, `tidy` |
 * | import | `beginImport`, `unpack`, `prepareSwap`, `swap`, `tidy` |
 * | undo | `beginUndo`, `prepareSwap`, `swap`, `tidy` |
 *
 * Transfers must not overlap. Only `copy` and `swap` need the volumes' containers stopped, and only `swap` changes their
 * content. Failures are the errors of `port.ts`.
 *
 * @module
 */
import type { ArchiveIndex } from "../../contracts/support/volume_archive.ts";
import type { ImportRequest, PreviousContent } from "../../contracts/support/volume_transfers.ts";

export interface VolumeSize {
  readonly name: string;
  readonly sizeBytes: number;
  readonly files: number;
}

/** A container that runs, or is about to, with one of the volumes. */
export interface VolumeUser {
  readonly id: string;
  readonly name: string;
}

/** An uncompressed archive on the device. Its reader must read it to the end or cancel it. */
export interface LocalCopy {
  readonly sizeBytes: number;
  readonly content: ReadableStream<Uint8Array<ArrayBuffer>>;
}

export interface VolumeSwap {
  /** Where the new content comes from. */
  readonly source: "archive" | "previous";
  /** Describes the content that the swap displaces. */
  readonly displaced: PreviousContent;
  /** Whether that content is deleted, and the previous content stays. Otherwise it becomes the previous content. */
  readonly keepsPrevious: boolean;
}

export interface VolumeTransfers {
  /** The content that the last swap has displaced. It is known once {@link recover} has succeeded. */
  readonly previous: PreviousContent | undefined;
  /** Whether {@link recover} has nothing to do. */
  readonly isRecovered: boolean;
  /** Whether {@link tidy} has something to delete. */
  readonly hasLeftovers: boolean;
  /**
   * Ends the work of a killed agent, and completes or undoes an interrupted swap. Until then, the containers of that
   * swap's volumes cannot start.
   */
  recover(): Promise<void>;
  /** Those of the volumes that exist. */
  existing(volumes: readonly string[]): Promise<string[]>;
  /** The containers that may be using one of the volumes, whoever has created them. */
  usersOf(volumes: readonly string[]): Promise<VolumeUser[]>;
  /** Measures existing volumes. @throws {DiskFullError} if their copy would not fit */
  beginExport(volumes: readonly string[], signal: AbortSignal): Promise<VolumeSize[]>;
  /** Writes the archive of the index's volumes, and adds their checkouts to the index. */
  copy(index: ArchiveIndex, signal: AbortSignal): Promise<void>;
  openCopy(): Promise<LocalCopy>;
  /** @throws {DiskFullError} if the archive and its content would not fit */
  beginImport(request: ImportRequest, signal: AbortSignal): Promise<void>;
  /**
   * Receives a gzipped archive, and unpacks it beside the volumes.
   *
   * @throws {FleetError} unless the archive is whole, matches the request, and holds nothing outside its volumes
   */
  unpack(request: ImportRequest, archive: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void>;
  beginUndo(signal: AbortSignal): Promise<void>;
  /** Does the part of a swap that needs no stop, such as creating missing volumes. */
  prepareSwap(swap: VolumeSwap): Promise<void>;
  /** Replaces the content of all volumes or of none, even if the power fails. */
  swap(): Promise<void>;
  /** Deletes the files of transfers that have ended. */
  tidy(): Promise<void>;
  /** Deletes the previous content. */
  expire(): Promise<void>;
}
