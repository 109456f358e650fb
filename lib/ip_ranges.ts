/**
 * Tells whether an IP address is in a range, and whether a host is on loopback.
 *
 * @module
 */
import { BlockList, isIP } from "node:net";

/**
 * Whether an IP address is in a range: one address, or a network such as `10.0.0.0/8`. False if either is malformed, or
 * if one is IPv4 and the other IPv6.
 */
export function isInRange(address: string, range: string): boolean {
  const [, network = "", length = "128"] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(range) ?? [];
  const version = isIP(address);
  // `isIP` accepts a zone, as in `fe80::1%eth0`, but `BlockList` may throw on one.
  if (version === 0 || isIP(network) !== version || `${address}${network}`.includes("%")) return false;
  const [family, bits] = version === 4 ? ["ipv4", 32] as const : ["ipv6", 128] as const;
  const list = new BlockList();
  list.addSubnet(network, Math.min(Number(length), bits), family);
  return list.check(address, family);
}

/** Whether a host is `localhost` or a loopback address. An IPv6 address may be in brackets. */
export function isLoopbackHost(host: string): boolean {
  return host === "localhost" || isInRange(host, "127.0.0.0/8") || isInRange(host.replace(/^\[(.+)\]$/, "$1"), "::1");
}
