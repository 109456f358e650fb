/**
 * What a device reports about the health of its machine.
 *
 * @module
 */
import { type Decoder, flag, integer, object, oneOf, optional } from "../core/codec.ts";
import { described } from "../core/schema.ts";

/** Above this disk use, in percent, `fleetctl status` warns, and the device measures what takes the space. */
export const DISK_NEARLY_FULL_PERCENT = 90;
/**
 * The disk warning ends only at this lower percentage, so that a disk near the limit does not rewrite a status again
 * and again.
 */
export const DISK_RECOVERED_PERCENT = 88;

/**
 * The members of a heartbeat's `vitals` that only the updater can read. To keep heartbeats small, a bad reading is sent
 * under another name, `lowMiB` or `hotC`, instead of with an extra flag.
 */
export const MACHINE_READINGS = {
  memMiB: optional(integer(0)),
  tempC: optional(integer(-273)),
  lowMiB: optional(integer(0)),
  hotC: optional(integer(0)),
};
/**
 * A machine's available memory and temperature. The agent may read neither `/proc/meminfo` nor `/sys`, so the updater
 * adds these to its responses.
 */
export type MachineReadings = {
  /** The memory that programs can still get without swapping, in MiB. */
  readonly memMiB?: number;
  /** The processor's temperature in °C; absent without a sensor. */
  readonly tempC?: number;
  /** Takes the place of `memMiB` while the machine stays short of memory. */
  readonly lowMiB?: number;
  /** Takes the place of `tempC` while the machine stays too hot. */
  readonly hotC?: number;
};

/** Decodes the memory and temperature readings in a response of the updater. */
export const machineResponse: Decoder<{ readonly machine?: MachineReadings }> = object({
  machine: optional(object(MACHINE_READINGS)),
});

/** The categories into which a disk's used space is broken down. */
export const DISK_PARTS = ["images", "volumes", "containers", "logs", "agents", "other"] as const;
/** One of {@link DISK_PARTS}. */
export type DiskPart = (typeof DISK_PARTS)[number];

/** Decodes the breakdown of a disk's used space. */
export const diskUse: Decoder<DiskUse> = object({
  mount: described("The folder whose disk was measured.", oneOf(["/usr", "/var"])),
  podmanDisk: described("Whether Podman's own file system was measured instead of that folder's.", optional(flag)),
  inodesPct: described(
    "The share of the disk's inodes in use, in percent, if it is over 90.",
    optional(integer(0, 100)),
  ),
  images: described("Container images, in MiB.", optional(integer(0))),
  volumes: described("Podman's volumes, in MiB.", optional(integer(0))),
  containers: described("What containers have written outside their volumes, in MiB.", optional(integer(0))),
  logs: described("The logs of containers and of the system, in MiB.", optional(integer(0))),
  agents: described("The agent's binaries, in MiB.", optional(integer(0))),
  other: described("Everything else, and whatever could not be measured, in MiB.", integer(0)),
});
/** A breakdown of a disk's used space, in MiB. A part that is empty or could not be measured is absent. */
export type DiskUse = {
  readonly mount: "/usr" | "/var";
  readonly podmanDisk?: boolean;
  readonly inodesPct?: number;
  readonly images?: number;
  readonly volumes?: number;
  readonly containers?: number;
  readonly logs?: number;
  readonly agents?: number;
  readonly other: number;
};
