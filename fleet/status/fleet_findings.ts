/**
 * Findings about the fleet itself: its operator, its storage, its sites and its devices.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { shell } from "../../lib/shell_command.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS } from "../devices/advice.ts";
import { LIVENESS_OVERDUE_MS } from "../liveness/liveness.ts";
import { age, byteSize, counted, joined, NAMED_DEVICES_MAX, partialList, someNames } from "../display/format.ts";
import { isStopped } from "../rollout/advice.ts";
import { URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { runDeadlineMs } from "../tasks/run_state.ts";
import { changeLines } from "./change_lines.ts";
import { CREDENTIALS_EXPIRY_URGENT_MS, NOTHING_STARTS } from "./control_plane_findings.ts";
import { type Finding, instantOf, silenceLines } from "./finding.ts";
import { bySite, silentFromMs } from "./fleet_counts.ts";
import { SITE_LABEL } from "../rollout/target.ts";
import type { FleetView, OverdueWork } from "./fleet_view.ts";
import { subjectOf } from "./resource_health.ts";
import { RELEASE_FAILING_WINDOW_MS } from "./rollout_findings.ts";
import { SILENCE_URGENT_FOR_MS } from "./task_findings.ts";

/** How long work may wait for an operator before none is presumed to run, in ms: longer than any restart. */
export const OPERATOR_DOWN_AFTER_MS = 10 * 60_000;
/** How long devices must stay silent before it is urgent, in ms: longer than a reboot of theirs or their router's. */
const SILENCE_URGENT_AFTER_MS = 10 * 60_000;
/** Percentage of the fleet above which newly silent devices suggest a central cause. */
export const FLEET_SILENT_PERCENT = 5;
/** Quarantines within {@link RELEASE_FAILING_WINDOW_MS} that are urgent. It is low, because each one needs a visit. */
export const QUARANTINED_URGENT_MIN = 2;
/** Percentage of its size above which a bucket is urgent: sweeping has not helped, and writes will soon fail. */
export const BUCKET_FULL_PERCENT = 90;

export function fleetFindings(view: FleetView, nowMs: number): Finding[] {
  return [operatorDown, silence, quarantined, credentials, fullBuckets]
    .flatMap((find) => [...find(view, nowMs)]);
}

function* overdueWork(view: FleetView): Iterable<OverdueWork> {
  yield* view.overdue;
  for (const resources of [view.releases, view.deployments, view.runs, view.schedules]) {
    for (const resource of resources.values()) {
      const { metadata: { creationTimestamp, generation }, status } = resource;
      if (view.tooNewForOperator.has(resource.metadata.uid)) continue;
      const subject = subjectOf(resource);
      if (status === undefined) yield { what: `${subject} has no status`, sinceMs: Date.parse(creationTimestamp) };
      else if ((status.observedGeneration ?? generation) < generation) {
        yield { what: `The change to ${subject} has not taken effect`, sinceMs: undefined };
      }
    }
  }
  for (const [name, run] of view.runs) {
    if (run.status?.completedAt !== undefined || view.tooNewForOperator.has(run.metadata.uid)) continue;
    yield { what: `task/${name} has not ended at its deadline`, sinceMs: runDeadlineMs(run) };
  }
}

/** Detects that no operator is running, from work that is overdue, including the operators' heartbeat. */
function* operatorDown(view: FleetView, nowMs: number): Iterable<Finding> {
  const waitedMs = ({ sinceMs = nowMs - LIVENESS_OVERDUE_MS }: OverdueWork) => nowMs - sinceMs;
  const [oldest] = [...overdueWork(view)].sort((a, b) => waitedMs(b) - waitedMs(a));
  if (oldest === undefined || waitedMs(oldest) < LIVENESS_OVERDUE_MS) return;
  const urgent = waitedMs(oldest) >= OPERATOR_DOWN_AFTER_MS;
  yield {
    code: "OperatorDown",
    urgent,
    subject: "fleet",
    what: urgent ? "fleet-operator is not running, or cannot write" : "fleet-operator has not caught up yet",
    why: [oldest.what],
    since: instantOf(oldest.sinceMs),
    next: NOTHING_STARTS,
    command: shell`systemctl status fleet-operator`,
  };
}

/** The silences that are old enough to be real and new enough to be urgent. */
export function urgentSilence(counts: FleetView["counts"], nowMs: number) {
  const [fromMs, toMs] = [nowMs - SILENCE_URGENT_FOR_MS, nowMs - SILENCE_URGENT_AFTER_MS];
  const sites = counts.silentSites(nowMs);
  const recent = sites.filter(({ together }) => together.firstMs >= fromMs && together.firstMs <= toMs);
  const burst = counts.largestSilence(fromMs, toMs);
  // One silent site is a local problem. Several silent sites, or silent devices across the fleet, point to the control
  // plane.
  const scattered = (burst?.count ?? 0) - recent.reduce((most, { silent }) => Math.max(most, silent), 0);
  const isCentral = scattered >= URGENT_DEVICES_MIN && 100 * scattered > FLEET_SILENT_PERCENT * counts.devices;
  // If no device is online, nothing is known about the fleet. So this finding needs no minimum of devices and does not
  // expire. Devices on hold do not count, because they may have been switched off on purpose. While any device is off at
  // its usual hours, the last silence lies in the future.
  const isTotal = counts.byLiveness.Online === 0 && counts.held < counts.devices &&
    (counts.lastFellSilentMs ?? Infinity) <= toMs;
  return { sites, recent, burst, scattered, isCentral, isTotal };
}

/**
 * If most of the devices that fell silent together are overdue from a run's reboot, only the run's finding is urgent.
 */
export function withoutEchoedSilence(findings: readonly Finding[], view: FleetView, nowMs: number): Finding[] {
  const subjects = new Set(
    findings.flatMap(({ code, subject, urgent }) => code === "RebootsOverdue" && urgent ? [subject] : []),
  );
  const notBack = view.runs.values().filter((run) => subjects.has(subjectOf(run)))
    .reduce((sum, { metadata }) => sum + (view.runTallies.get(metadata.uid)?.notBack(nowMs).length ?? 0), 0);
  const isEcho = notBack > 0 && 2 * notBack > (urgentSilence(view.counts, nowMs).burst?.count ?? 0);
  return findings.map((finding) =>
    isEcho && (finding.code === "DevicesSilent" || finding.code === "SiteSilent")
      ? { ...finding, urgent: false }
      : finding
  );
}

function* silence(view: FleetView, nowMs: number): Iterable<Finding> {
  const { counts } = view;
  const { burst, isCentral, isTotal, recent, sites } = urgentSilence(counts, nowMs);
  for (const list of [sites, recent]) list.sort(bySite);
  const next = "Each device catches up by itself when it reconnects";
  const common = { code: "DevicesSilent", subject: "fleet", next, command: shell`fleetctl get devices` } as const;
  const late = counts.late(nowMs);
  const lateLines = late === 0
    ? []
    : [`${counted(late, "device")} went off as usual, but did not come back at the usual hour`];
  /** The changes that the devices installed before, if their silence counts from `fromMs` or later. */
  const changesSince = (fromMs: number) => changeLines(view, ({ status }) => (silentFromMs(status) ?? NaN) >= fromMs);
  if (isTotal && !isCentral && recent.length === 0) {
    return yield {
      ...common,
      urgent: true,
      what: "No device sends heartbeats",
      why: [
        ...lateLines,
        ...changesSince(0),
        "Check NATS, its certificate, DNS and the firewall, then the devices' power and network",
      ],
      since: instantOf(counts.lastFellSilentMs),
    };
  }
  for (const entry of sites) {
    const { devices, isLate, site, together } = entry;
    const urgent = recent.includes(entry);
    if (urgent && isCentral) continue;
    const spread = `All stopped within ${age(together.lastMs - together.firstMs + 1_000)}`;
    yield {
      code: "SiteSilent",
      urgent,
      subject: `site/${site}`,
      what: `${together.count} of ${devices} devices ${
        isLate ? "are not back at their usual hour" : "fell silent together"
      }`,
      why: [
        ...changeLines(view, (device) => isSilentAt(device, site)),
        isLate
          ? "They went off as usual, so check whether the site is open, then its power and network"
          : `${spread}, so check the site's power and network`,
      ],
      since: instantOf(together.firstMs),
      next,
      command: shell`fleetctl get devices -l ${SITE_LABEL}=${site}`,
    };
  }
  if (isCentral && burst !== undefined) {
    const dark = recent.length === 0 ? [] : [`Silent sites: ${someNames(recent.map(({ site }) => site))}`];
    yield {
      ...common,
      urgent: true,
      what: `${burst.count} of ${counts.devices} devices fell silent within ${
        age(burst.lastMs - burst.firstMs + 1_000)
      }`,
      why: [
        ...lateLines,
        ...changesSince(burst.firstMs),
        "No single site explains it, so check NATS, its certificate, DNS and the firewall",
        ...dark,
        ...silenceLines(view.silence),
      ],
      since: instantOf(burst.firstMs),
    };
    return;
  }
  const offAsUsual = counts.offAsUsual(nowMs);
  const silent = counts.silent - offAsUsual;
  if (silent <= sites.reduce((sum, site) => sum + site.silent, 0)) return;
  const names = offAsUsual === 0
    ? view.affectedBy("DevicesSilent").first.map(({ name }) => name)
    : view.silentBetween(0, nowMs).take(NAMED_DEVICES_MAX).map(({ metadata }) => metadata.name).toArray().sort();
  yield {
    ...common,
    urgent: false,
    what: `No heartbeat from ${silent} of ${counted(counts.devices, "device")}: ${partialList(names, silent)}`,
    why: [
      ...lateLines,
      ...changesSince(0),
      "A silent device is off, has no network, or cannot log in to NATS",
      ...silenceLines(view.silence),
    ],
    since: instantOf(counts.longestSilentSinceMs),
  };
}

export function isSilentAt({ metadata, status }: Device, site: string): boolean {
  return metadata.labels?.[SITE_LABEL] === site && silentFromMs(status) !== undefined;
}

function namesOf(devices: readonly Device[]): string {
  return someNames(devices.map(({ metadata }) => metadata.name));
}

function* quarantined(view: FleetView, nowMs: number): Iterable<Finding> {
  const all = [...view.affectedBy("DevicesQuarantined").names()].sort().flatMap((name) => view.devices.get(name) ?? []);
  const byRelease = Map.groupBy(all, ({ status }) => status?.upgrade?.releaseName);
  for (const [name, devices] of byRelease) {
    const times = devices.flatMap(({ status }) => status?.upgrade?.updatedAt ?? []).sort();
    const urgent = times.filter((at) =>
      nowMs - Date.parse(at) <= RELEASE_FAILING_WINDOW_MS
    ).length >= QUARANTINED_URGENT_MIN;
    const release = view.releases.get(name ?? "");
    const isSpreading = release !== undefined && !isStopped(release) &&
      view.releaseCounts.countsOf(release.metadata.name).pending > 0;
    yield {
      code: "DevicesQuarantined",
      urgent,
      subject: name === undefined ? "fleet" : `release/${name}`,
      what: `${counted(devices.length, "device")} could not restore the previous agent`,
      why: [joined([namesOf(devices), devices[0]?.status?.upgrade?.error], ": ") ?? ""],
      since: times[0],
      next: "Each refuses all upgrades until root runs 'fleet-updater repair' on it",
      command: urgent && isSpreading
        ? shell`fleetctl release pause ${name}`
        : shell`fleetctl describe device ${devices[0]?.metadata.name}`,
    };
  }
}

function* credentials({ counts, firstToExpire }: FleetView, nowMs: number): Iterable<Finding> {
  const atMs = counts.credentialsExpireAtMs;
  if (atMs === undefined || atMs - nowMs >= CREDENTIALS_EXPIRY_WARNING_MS) return;
  const urgent = atMs - nowMs < CREDENTIALS_EXPIRY_URGENT_MS;
  const withinMs = urgent ? CREDENTIALS_EXPIRY_URGENT_MS : CREDENTIALS_EXPIRY_WARNING_MS;
  const devices = counted(counts.credentialsExpiringBefore(nowMs + withinMs), "device");
  yield {
    code: "CredentialsExpire",
    urgent,
    subject: "fleet",
    what: `A credential or certificate expires within ${age(withinMs)} on ${devices}`,
    why: [`The first ${atMs < nowMs ? "expired" : "expires"} at ${instantOf(atMs)}, on ${firstToExpire}`],
    since: instantOf(atMs - withinMs),
    next: "Replace it while the device still connects; 'fleetctl nats move' replaces the CA of NATS without a visit",
    command: shell`fleetctl describe device ${firstToExpire}`,
  };
}

function* fullBuckets({ buckets }: FleetView): Iterable<Finding> {
  for (const [name, { maxBytes, usedBytes }] of buckets) {
    if (100 * usedBytes <= BUCKET_FULL_PERCENT * maxBytes) continue;
    yield {
      code: "BucketFull",
      urgent: true,
      subject: `bucket/${name}`,
      what: `${byteSize(usedBytes)} of ${byteSize(maxBytes)} are in use`,
      why: [
        "Its size follows the fleet's size; on a single server, raise that with the command below",
        "Without the installer, raise fleetSize in each operator's configuration, and restart the operators",
      ],
      since: undefined,
      next: "A full bucket stops new deployments and reports, but no undo or removal",
      command: shell`install.sh --control-plane --fleet-size N`,
    };
  }
}
