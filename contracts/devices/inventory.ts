/**
 * What a device says about its machine, so that a person can tell which one it is. A device can claim anything here,
 * so these values are shown and searched, and never decide who a device is or what it may do.
 *
 * @module
 */
import { type Decoder, integer, list, object, optional, text } from "../core/codec.ts";
import { shortText } from "../core/formats.ts";
import { described } from "../core/schema.ts";

/** Most addresses of each kind: enough for a wired, a wireless, a mobile and a VPN interface, with IPv4 and IPv6. */
export const ADDRESSES_MAX = 8;

export const ipAddress: Decoder<string> = text({ what: "an IP address", maxChars: 45, pattern: /^[0-9a-f.:]+$/ });

export const macAddress: Decoder<string> = text({
  what: "a MAC address in lower case",
  maxChars: 17,
  pattern: /^[0-9a-f]{2}(?::[0-9a-f]{2}){5}$/,
});

export const timeZoneName: Decoder<string> = text({
  what: "a time zone such as Europe/Berlin",
  maxChars: 64,
  pattern: /^[A-Za-z][A-Za-z0-9_+/-]*$/,
});

export const inventory: Decoder<Inventory> = object({
  hostName: described("The host name.", optional(shortText)),
  addresses: described("The IP addresses, IPv4 first.", optional(list(ipAddress, ADDRESSES_MAX))),
  macAddresses: described("The MAC addresses of the network cards.", optional(list(macAddress, ADDRESSES_MAX))),
  model: described("The vendor and model.", optional(shortText)),
  serialNumber: described("The serial number.", optional(shortText)),
  memoryBytes: described("The memory that the kernel can use.", optional(integer(1))),
  timeZone: described("The IANA name of the time zone.", optional(timeZoneName)),
});
/** What a device says about its machine. Nothing verifies it. A value that the device cannot read is absent. */
export type Inventory = {
  readonly hostName?: string;
  /** IP addresses, IPv4 first. */
  readonly addresses?: string[];
  readonly macAddresses?: string[];
  /** Vendor and model. */
  readonly model?: string;
  readonly serialNumber?: string;
  /** The memory that the kernel can use, in bytes. */
  readonly memoryBytes?: number;
  /** An IANA name such as `Europe/Berlin`. The reader's runtime may not know it. */
  readonly timeZone?: string;
};
