/**
 * Counts what a lab device writes, at its block device.
 *
 * @module
 */
import type { Device } from "../device.ts";
import { CONTAINER_STORAGE } from "../lab_image.ts";

/** The position of the sectors written in `/sys/block/DEVICE/stat`, and their size, which is the same for every disk. */
const SECTORS_FIELD = 6;
const SECTOR_BYTES = 512;
const MARK = "/run/counting-writes";

/** What a device has written in some time. */
export interface Writes {
  readonly bytes: number;
  readonly elapsedMs: number;
  /** The files that have changed and still exist. */
  readonly files: readonly string[];
  readonly journalLines: readonly string[];
}

/** Flushes the device's only disk, and returns the bytes written to it so far. */
async function writtenBytes(device: Device): Promise<number> {
  const number = await device.sh(`sync -f ${CONTAINER_STORAGE}; findmnt -nro MAJ:MIN ${CONTAINER_STORAGE}`);
  const fields = (await Deno.readTextFile(`/sys/dev/block/${number}/stat`)).trim().split(/\s+/);
  return Number(fields[SECTORS_FIELD]) * SECTOR_BYTES;
}

/** Counts the writes of a device while `wait` runs. */
export async function countWrites(device: Device, wait: () => Promise<unknown>): Promise<Writes> {
  const lines = async (script: string) => (await device.sh(script)).split("\n").filter(Boolean);
  await device.sh(`journalctl --sync; rm -f ${MARK}; journalctl -q -n 1 --cursor-file ${MARK}`);
  const before = await writtenBytes(device);
  const startMs = performance.now();
  await wait();
  const elapsedMs = performance.now() - startMs;
  const bytes = await writtenBytes(device) - before;
  const files = await lines(`find /var ${CONTAINER_STORAGE} -xdev -ignore_readdir_race -type f -newer ${MARK}`);
  const journalLines = await lines(`journalctl -q --cursor-file ${MARK}`);
  return { bytes, elapsedMs, files, journalLines };
}
