/**
 * Finds devices by what a person knows about them, for `fleetctl get devices` and the dashboard.
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import type { ContainerImage, ImageGroup } from "../../ports/fleet_access.ts";
import { shell } from "../../../lib/shell_command.ts";

type Matcher = (device: Device) => boolean;

/**
 * Builds a device filter from a search text. Every word must match. The words are prepared once, because a fleet may
 * have 100,000 devices.
 */
export function deviceSearch(text = ""): Matcher {
  const words = text.split(/[\s,]+/).filter(Boolean);
  const matchers = [...words.map(wordMatcher), ...words.flatMap((word, index) => pairMatcher(word, words[index + 1]))];
  return (device) => matchers.every((matches) => matches(device));
}

function hasText({ metadata: { annotations = {}, labels = {}, name }, status }: Device, pattern: RegExp): boolean {
  const has = (text: string | undefined) => text !== undefined && pattern.test(text);
  const { hostName, model, serialNumber, timeZone } = status?.inventory ?? {};
  return has(name) || has(hostName) || has(serialNumber) || has(model) || has(timeZone) ||
    Object.values(labels).some(has) || Object.values(annotations).some(has);
}

/**
 * Matches a word and the number after it as a pair. A search for "till 7" must not find the device `till-12` just
 * because it is in shop 7.
 */
function pairMatcher(word: string, number = ""): Matcher[] {
  if (!/^[a-z]+$/i.test(word) || !/^\d{1,3}$/.test(number)) return [];
  const followedBy = (digits: string) => new RegExp(`${word}[-_ ]?0*${digits}(?![\\da-z])`, "i");
  const [wanted, any] = [followedBy(number), followedBy("\\d{1,3}")];
  return [(device) => hasText(device, wanted) || !hasText(device, any)];
}

function wordMatcher(word: string): Matcher {
  const [label = "", value] = word.split("=");
  if (value !== undefined) return ({ metadata }) => metadata.labels?.[label] === value;
  const pattern = wordPattern(word);
  const hasAddress = addressMatcher(word);
  return (device) => {
    const { spec, status } = device;
    return hasText(device, pattern) || hasAddress(device) || spec.groups.includes(word) ||
      status?.agentVersion === word || status?.joined?.tokenId === word;
  };
}

/**
 * Builds the pattern for one search word. A short number at the end of the word must match a whole number. Otherwise
 * "till-1" would find till-12, and "7" would find every device whose ID contains a 7. Words in which letters and digits
 * alternate, such as the ID fragment "7k2m9", are exempt.
 */
function wordPattern(word: string): RegExp {
  const escapeRegExp = (text: string) => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const [, start = "", number] = /^((?:.*[^\da-z])?[a-z]*)(\d{1,3})$/i.exec(word) ?? [];
  if (number === undefined) return new RegExp(escapeRegExp(word), "i");
  return new RegExp(`${escapeRegExp(start) || "(?<![\\d.])"}0*${number}(?![\\da-z])`, "i");
}

function addressMatcher(word: string): Matcher {
  const lowerCase = word.toLowerCase();
  // 10.0.0.7 must not find 10.0.0.70.
  const isWhole = /^\d+(?:\.\d+){3}$/.test(word);
  const isPart = !isWhole && /[.:]/.test(word);
  const isIp = (address: string) => isPart ? address.includes(lowerCase) : address === word;
  // Ignore separators in a MAC address. Users copy it from a sticker or a network switch, where it can have hyphens,
  // dots or no separator.
  const digits = lowerCase.replaceAll(/[:.-]/g, "");
  const mac = /^[0-9a-f]{4,12}$/.test(digits) && !/^\d+(?:\.\d{0,3})+$/.test(word)
    ? new RegExp([...digits].join(":?"))
    : undefined;
  const isMac = (address: string) => mac?.test(address) ?? false;
  return ({ status }) =>
    Boolean(status?.inventory?.addresses?.some(isIp) || status?.inventory?.macAddresses?.some(isMac));
}

/**
 * Whether a container uses the image `wanted`.
 *
 * @param wanted A reference such as `registry.example/shop/till:1.4`, a short form such as `till:1.4` or `shop/till`,
 * or the start of a digest
 */
function hasImage({ digest, image = "" }: ContainerImage, wanted: string): boolean {
  if (wanted.startsWith("sha256:")) return digest?.startsWith(wanted) === true || image.includes(`@${wanted}`);
  const [wantedName = "", wantedDigest] = wanted.split("@");
  const [tagged = "", pinnedDigest] = image.split("@");
  if (wantedDigest !== undefined && wantedDigest !== digest && wantedDigest !== pinnedDigest) return false;
  const untagged = tagged.replace(/:[^/]*$/, "");
  return [tagged, untagged].some((name) => `/${name}`.endsWith(`/${wantedName}`));
}

/** Returns the IDs of the devices that use an image. */
export function imageUsers(groups: readonly ImageGroup[], wanted: string): Set<string> {
  const using = groups.filter(({ containers }) => containers.some((container) => hasImage(container, wanted)));
  return new Set(using.flatMap(({ deviceIds }) => deviceIds));
}

/**
 * Finds the devices whose host name is `hostName`. Skips retired devices, because a replacement usually has the same
 * host name.
 */
export function withHostName(devices: readonly Device[], hostName: string): Device[] {
  const wanted = hostName.toLowerCase();
  return devices.filter(({ spec, status }) => !spec.retired && status?.inventory?.hostName?.toLowerCase() === wanted);
}

/** A hint to append to a message about an unknown device, in case the user gave a host name. */
export function hostNameHint(name: string): string {
  return ` (if that is a host name, find the id with: ${shell`fleetctl get devices --search ${name}`})`;
}
