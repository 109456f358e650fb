/**
 * The options of `fleetctl get` that select among devices.
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { version } from "../../../contracts/core/formats.ts";
import {
  answerPackageQuery,
  PACKAGE_QUERY_FORM,
  type PackageMatches,
  type PackageQuery,
  parsePackageQuery,
  whyUnanswerable,
} from "../../../fleet/devices/listing/packages.ts";
import { isUnpatchedSince } from "../../../fleet/devices/listing/patching.ts";
import { deviceSearch, imageUsers } from "../../../fleet/devices/listing/search.ts";
import { toKebabCase } from "../../../fleet/display/format.ts";
import { parseSpanSeconds } from "../../../lib/time_span.ts";
import { collectGroups, decodeArgument } from "../../arguments.ts";
import { note, withProgress } from "../../render/terminal.ts";
import type { CommandContext } from "../../runner.ts";

export interface DeviceFilters {
  readonly search?: string;
  readonly group?: readonly string[];
  readonly agentVersion?: string;
  readonly image?: string;
  readonly package?: PackageQuery;
  /** Selects devices that have had no system upgrade for this long, in ms. */
  readonly unpatchedFor?: number;
}

const FILTERS = ["search", "group", "agentVersion", "image", "package", "unpatchedFor"] as const;

export function addDeviceFilters(get: Command): Command {
  const search = (text: string, earlier = "") => `${earlier} ${nonEmpty(text)}`;
  const agentVersion = (text: string) => decodeArgument(get, () => version(text, "--agent-version"));
  return get
    .option(
      "--search <text>",
      "only devices with these words in their host name, address, serial number or the like",
      search,
    )
    .option(
      "--group <group>",
      "only devices in this group; repeat it for devices in any of several groups",
      collectGroups(get),
    )
    .option("--agent-version <version>", "only devices that run this version of the agent", agentVersion)
    .addOption(
      new Option("--image <image>", "only devices with a container of this image, such as till or till:1.4")
        .argParser(nonEmpty).conflicts("watch"),
    )
    .addOption(
      new Option(
        "--package <query>",
        "only devices with such a version of a source package, such as 'openssl<3.0.15-1'",
      )
        .argParser(parsePackageOption).conflicts("watch"),
    )
    .addOption(
      new Option(
        "--unpatched-for <duration>",
        "only devices that have had no system upgrade for this long, such as 30d",
      )
        .argParser(parseSpanMs).conflicts("watch"),
    );
}

/** Trims an option's value and refuses an empty one, so that a script's unset variable does not select every device. */
function nonEmpty(text: string): string {
  if (/^[\s,]*$/.test(text)) throw new InvalidArgumentError("Expected at least one word.");
  return text.trim();
}

function parsePackageOption(text: string, earlier: PackageQuery | undefined): PackageQuery {
  // A second `--package` is refused. If it replaced the first, the user would think that the result covers both.
  if (earlier !== undefined) throw new InvalidArgumentError("Expected only one --package.");
  const query = parsePackageQuery(text);
  if (query === null) throw new InvalidArgumentError(`Expected ${PACKAGE_QUERY_FORM}.`);
  return query;
}

function parseSpanMs(text: string): number {
  // A bare number is refused: a user who types 30 here means days, but it would be parsed as seconds.
  const seconds = /^\d+$/.test(text) ? null : parseSpanSeconds(text);
  if (seconds === null) throw new InvalidArgumentError("Expected a duration such as 30d or 12h.");
  return seconds * 1_000;
}

/** Returns the flag of the first device filter that the user has given, such as `--search`. */
export function firstDeviceFilter(filters: DeviceFilters): string | undefined {
  const name = FILTERS.find((name) => filters[name] !== undefined);
  return name && `--${toKebabCase(name)}`;
}

/** Returns a predicate for the filters that need only the Device resource. Only these filters work in a watch. */
export function deviceMatcher({ agentVersion, group, search }: DeviceFilters): (device: Device) => boolean {
  const isFound = deviceSearch(search);
  return (device) =>
    (agentVersion === undefined || device.status?.agentVersion === agentVersion) &&
    (group === undefined || group.some((name) => device.spec.groups.includes(name))) && isFound(device);
}

interface FilteredDevices {
  readonly devices: Device[];
  /** The installed versions of the system package that the `--package` filter has matched. */
  readonly packageMatches?: PackageMatches;
}

/** Applies all filters. Warns if some devices could not be checked, because their packages are unknown. */
export async function filterDevices(
  devices: readonly Device[],
  filters: DeviceFilters,
  context: CommandContext,
): Promise<FilteredDevices> {
  const { image, unpatchedFor } = filters;
  const sinceMs = context.fleet.nowMs() - (unpatchedFor ?? 0);
  const matching = devices.filter(deviceMatcher(filters))
    .filter((device) => unpatchedFor === undefined || isUnpatchedSince(device, sinceMs));
  const remaining = image === undefined ? matching : await filterByImage(matching, image, context);
  return filters.package === undefined
    ? { devices: remaining }
    : await filterByPackage(remaining, filters.package, context);
}

async function filterByPackage(
  devices: readonly Device[],
  query: PackageQuery,
  { fleet, terminal }: CommandContext,
): Promise<FilteredDevices> {
  const { found, problem } = await withProgress(terminal, "reading packages", () => fleet.packageVersions(query.name));
  if (problem !== undefined) {
    const message = `Cannot filter by package: ${problem}; run this version's 'install.sh --control-plane'`;
    throw new FleetError(message, { code: "E_BUS_NO_BUCKET" });
  }
  const obstacle = whyUnanswerable(query, found);
  if (obstacle !== undefined) throw new FleetError(`Cannot filter by package: ${obstacle}`, { code: "E_NOT_FOUND" });
  const { matches, summary, warning } = answerPackageQuery(query, devices, found);
  await note(terminal, summary);
  if (warning !== undefined) await note(terminal, `warning: ${warning}`);
  return { devices: devices.filter(({ metadata }) => matches.versions.has(metadata.name)), packageMatches: matches };
}

async function filterByImage(devices: readonly Device[], image: string, { fleet, terminal }: CommandContext) {
  const { found: groups, problem } = await withProgress(terminal, "reading images", () => fleet.imageGroups());
  if (problem !== undefined) throw new FleetError(`Cannot filter by image: ${problem}`, { code: "E_STATE" });
  const found = imageUsers(groups, image);
  return devices.filter(({ metadata }) => found.has(metadata.name));
}
