/**
 * Reads the IP and MAC addresses by which a person would look for the device. They come from `/proc` and `/sys`,
 * because `Deno.networkInterfaces()` needs a netlink socket, which the updater's unit forbids.
 *
 * @module
 */
import { existsSync, readdirSync } from "node:fs";
import { accepts } from "../../contracts/core/codec.ts";
import { ADDRESSES_MAX, macAddress } from "../../contracts/devices/inventory.ts";
import { readSystemFile } from "../../lib/system_files.ts";

export interface Addresses {
  readonly addresses: string[];
  readonly macAddresses: string[];
}

/** Bridges of containers and virtual machines. Their addresses are omitted, because every device has the same ones. */
const LOCAL_BRIDGE = /^(?:docker|podman|cni|virbr|lxcbr|br-[0-9a-f]{12})/;
/** The kernel's flags for an IPv6 address that is temporary, a duplicate, deprecated or tentative. */
const SHORT_LIVED_FLAGS = 0x01 | 0x08 | 0x20 | 0x40;

/**
 * An IPv4 route. The numbers have the byte order of `/proc/net/route`, which is little-endian on x86_64 and aarch64.
 */
interface Route {
  readonly card: string;
  readonly network: number;
  readonly mask: number;
}

/**
 * Reads the device's IP and MAC addresses.
 *
 * @param root Prefix of `/proc` and `/sys`
 */
export function readAddresses(root: string): Addresses {
  const routes = rowsOf(`${root}/proc/net/route`).slice(1).map((row): Route => (
    { card: row[0] ?? "", network: parseInt(row[1] ?? "", 16), mask: parseInt(row[7] ?? "", 16) }
  ));
  const uplinks = new Set(routes.filter(({ mask }) => mask === 0).map(({ card }) => card));
  const firstFew = (all: string[]) => [...new Set(all)].slice(0, ADDRESSES_MAX);
  return {
    addresses: firstFew([...ipv4Addresses(root, routes, uplinks), ...ipv6Addresses(root)]),
    macAddresses: firstFew(macAddresses(root, uplinks)),
  };
}

function rowsOf(path: string): string[][] {
  return readSystemFile(path).split("\n").filter(Boolean).map((line) => line.trim().split(/\s+/));
}

/** Lists the device's IPv4 addresses. Those of a network card with a default route come first. */
function ipv4Addresses(root: string, routes: readonly Route[], uplinks: ReadonlySet<string>): string[] {
  const cardOf = (address: string) => {
    const number = address.split(".").reduceRight((sum, byte) => sum * 256 + Number(byte), 0);
    return routes.find(({ mask, network }) => mask !== 0 && (number & mask) >>> 0 === network)?.card ?? "";
  };
  const rank = (address: string) => uplinks.has(cardOf(address)) ? 0 : 1;
  const local = readSystemFile(`${root}/proc/net/fib_trie`).matchAll(
    /-- ([\d.]{7,15})\n(?: +\/.*\n)*? +\/32 host LOCAL/g,
  );
  return Array.from(local, ([, address = ""]) => address)
    .filter((address) => !/^(?:127|169\.254)\./.test(address) && !LOCAL_BRIDGE.test(cardOf(address)))
    .sort((a, b) => rank(a) - rank(b));
}

function ipv6Addresses(root: string): string[] {
  return rowsOf(`${root}/proc/net/if_inet6`).flatMap(([digits = "", , , scope, flags = "", card = ""]) => {
    const isLasting = scope === "00" && (parseInt(flags, 16) & SHORT_LIVED_FLAGS) === 0;
    if (!isLasting || LOCAL_BRIDGE.test(card) || !/^[0-9a-f]{32}$/.test(digits)) return [];
    // The URL parser writes an address in its shortest form.
    return new URL(`http://[${digits.match(/.{4}/g)?.join(":")}]`).hostname.slice(1, -1);
  }).sort();
}

function macAddresses(root: string, uplinks: ReadonlySet<string>): string[] {
  const folder = `${root}/sys/class/net`;
  const value = (card: string, name: string) => readSystemFile(`${folder}/${card}/${name}`).trim();
  // Skip a card whose MAC address keeps changing. A wireless card that is only scanning gets a new random one every few
  // minutes.
  const isSteady = (card: string) => value(card, "addr_assign_type") === "0" || value(card, "operstate") === "up";
  return (existsSync(folder) ? readdirSync(folder).sort() : [])
    .filter((card) => uplinks.has(card) || (existsSync(`${folder}/${card}/device`) && isSteady(card)))
    .map((card) => value(card, "address"))
    .filter((address) => accepts(macAddress, address) && address !== "00:00:00:00:00:00");
}
