/**
 * Gives containers the device's search domains, so that a short name such as `printer` resolves as on the device.
 * Podman copies those domains only when it starts a container, and some versions leave them out on a shared network.
 *
 * @module
 */
import { readdirSync, readFileSync } from "node:fs";
import { isBefore } from "../api/podman_answers.ts";
import { isFromProgram, readDeviceResolvConf, readResolvConf, type ResolvConf } from "./resolv_conf.ts";

/** The domain of the names on a shared network. It comes first, so that no machine of the site can hide a service. */
export const PODMAN_DOMAIN = "dns.podman";

const SEARCH_LINE_REGEXP = /^(?:domain|search)[ \t](.*)\n?/gm;

/** Whether a version of Podman may give a container on a shared network no search domain but its own. */
export function dropsSearchDomains(version: string): boolean {
  return !isBefore(version, 4, 4) && isBefore(version, 5, 6);
}

/** Lists the search domains of a `resolv.conf`. Only the last such line counts, and a dot stands for no domain. */
function domainsIn(text: string): string[] {
  const [, line = ""] = [...text.matchAll(SEARCH_LINE_REGEXP)].at(-1) ?? [];
  return line.replace(/[#;].*/, "").split(/\s+/).filter((domain) => domain !== "" && domain !== ".");
}

/** Reads the device's search domains. Returns undefined while the device has no name server, as between two leases. */
export function readSearchDomains(machineRoot: string): string[] | undefined {
  const { text = "" } = readDeviceResolvConf(machineRoot) ?? readResolvConf(`${machineRoot}/etc/resolv.conf`) ?? {};
  return /^\s*nameserver\s/m.test(text) ? domainsIn(text) : undefined;
}

/** Whether a `containers.conf` chooses the containers' search domains. Podman's API does not report that setting. */
export function hasConfiguredDomains(machineRoot: string, home: string | undefined): boolean {
  const folders = [`${machineRoot}/etc/containers`, ...home === undefined ? [] : [`${home}/.config/containers`]];
  return folders.flatMap((folder) => {
    const dropIns = ifReadable(() => readdirSync(`${folder}/containers.conf.d`)) ?? [];
    const names = dropIns.filter((name) => name.endsWith(".conf")).map((name) => `containers.conf.d/${name}`);
    return ["containers.conf", ...names].map((name) => `${folder}/${name}`);
  }).some((path) => /^\s*dns_searches\s*=(?!\s*\[\s*\])/m.test(ifReadable(() => readFileSync(path, "utf8")) ?? ""));
}

function ifReadable<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/**
 * Returns the text of a container's `resolv.conf` with the device's search domains. Undefined if the file has them
 * already, or if the container's program has written it.
 */
export function textWithDomains(file: ResolvConf, startedMs: number, domains: readonly string[]): string | undefined {
  const present = domainsIn(file.text);
  const wanted = new Set([...present.filter((domain) => domain === PODMAN_DOMAIN), ...domains]);
  if ([...wanted].join() === [...new Set(present)].join() || isFromProgram(file, startedMs)) return undefined;
  const otherLines = file.text.replace(SEARCH_LINE_REGEXP, "").trimEnd();
  return wanted.size === 0 ? `${otherLines}\n` : `${otherLines}\nsearch ${[...wanted].join(" ")}\n`;
}
