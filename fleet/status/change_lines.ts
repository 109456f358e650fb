/**
 * The lines in which a finding about silent or crashing devices names what they installed shortly before.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { type RecentChange, SYSTEM_SUBJECT } from "../devices/recent_changes.ts";
import { age, counted } from "../display/format.ts";
import { versionOf } from "../history/content.ts";
import type { Tally } from "../rollout/tally.ts";
import type { FleetView } from "./fleet_view.ts";

/**
 * One line for each change, latest first.
 *
 * @param isMeant Picks the devices of the finding from the sample
 */
export function changeLines(
  view: FleetView,
  isMeant: (device: Device, changes: readonly RecentChange[]) => boolean,
  recentChanges = view.recentChanges,
): string[] {
  const sample = recentChanges.entries().filter(([name, changes]) => {
    const device = view.devices.get(name);
    return device !== undefined && isMeant(device, changes);
  }).map(([, changes]) => changes).toArray();
  // Changes are ordered by how long before each device's trouble they came, because a rollout reaches its devices at
  // different times.
  const byTitle = Map.groupBy(sample.flat(), ({ title }) => title).values().flatMap((same) => {
    const median = same.toSorted((a, b) => a.beforeMs - b.beforeMs)[Math.floor(same.length / 2)];
    return median === undefined ? [] : [{ ...median, devices: same.length }];
  });
  return [...byTitle].sort((a, b) => a.beforeMs - b.beforeMs || b.devices - a.devices).map((change, index) => {
    const what = `${change.title}${isReplaced(change, view) ? " (since replaced)" : ""}`;
    const where = `${change.devices} of ${counted(sample.length, "device")} checked`;
    return `${index === 0 ? "Last" : "Earlier"} change: ${what}, ${age(change.beforeMs)} before, on ${where}`;
  });
}

/**
 * Lists the recent changes of the troubled devices that installed a change of one release or deployment. Empty if that
 * change is the only one, because the finding names it anyway.
 *
 * @param example A device that the finding names, which may not have installed any change of `subject`
 */
export function otherChangeLines(view: FleetView, subject: string, example?: string): string[] {
  const titles = new Map<string, RecentChange>();
  const lines = changeLines(view, ({ metadata, status }, changes) => {
    // The example device gets special treatment only while it is offline. If it is online and has rolled the change
    // back, its other recent changes are not the cause, and listing them would mislead.
    const isSilentExample = metadata.name === example && status?.liveness !== "Online";
    const isMeant = isSilentExample || changes.some((change) => change.subject === subject);
    for (const change of isMeant ? changes : []) titles.set(change.title, change);
    return isMeant;
  }, changesFor(view, subject));
  // While a deployment's status is about a secret or a label, its findings do not name the workload.
  const [kind, name = ""] = subject.split("/");
  const isAboutValues = kind === "deployment" && view.deployments.get(name)?.status?.valueChange !== undefined;
  const isOwn = (change: RecentChange) =>
    change.subject === subject && !isReplaced(change, view) && !(isAboutValues && change.version !== undefined);
  return titles.size === 1 && titles.values().every(isOwn) ? [] : lines;
}

/**
 * Lists the changes of the devices that a tally counts as failed, if a system upgrade is among them. A deployment's own
 * changes need no such lines, because its rollout reports them.
 */
export function systemUpgradeLines(view: FleetView, tally: Tally | undefined): string[] {
  const sampled = new Set(tally?.failedDevices().map(([name]) => name).filter((name) => view.recentChanges.has(name)));
  const changes = [...sampled].flatMap((name) => view.recentChanges.get(name) ?? []);
  const wasUpgraded = changes.some(({ subject }) => subject === SYSTEM_SUBJECT);
  return wasUpgraded ? changeLines(view, ({ metadata }) => sampled.has(metadata.name)) : [];
}

/** The median time from a change of a release or deployment to the trouble on the sampled devices, in ms. */
export function installedBeforeMs(view: FleetView, subject: string): number {
  const times = [...changesFor(view, subject).values()]
    .flatMap((changes) => changes.find((change) => change.subject === subject)?.beforeMs ?? []);
  return times.sort((a, b) => a - b)[Math.floor(times.length / 2)] ?? Number.MAX_SAFE_INTEGER;
}

function changesFor(
  { changesBeforeRolloutHolds, recentChanges }: FleetView,
  subject: string,
): FleetView["recentChanges"] {
  return changesBeforeRolloutHolds.get(subject) ?? recentChanges;
}

function isReplaced({ subject, version }: RecentChange, { deployments, releases }: FleetView): boolean {
  if (subject === SYSTEM_SUBJECT) return false;
  const [kind, name = ""] = subject.split("/");
  const resource = (kind === "release" ? releases : deployments).get(name);
  return resource === undefined || (version !== undefined && version !== versionOf(resource.spec));
}
