/**
 * Shows and sorts devices by host name and site, which people know better than ids. This applies only to terminals and
 * the dashboard. Piped output keeps its columns and order, because scripts rely on them.
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import type { Column } from "../../display/blocks.ts";
import { joined, withDetail } from "../../display/format.ts";
import { SITE_LABEL } from "../../rollout/target.ts";
import { hostColumn } from "./inventory.ts";

type DeviceOf<Row> = (row: Row) => Device | undefined;

const hostOf = (device: Device | undefined) => device?.status?.inventory?.hostName;
const siteOf = (device: Device | undefined) => device?.metadata.labels?.[SITE_LABEL] || undefined;

/** Returns a text such as `till-3 in shop-12`. It leaves out what is unknown, and a host name that repeats the id. */
export function familiarName(device: Device | undefined): string | undefined {
  const [host, site] = [hostOf(device), siteOf(device)];
  return joined([host === device?.metadata.name ? undefined : host, site && `in ${site}`], " ");
}

export function siteColumn<Row>(deviceOf: DeviceOf<Row>): Column<Row> {
  return { title: "SITE", isAlias: true, cell: (row) => siteOf(deviceOf(row)) };
}

/** The columns `HOST` and `SITE`. A table has each of them only if a row fills it. */
export function hostAndSiteColumns<Row>(deviceOf: DeviceOf<Row>): Column<Row>[] {
  const columns = [hostColumn((row: Row) => deviceOf(row)?.status?.inventory), siteColumn(deviceOf)];
  return columns.map((column) => ({ ...column, isSparse: true }));
}

/**
 * Returns a key that sorts devices by site and then by host name. `till-2` precedes `till-10`, and unknown names come
 * last.
 */
export function siteAndHostKey(device: Device | undefined): string {
  const text = [siteOf(device), hostOf(device)].map((name) => name ?? "\uffff").join(" ");
  return text.toLowerCase().replaceAll(/\d+/g, (digits) => digits.padStart(10, "0"));
}

/** Sorts by {@link siteAndHostKey}. Rows with the same key keep their order. */
export function sortedBySiteAndHost<Row>(rows: readonly Row[], deviceOf: DeviceOf<Row>): Row[] {
  const groups = Map.groupBy(rows, (row) => siteAndHostKey(deviceOf(row)));
  return [...groups.keys()].sort().flatMap((key) => groups.get(key) ?? []);
}

/**
 * Matches a whole shell command, or a word that could be a device id. Matching commands whole keeps host names from
 * being inserted into them, so users can still paste them.
 */
const COMMAND_OR_WORD_REGEXP = /(?:fleetctl|install\.sh) [^']*|(?<=^|[ (])[a-z0-9-]+(?=[,;:.)]*(?: |$))/g;
/**
 * Matches a plain word or number. An id such as `canary` or `12` gets no familiar name, because it cannot be told apart
 * from ordinary text.
 */
const PLAIN_WORD_REGEXP = /^(?:[a-z]+|\d+)$/;

/**
 * Adds each device's {@link familiarName} after the first mention of its id in a finding (a problem in the status
 * report). A finding can quote stored messages from the operator, which already contain ids. So this function searches
 * the finished text for ids.
 */
export function withFamiliarNames<F extends { what: string; why: readonly string[]; next: string }>(
  finding: F,
  devices: ReadonlyMap<string, Device>,
): F {
  const mentioned = new Set<string>();
  const annotate = (text: string) =>
    text.replaceAll(COMMAND_OR_WORD_REGEXP, (word) => {
      if (mentioned.has(word) || PLAIN_WORD_REGEXP.test(word)) return word;
      mentioned.add(word);
      return withDetail(word, familiarName(devices.get(word)));
    });
  return { ...finding, what: annotate(finding.what), why: finding.why.map(annotate), next: annotate(finding.next) };
}
