/**
 * Finds the devices whose version of a Debian source package matches a query such as `openssl<3.0.15-1`. People use the
 * result to decide that a fleet is patched, so it also counts the devices that have not reported.
 *
 * @module
 */
import { PACKAGE_VERSION_REGEXP, SOURCE_NAME_REGEXP } from "../../../contracts/devices/package_list.ts";
import { SETTINGS_PACKAGE } from "../../../contracts/devices/settings.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { compareDebianVersions } from "../../../lib/debian_version.ts";
import { type Column, toned } from "../../display/blocks.ts";
import { counted } from "../../display/format.ts";

/**
 * The comparison results that satisfy each symbol: -1 is older, 0 equal, 1 newer. `<<` and `>>` are Debian notation for
 * `<` and `>`.
 */
const RELATIONS: Readonly<Record<string, readonly number[]>> = {
  "<": [-1],
  "<<": [-1],
  "<=": [-1, 0],
  "=": [0],
  "!=": [-1, 1],
  ">=": [0, 1],
  ">": [1],
  ">>": [1],
};
/** The maximum number of devices or OS releases that a message lists by name. */
const NAMED_MAX = 3;

/** Describes a valid query, for an error message that begins with "Expected". */
export const PACKAGE_QUERY_FORM =
  "a source package, alone or with <, <=, =, !=, >= or > and a version, such as 'openssl<3.0.15-1'";

export interface PackageQuery {
  readonly name: string;
  /**
   * The query's version condition. Absent if every version matches. `signs` says which installed versions match: -1 for
   * older than `version`, 0 for equal, 1 for newer. For example, `<=` gives `[-1, 0]`.
   */
  readonly bound?: { readonly signs: readonly number[]; readonly version: string };
}

/** Versions of one source package, by device id. */
export type PackageVersions = ReadonlyMap<string, readonly string[]>;

/** The devices that match a query. */
export interface PackageMatches {
  /** The matching devices, each with its matching versions. */
  readonly versions: PackageVersions;
  /** The version that a matching device has undone, by device id. Set only in an answer about the settings package. */
  readonly undone?: ReadonlyMap<string, string> | undefined;
}

export interface PackageAnswer {
  readonly matches: PackageMatches;
  /** How many devices match, have another version, lack the package, and have not reported. */
  readonly summary: string;
  /** A warning that the query probably does not mean what the user intended. */
  readonly warning: string | undefined;
}

/** Parses a query such as `openssl<3.0.15-1`. Returns null if it is invalid; see {@link PACKAGE_QUERY_FORM}. */
export function parsePackageQuery(text: string): PackageQuery | null {
  const [written = "", relation, version = "", ...rest] = text.split(/([<>=!]+)/).map((part) => part.trim());
  const name = written.toLowerCase();
  if (!SOURCE_NAME_REGEXP.test(name) || rest.length > 0) return null;
  if (relation === undefined) return { name };
  const signs = RELATIONS[relation];
  const isVersion = PACKAGE_VERSION_REGEXP.test(version) && /^(?:\d+:\d.*|\d[^:]*)(?<!-)$/.test(version);
  return signs !== undefined && isVersion ? { name, bound: { signs, version } } : null;
}

/**
 * Returns an error message if no device reports having the package. Without this error, the user would see an empty
 * result and could conclude that every device is patched.
 */
export function whyUnanswerable({ name }: PackageQuery, reported: PackageVersions): string | undefined {
  if (reported.size === 0) return `no device has reported whether it has ${name}`;
  if (reported.values().some((versions) => versions.length > 0)) return undefined;
  if (name === SETTINGS_PACKAGE) return `no device has installed ${name} yet; a task installs it`;
  return `no source package is named ${name} on the ${counted(reported.size, "device")} with a report; ` +
    "use the source's name, such as openssl for libssl3";
}

/** Answers a query for some devices. A device with several versions of the package matches if any of them does. */
export function answerPackageQuery(
  query: PackageQuery,
  devices: readonly Device[],
  reported: PackageVersions,
): PackageAnswer {
  const ids = devices.map(({ metadata }) => metadata.name);
  const installed = [...new Set(ids.flatMap((id) => reported.get(id) ?? []))];
  const wanted = new Set(installed.filter((version) => isMatch(query, version)));
  const matches = new Map<string, string[]>();
  for (const id of ids) {
    const versions = reported.get(id)?.filter((version) => wanted.has(version)) ?? [];
    if (versions.length > 0) matches.set(id, versions);
  }
  const unreported = ids.filter((id) => !reported.has(id));
  const lacking = ids.filter((id) => reported.get(id)?.length === 0).length;
  const others = ids.length - matches.size - lacking - unreported.length;
  const summary = `${query.name}: ${matches.size} matching, ${others} with another version, ${lacking} without it, ` +
    `${unreported.length} not reported${examplesText(unreported)}`;
  const undone = query.name === SETTINGS_PACKAGE ? undoneVersions(devices, reported) : undefined;
  const warnings = [renameWarning(query, devices, reported), epochWarning(query, installed), undoneWarning(undone)];
  const warning = warnings.filter((text) => text !== undefined).join(". Also, ");
  const undoneMatches = undone && new Map(undone.entries().filter(([id]) => matches.has(id)));
  return { matches: { versions: matches, undone: undoneMatches }, summary, warning: warning || undefined };
}

/** Finds the devices that have undone the settings that they list. dpkg keeps the new version after a rollback. */
function undoneVersions(devices: readonly Device[], reported: PackageVersions): Map<string, string> {
  const undone = new Map<string, string>();
  for (const { metadata: { name }, status } of devices) {
    const version = status?.undoneSettings?.version;
    if (version !== undefined && reported.get(name)?.includes(version)) undone.set(name, version);
  }
  return undone;
}

/** Also counts the devices that do not match, because a query for older versions must not miss them. */
function undoneWarning(undone: ReadonlyMap<string, string> | undefined): string | undefined {
  if (undone === undefined || undone.size === 0) return undefined;
  return `the installed version was undone on ${counted(undone.size, "device")}${examplesText([...undone.keys()])}, ` +
    "where earlier settings are in effect";
}

function isMatch({ bound }: PackageQuery, version: string): boolean {
  return bound === undefined || bound.signs.includes(Math.sign(compareDebianVersions(version, bound.version)));
}

function examplesText(names: readonly string[]): string {
  if (names.length === 0) return "";
  return ` (${names.slice(0, NAMED_MAX).join(", ")}${names.length > NAMED_MAX ? ", …" : ""})`;
}

/**
 * Warns if all reporting devices of an OS release lack the package. Distributions rename source packages between
 * releases, so those devices may be affected too. {@link whyUnanswerable} covers a name that no device has.
 */
function renameWarning(
  { name }: PackageQuery,
  devices: readonly Device[],
  reported: PackageVersions,
): string | undefined {
  const having = new Set<string>();
  const lacking = new Set<string>();
  for (const { metadata, status } of devices) {
    const versions = reported.get(metadata.name);
    if (versions === undefined || status?.os === undefined) continue;
    const release = `${status.os.name} ${status.os.version}`.trim();
    if (versions.length > 0) having.add(release);
    else lacking.add(release);
  }
  const releases = [...lacking.difference(having)].sort();
  if (releases.length === 0) return undefined;
  return `all selected devices of ${counted(releases.length, "OS version")}${examplesText(releases)} lack ${name}; ` +
    "its source package may have another name there";
}

/**
 * Warns if an installed version has a Debian epoch (a prefix such as `1:`) but the query has none, as is usual in
 * upstream advisories. The epoch is compared first, so `openssh<9.8` would miss the devices that have `1:9.2p1-2`.
 */
function epochWarning({ bound }: PackageQuery, installed: readonly string[]): string | undefined {
  const example = installed.find((version) => /^[1-9]\d*:/.test(version));
  if (bound === undefined || bound.version.includes(":") || example === undefined) return undefined;
  return `${example} counts as newer than ${bound.version} because of its epoch; ` +
    `did you mean ${parseInt(example)}:${bound.version}?`;
}

/** Adds the matching versions to a table of devices, after the devices' names. */
export function withPackageColumn<Row extends { readonly metadata: { readonly name: string } }>(
  columns: Column<Row>[],
  matches: PackageMatches | undefined,
): Column<Row>[] {
  if (matches === undefined) return columns;
  const cell = ({ metadata: { name } }: Row) => {
    const versions = matches.versions.get(name)?.join(",");
    return matches.undone?.has(name) ? toned(`${versions} (undone)`, "bad") : versions;
  };
  return columns.toSpliced(1, 0, { title: "INSTALLED", cell });
}
