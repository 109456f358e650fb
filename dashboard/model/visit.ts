/**
 * One request for a page. It reads the page's data, and collects warnings about data that is missing or old.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { TaskHistoryRecord, TaskRun } from "../../contracts/tasks/task_run.ts";
import { loadLiveness } from "../../fleet/devices/listing/kind.ts";
import {
  answerPackageQuery,
  PACKAGE_QUERY_FORM,
  type PackageMatches,
  parsePackageQuery,
  whyUnanswerable,
} from "../../fleet/devices/listing/packages.ts";
import { imageUsers } from "../../fleet/devices/listing/search.ts";
import { ALARM_VALID_MS } from "../../fleet/ports/alarms.ts";
import type { DeploymentListing, FleetAccess, History } from "../../fleet/ports/fleet_access.ts";
import type { ResourceRow } from "../../fleet/resources/kind.ts";
import { readRolloutsInFull } from "../../fleet/kinds/staged.ts";
import type { StagedKind } from "../../fleet/ports/resource_store.ts";
import { readChangesOfSample } from "../../fleet/status/change_sample.ts";
import type { Finding } from "../../fleet/status/finding.ts";
import {
  readControlPlaneState,
  readDeploymentTally,
  readHarmfulRollouts,
  readImages,
  readOverdueWork,
  readPauses,
  readRunTally,
  readUndoable,
  recheckOperatorHeartbeat,
} from "../../fleet/status/read_view.ts";
import { type StatusReport, statusReport } from "../../fleet/status/report.ts";
import { talliedDeployments } from "../../fleet/status/rollout_findings.ts";
import { reportedRuns } from "../../fleet/status/task_findings.ts";
import { DASHBOARD_OLD_AFTER_MS, type LiveFleet, type Reuse } from "./live_fleet.ts";
import { milestonesOf } from "./milestones.ts";
import { queryOf } from "./query.ts";

/** For the checks of heartbeats and bucket sizes. A stopped operator must show less than a minute late. */
const CHECKS_REUSE = { minMs: 50_000 };
/** For the operator's alarms. A reuse of half their lifetime misses none. */
const ALARMS_REUSE = { minMs: ALARM_VALID_MS / 2 };
/** For the heartbeats in a list of devices. A device normally sends one every 30 seconds. */
const SEEN_REUSE = { minMs: 30_000 };
/** For the history. A record may be written a moment after the change of its resource. */
const HISTORY_BASIS = { settleMs: 5_000, maxMs: 50_000 };
/** For a deployment's reports. Its status follows their results, but not details such as a download's progress. */
const TARGETS_BASIS = { settleMs: 0, maxMs: 10_000 };
/** For the findings about images, which take every report of every device. They may be ten minutes old. */
export const IMAGES_REUSE = { minMs: 540_000 };
/** How long the causes of devices' trouble are reused, in ms for each device. In a large fleet, some always changes. */
const CAUSES_REUSE_PER_DEVICE_MS = 200;

/**
 * The fleet's status report. `isComplete` is false while data that could reveal more problems (findings) is still
 * unread.
 */
export type FindingsReport = StatusReport & { readonly isComplete: boolean };

export class Visit {
  readonly live: LiveFleet;
  readonly url: URL;
  /** Whether the page has buttons that change resources, or only commands to copy. */
  readonly canAct: boolean;
  /** Whether the page offers logs, usage and restarts. */
  readonly canSupport: boolean;
  readonly nowMs: number;
  readonly notes = new Set<string>();
  /** The age of the oldest data on the page, or 0 if no data is older than {@link DASHBOARD_OLD_AFTER_MS}. */
  lagMs = 0;
  #report: Promise<FindingsReport> | undefined;

  constructor(live: LiveFleet, url: URL, canAct: boolean, canSupport = canAct) {
    this.live = live;
    this.url = url;
    this.canAct = canAct;
    this.canSupport = canSupport;
    this.nowMs = live.fleet.nowMs();
  }

  query(name: string): string | undefined {
    return queryOf(this.url, name);
  }

  /**
   * Reads through the shared `ReadCache`, and adds any problem to the page's notes. Returns undefined until a read has
   * succeeded.
   */
  async read<T extends object>(
    key: string,
    load: (fleet: FleetAccess) => Promise<T>,
    reuse?: Reuse,
  ): Promise<T | undefined> {
    const { ageMs, problem, value } = await this.live.reads.get(key, () => load(this.live.fleet), reuse);
    // Add no note while the dashboard has lost contact with the fleet, because a banner already says so.
    if (problem !== undefined && this.live.oldSinceMs === undefined) {
      this.notes.add(`Part of this page is missing or old: ${problem}`);
    }
    if (ageMs > DASHBOARD_OLD_AFTER_MS) this.lagMs = Math.max(this.lagMs, ageMs);
    return value;
  }

  /** Reads data that changes only when a release, deployment, run or schedule reaches a milestone. */
  readAtMilestones<T extends object>(key: string, load: (fleet: FleetAccess) => Promise<T>): Promise<T | undefined> {
    return this.read(key, load, { basis: { ...HISTORY_BASIS, text: milestonesOf(this.live.view) } });
  }

  async readHistory<T>(
    key: string,
    load: (fleet: FleetAccess) => Promise<History<T>>,
  ): Promise<readonly T[] | undefined> {
    const history = await this.readAtMilestones(key, load);
    if (history?.unreadable.length) {
      this.notes.add(`Unreadable history records are left out, such as ${history.unreadable[0]}`);
    }
    return history?.found;
  }

  /** Reads the history records of ended task runs, newest first. */
  endedRuns(): Promise<readonly TaskHistoryRecord[] | undefined> {
    return this.readHistory("runs", (fleet) => fleet.taskHistory());
  }

  /**
   * Reads the rollout history of the named release or deployment. Without a name, reads the history of every resource
   * of that kind.
   */
  rollouts(name?: string, kind: StagedKind = "AgentRelease"): Promise<readonly RolloutHistoryRecord[] | undefined> {
    return this.readHistory(`rollouts ${kind} ${name ?? ""}`, (fleet) => readRolloutsInFull(kind, fleet, name));
  }

  /** Adds the latest heartbeats to one page of devices. */
  async deviceRows(devices: readonly Device[]): Promise<readonly ResourceRow<Device>[]> {
    const names = devices.map(({ metadata }) => metadata.name);
    // Judge heartbeats as of their read, and only for the liveness that the devices had then. Otherwise a heartbeat that
    // has merely not been read yet would make its device look silent.
    const key = `seen ${names} ${devices.map(({ status }) => status?.livenessSince)}`;
    const load = async (fleet: FleetAccess) => ({ ...await fleet.heartbeatTimes(names), atMs: fleet.nowMs() });
    const times = await this.read(key, load, SEEN_REUSE);
    if (times === undefined || this.live.oldSinceMs !== undefined) return devices;
    const { notes, rows } = await loadLiveness(devices, { heartbeatTimes: async () => times, nowMs: () => times.atMs });
    for (const note of notes) this.notes.add(note);
    return rows;
  }

  /** Adds the latest heartbeats and the deployment statuses to one page of devices. */
  async rowsWithContainers(devices: readonly Device[]): Promise<readonly ResourceRow<Device>[]> {
    const names = devices.map(({ metadata }) => metadata.name);
    const [rows, statuses] = await Promise.all([
      this.deviceRows(devices),
      this.read(`containers ${names}`, (fleet) => fleet.deploymentStatuses(names)),
    ]);
    return rows.map((row) => ({ ...row, deployments: statuses?.found.get(row.metadata.name) }));
  }

  /** The ids of the devices that have an image. Empty until they have been read. */
  async imageUsers(image: string): Promise<ReadonlySet<string>> {
    const groups = await this.read("image groups", (fleet) => fleet.imageGroups());
    if (groups === undefined) this.notes.add("Still reading which devices have this image");
    return imageUsers(groups?.found ?? [], image);
  }

  /**
   * Returns the devices that match a package query, with a summary. If the query cannot be answered, the summary says
   * why.
   */
  async packageMatches(
    text: string,
    devices: readonly Device[],
  ): Promise<{ matches: PackageMatches; summary: string }> {
    const unanswered = (why: string) => ({
      matches: { versions: new Map() },
      summary: `Cannot filter by package: ${why}`,
    });
    const query = parsePackageQuery(text);
    if (query === null) return unanswered(`expected ${PACKAGE_QUERY_FORM}`);
    const versions = await this.read(`package ${query.name}`, (fleet) => fleet.packageVersions(query.name));
    if (versions === undefined) return unanswered("the devices' lists have not been read yet");
    const problem = versions.problem ?? whyUnanswerable(query, versions.found);
    if (problem !== undefined) return unanswered(problem);
    const answer = answerPackageQuery(query, devices, versions.found);
    if (answer.warning !== undefined) this.notes.add(answer.warning);
    return answer;
  }

  /** Loads the tally of a run's or deployment's device results into the view. Returns whether the read has finished. */
  async loadTally(resource: TaskRun | FleetDeployment): Promise<boolean> {
    if (resource.kind === "FleetDeployment") return await this.loadTargets(resource) !== undefined;
    return await this.#loadIntoView(resource.metadata.uid, (fleet) => readRunTally(this.live.view, fleet, resource));
  }

  /** Reads a deployment's entries and reports, and loads their tally into the view. Undefined until they are read. */
  async loadTargets({ metadata }: FleetDeployment): Promise<DeploymentListing | undefined> {
    if (!this.live.isLoaded) return undefined;
    const { uid } = resourceIdentity(metadata);
    const basis = { ...TARGETS_BASIS, text: `${metadata.resourceVersion} ${this.live.deviceChanges}` };
    return await this.read(uid, async (fleet) => {
      const listing = await fleet.deployments({ deploymentId: uid });
      await readDeploymentTally(this.live.view, { nowMs: fleet.nowMs, deployments: async () => listing }, uid);
      return listing;
    }, { basis });
  }

  /**
   * Returns the failed or unhealthy deployments and their reasons, by device id. They come from the deployments' tallies,
   * because a device's status does not list them.
   */
  async unhealthyDeployments(): Promise<ReadonlyMap<string, readonly string[]>> {
    const { view } = this.live;
    const failing = [...view.deployments.values()].filter(({ status }) => status?.failed || status?.unhealthy);
    const areRead = await Promise.all(failing.map((deployment) => this.loadTally(deployment)));
    if (areRead.includes(false) && this.live.isLoaded) {
      this.notes.add("Still reading on which devices containers have failed");
    }
    const found = new Map<string, string[]>();
    for (const { metadata } of failing) {
      const tally = view.deploymentTallies.get(resourceIdentity(metadata).uid);
      const failures = new Map([...tally?.failedDevices() ?? [], ...tally?.unhealthy.failedDevices() ?? []]);
      for (const [id, { reason }] of failures) {
        found.set(id, [...found.get(id) ?? [], `${metadata.name}: ${reason ?? "failed"}`]);
      }
    }
    return found;
  }

  /** Returns the report that `fleetctl status` would print. It is computed once for each request. */
  report(): Promise<FindingsReport> {
    return this.#report ??= this.#readReport();
  }

  async findingsAbout(subject: string): Promise<Finding[]> {
    return (await this.report()).findings.filter((finding) => finding.subject === subject);
  }

  async #readReport(): Promise<FindingsReport> {
    const { isLoaded, reads, view } = this.live;
    if (!reads.has("overdue")) view.overdue = [];
    if (!reads.has("control plane")) view.controlPlane = {};
    const causesReuse = {
      minMs: Math.min(CHECKS_REUSE.minMs, CAUSES_REUSE_PER_DEVICE_MS * view.devices.size),
      basis: { ...HISTORY_BASIS, text: `${milestonesOf(view)} ${this.live.deviceChanges}` },
    };
    const [usage, ...checks] = await Promise.all([
      this.read("buckets", (fleet) => fleet.bucketUsage(), CHECKS_REUSE),
      this.#loadIntoView("overdue", (fleet) => readOverdueWork(view, fleet, fleet.nowMs()), CHECKS_REUSE),
      this.#loadIntoView("operator", (fleet) => recheckOperatorHeartbeat(view, fleet)),
      this.#loadIntoView("control plane", (fleet) => readControlPlaneState(view, fleet), ALARMS_REUSE),
      this.#loadIntoView("deaths", (fleet) => readHarmfulRollouts(view, fleet), causesReuse),
      this.#loadIntoView("changes", (fleet) => readChangesOfSample(view, fleet), causesReuse),
      // The largest listing is repeated too rarely to be worth its memory.
      this.#loadIntoView("images", (fleet) => readImages(view, fleet.withoutKeptListings()), IMAGES_REUSE),
      this.#loadIntoView("undo", (fleet) => readUndoable(view, fleet)),
      this.#loadIntoView("pauses", (fleet) => readPauses(view, fleet)),
      ...[...reportedRuns(view, this.nowMs), ...talliedDeployments(view)].map((resource) => this.loadTally(resource)),
    ]);
    view.buckets = usage?.found ?? new Map();
    // While the dashboard has no contact with the fleet, compute the findings as of the last contact. Otherwise every
    // deadline that passes would be blamed on the operator.
    const report = statusReport(view, this.live.oldSinceMs ?? this.nowMs);
    const all = this.live.operatorGrace.filter(report.findings, view, this.live.oldSinceMs ?? this.nowMs);
    const findings = isLoaded ? all : all.filter(needsNoDevices);
    return { ...report, findings, isComplete: usage !== undefined && checks.every(Boolean) };
  }

  async #loadIntoView(
    key: string,
    fill: (fleet: FleetAccess) => Promise<string | undefined>,
    reuse?: Reuse,
  ): Promise<boolean> {
    const load = async (fleet: FleetAccess) => ({ problem: await fill(fleet) });
    return this.live.isLoaded && await this.read(key, load, reuse) !== undefined;
  }
}

/**
 * Whether a problem (a finding) can be shown before all devices have been read. Other findings depend on shares of the
 * fleet, and would raise false alarms until then.
 */
function needsNoDevices({ code, subject }: Finding): boolean {
  return code === "OperatorDown" || /^(?:task|deployment|schedule|bucket)\//.test(subject);
}
