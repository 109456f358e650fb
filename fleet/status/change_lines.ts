/**
 * Builds the "Last change: …" lines of `fleetctl status`. They say what devices installed shortly before they went
 * offline or began to crash.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { type RecentChange, SYSTEM_SUBJECT } from "../devices/health/recent_changes.ts";
import { age, counted } from "../display/format.ts";
import { versionOf } from "../history/content.ts";
import type { Tally } from "../rollout/tally.ts";
import type { FleetView } from "./fleet_view.ts";

/**
 * Returns one line for each change that devices installed shortly before they went offline or crashed, latest first.
 *
 * @param isMeant Selects the devices to include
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
  // A rollout reaches each device at a different time, so a change has no single date to sort by. Sort instead by the
  // median time from installing the change to going offline or crashing.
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
 * Lists what devices installed shortly before they went offline or crashed. It covers the devices that got a change of
 * `subject`. Returns no lines if that change was the only one, because the problem report already names it.
 *
 * @param subject A release or deployment, such as `deployment/web`
 * @param example The device that the report uses as an example. If offline, it is included whatever it installed
 */
export function otherChangeLines(view: FleetView, subject: string, example?: string): string[] {
  const titles = new Map<string, RecentChange>();
  const lines = changeLines(view, ({ metadata, status }, changes) => {
    // Always include the `example` device if it is offline. An online example gets no such exception, because it might
    // merely have rolled back `subject`. Its other changes are then not to blame, and should not be listed.
    const isSilentExample = metadata.name === example && status?.liveness !== "Online";
    const isMeant = isSilentExample || changes.some((change) => change.subject === subject);
    for (const change of isMeant ? changes : []) titles.set(change.title, change);
    return isMeant;
  }, changesFor(view, subject));
  // If the only change is the one to `subject`, return no lines, because the problem report already names it. The
  // exception is a change of containers while an edited secret or label is rolling out: the report then names only that
  // edit.
  const [kind, name = ""] = subject.split("/");
  const isAboutValues = kind === "deployment" && view.deployments.get(name)?.status?.valueChange !== undefined;
  const isOwn = (change: RecentChange) =>
    change.subject === subject && !isReplaced(change, view) && !(isAboutValues && change.version !== undefined);
  return titles.size === 1 && titles.values().every(isOwn) ? [] : lines;
}

/**
 * Lists what a deployment's failed devices installed recently. Returns no lines unless one of them had a system
 * upgrade, because the deployment's rollout already reports its own changes.
 */
export function systemUpgradeLines(view: FleetView, tally: Tally | undefined): string[] {
  const sampled = new Set(tally?.failedDevices().map(([name]) => name).filter((name) => view.recentChanges.has(name)));
  const changes = [...sampled].flatMap((name) => view.recentChanges.get(name) ?? []);
  const wasUpgraded = changes.some(({ subject }) => subject === SYSTEM_SUBJECT);
  return wasUpgraded ? changeLines(view, ({ metadata }) => sampled.has(metadata.name)) : [];
}

/**
 * Returns the median time, in ms, from installing a change of `subject` to going offline or crashing, over the sampled
 * devices. `subject` looks like `deployment/web`.
 */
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
