/**
 * Findings about the fleet itself: its operator, its storage, and the credentials and quarantines of its devices.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { shell } from "../../lib/shell_command.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS } from "../devices/advice/advice.ts";
import { LIVENESS_OVERDUE_MS } from "../liveness/liveness.ts";
import { age, byteSize, counted, joined, someNames } from "../display/format.ts";
import { describeAction, rolloutAction } from "../display/suggestions.ts";
import type { StoreId } from "../ports/resource_store.ts";
import { isStopped } from "../rollout/advice.ts";
import { runDeadlineMs } from "../tasks/run_state.ts";
import { CREDENTIALS_EXPIRY_URGENT_MS, NOTHING_STARTS } from "./control_plane_findings.ts";
import { type Finding, instantOf, suggest } from "./finding.ts";
import type { DueWork, FleetView } from "./fleet_view.ts";
import { subjectOf } from "./resource_health.ts";
import { RELEASE_FAILING_WINDOW_MS } from "./rollout_findings.ts";

/** The operator process is presumed down once work has waited this long for it, in ms. Any restart takes less time. */
export const OPERATOR_DOWN_AFTER_MS = 10 * 60_000;
/**
 * How many devices must be quarantined within {@link RELEASE_FAILING_WINDOW_MS} to raise an urgent warning. The number
 * is low because a quarantined device refuses all upgrades until someone repairs it by hand.
 */
export const QUARANTINED_URGENT_MIN = 2;
/**
 * A NATS bucket that is fuller than this, in percent, raises an urgent finding. Automatic cleanup has then not freed
 * enough space, and writes will soon fail.
 */
export const BUCKET_FULL_PERCENT = 90;

export function fleetFindings(view: FleetView, nowMs: number): Finding[] {
  return [operatorDownFindings, quarantineFindings, credentialsFindings, fullBucketFindings]
    .flatMap((find) => [...find(view, nowMs)]);
}

function definitionsOf({ deployments, releases, runs, schedules }: FleetView) {
  return [...releases.values(), ...deployments.values(), ...runs.values(), ...schedules.values()];
}

/** The resources whose latest change the operator has not acted on yet. */
export function unobservedResources(view: FleetView) {
  return definitionsOf(view).filter(({ metadata: { generation }, status }) =>
    (status?.observedGeneration ?? generation) < generation
  );
}

function* overdueWork(view: FleetView): Iterable<DueWork> {
  const unobserved = unobservedResources(view);
  // A dashboard reuses `view.overdue` for a while, during which the operator may do the work.
  yield* view.overdue.filter((work) => {
    switch (work.kind) {
      case "change":
        return unobserved.some(({ metadata, status }) =>
          metadata.uid === work.uid && (status?.observedGeneration ?? 0) < work.generation
        );
      case "silence":
        return view.devices.get(work.device)?.status?.livenessSince === work.livenessSince;
      case "heartbeat":
        return true;
    }
  });
  for (const resource of definitionsOf(view).filter(({ status }) => status === undefined)) {
    yield { what: `${subjectOf(resource)} has no status`, sinceMs: Date.parse(resource.metadata.creationTimestamp) };
  }
  for (const resource of unobserved) {
    yield { what: `The change to ${subjectOf(resource)} has not taken effect`, sinceMs: undefined };
  }
  for (const [name, run] of view.runs) {
    if (run.status?.completedAt !== undefined) continue;
    yield { what: `task/${name} has not ended at its deadline`, sinceMs: runDeadlineMs(run) };
  }
}

/** Reports that the operator is down or behind if its own heartbeat or any of its work is overdue. */
function* operatorDownFindings(view: FleetView, nowMs: number): Iterable<Finding> {
  const waitedMs = ({ sinceMs = nowMs - LIVENESS_OVERDUE_MS }: DueWork) => nowMs - sinceMs;
  const { statuses } = view.controlPlane;
  const refused = statuses === undefined ? [] : [{ what: statuses.problem, sinceMs: Date.parse(statuses.since) }];
  const [oldest] = [...refused, ...overdueWork(view)].sort((a, b) => waitedMs(b) - waitedMs(a));
  if (oldest === undefined || waitedMs(oldest) < LIVENESS_OVERDUE_MS) return;
  const urgent = waitedMs(oldest) >= OPERATOR_DOWN_AFTER_MS;
  yield {
    code: "OperatorDown",
    urgent,
    subject: "fleet",
    what: urgent ? "fleet-operator is not running, or cannot write" : "fleet-operator has not caught up yet",
    ...operatorCheck(view.store, oldest),
    since: instantOf(oldest.sinceMs),
    next: NOTHING_STARTS,
    ...statuses && {
      what: "Kubernetes refuses the statuses that fleet-operator writes",
      why: [statuses.problem, "Check the operator's login, and apply the CRDs, policies and roles of its version"],
      next: "This report goes out of date, and can miss an outage",
      command: shell`kubectl apply -f deploy/kubernetes/crds -f deploy/kubernetes/admission.yaml`,
    },
  };
}

/** Says where to look for the operator. With a Kubernetes store it usually runs in that namespace, but need not. */
function operatorCheck(store: StoreId, { what }: DueWork): Pick<Finding, "why" | "command"> {
  const onServer = shell`systemctl status fleet-operator`;
  if (store.kind === "embedded") return { why: [what], command: onServer };
  return {
    why: [what, `If the operator runs outside the cluster, run '${onServer}' there`],
    command: shell`kubectl -n ${store.namespace} get pods -l app.kubernetes.io/name=fleet-operator`,
  };
}

function namesOf(devices: readonly Device[]): string {
  return someNames(devices.map(({ metadata }) => metadata.name));
}

function* quarantineFindings(view: FleetView, nowMs: number): Iterable<Finding> {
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
      ...suggest(
        urgent && isSpreading && name !== undefined
          ? rolloutAction("release", "pause", name)
          : describeAction("device", devices[0]?.metadata.name),
      ),
    };
  }
}

function* credentialsFindings({ counts, firstToExpire }: FleetView, nowMs: number): Iterable<Finding> {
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
    ...suggest(describeAction("device", firstToExpire)),
  };
}

function* fullBucketFindings({ buckets }: FleetView): Iterable<Finding> {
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
