/**
 * Builds and publishes each deployment's status from the planned container steps and their results so far.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { ContainerEngine } from "../../podman/port.ts";
import type { ContainerStops } from "../act/container_stops.ts";
import type { DeploymentChanges } from "../act/deployment_changes.ts";
import type { SlotAttempts } from "../act/slot_attempts.ts";
import type { FetchedImages } from "../images/fetched_images.ts";
import type { ImagePuller } from "../images/image_puller.ts";
import type { Prefetch } from "../images/prefetch.ts";
import type { PullReports } from "../images/pull_reports.ts";
import type { ContainerSurvey } from "../observe/container_survey.ts";
import type { RestartCounts } from "../observe/restart_counts.ts";
import { namedVolumesOf } from "../plan/deployment_record.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";
import { viewsWithChanges } from "./change_views.ts";
import type { Comebacks } from "./comebacks.ts";
import { type DeploymentView, missedView, missingImages, type SlotFacts, summarize } from "./deployment_view.ts";
import { locatedFor, savedEditFields } from "./saved_edits.ts";
import type { StatusPublisher } from "./status_publisher.ts";
import { stopFields } from "./stop_views.ts";

interface ReportParts {
  readonly clock: Clock;
  readonly engine: Pick<ContainerEngine, "checkouts">;
  readonly survey: Pick<ContainerSurvey, "digestOf">;
  readonly restarts: Pick<RestartCounts, "excusedExitAtOf" | "isRecovering" | "recentOf" | "totalOf">;
  readonly upkeepAttempts: Pick<SlotAttempts, "failureOf" | "tried">;
  readonly changes: Pick<DeploymentChanges, "attempts" | "isTooLate" | "records" | "startupChecks">;
  readonly images: Pick<FetchedImages, "limitOn">;
  readonly puller: Pick<ImagePuller, "state">;
  readonly pullReports: Pick<PullReports, "progressOf">;
  readonly prefetch: Pick<Prefetch, "reportOn">;
  readonly comebacks: Pick<Comebacks, "maskExpectedRestarts">;
  readonly stops: Pick<ContainerStops, "killsOf" | "stopsOf">;
  readonly statuses: Pick<StatusPublisher, "show">;
}

/** Hands the status of each deployment to the publisher, which sends the changed statuses to NATS in the background. */
export function report(plan: PassPlan, parts: ReportParts): void {
  const { changes, clock, comebacks, restarts, statuses, stops } = parts;
  // A startup check tests a deployment's new containers in the background. Include the checks that have ended since
  // `plan` was made, because `plan` does not reflect their results yet.
  const startupChecks = new Map([...plan.startupChecks, ...changes.startupChecks]);
  const failureOf = (slot: SlotPlan) => changes.attempts.failureOf(slot);
  const facts = { records: changes.records, startupChecks, failureOf, nowMs: clock.nowMs() };
  const views = viewsWithChanges(plan, facts, servingFacts(parts));
  const shown = comebacks.maskExpectedRestarts(views, plan.stopping)
    .map((view) => startupChecks.has(view.deploymentId) ? view : withMissedWindow(view, plan, parts))
    .map((view) => defined({ ...view, excusedExitAt: restarts.excusedExitAtOf(view.deploymentId) }))
    .map((view) => withDownloads(view, plan, parts))
    .map((view) => withSavedEdits(view, parts))
    .map((view) => ({ ...view, ...stopFields(stops.stopsOf(view.deploymentId), stops.killsOf(view.deploymentId)) }));
  statuses.show(shown, plan.desired.whole);
}

/** Describes the containers that a deployment has in service, without masking an expected restart. */
export function servingView(
  deploymentId: string,
  { slots }: PassPlan,
  parts: ReportParts,
): Pick<DeploymentView, "error" | "phase"> {
  return summarize(slots.filter(({ owner }) => owner.deploymentId === deploymentId), servingFacts(parts));
}

function servingFacts({ puller, pullReports, restarts, survey, upkeepAttempts }: ReportParts): SlotFacts {
  return {
    failureOf: (slot) => upkeepAttempts.failureOf(slot),
    restartsOf: (slot) => restarts.recentOf(slot),
    allRestartsOf: (slot) => restarts.totalOf(slot),
    isRecovering: (slot) => restarts.isRecovering(slot),
    tried: (slot) => upkeepAttempts.tried(slot),
    pulling: ({ key, wanted }) => wanted !== undefined && puller.state(key, wanted.image)?.kind === "pulling",
    pullOf: ({ wanted }) => wanted && pullReports.progressOf(wanted.image),
    digestOf: ({ id }) => survey.digestOf(id),
  };
}

function withSavedEdits(view: DeploymentView, { changes, engine }: ReportParts): DeploymentView {
  const record = changes.records.get(view.deploymentId);
  const edits = namedVolumesOf(record).flatMap((volume) => engine.checkouts.savedEdits(volume, view.deploymentId))
    .map((edit) => locatedFor(record?.current?.containers ?? [], edit));
  return { ...view, ...savedEditFields(edits) };
}

function withMissedWindow(view: DeploymentView, plan: PassPlan, { changes }: ReportParts): DeploymentView {
  const change = plan.deployments.get(view.deploymentId)?.change;
  if (change === undefined || !changes.isTooLate(change, plan.desired)) return view;
  return missedView(view, plan.desired.entries.get(view.deploymentId)?.startBy);
}

/**
 * Adds two fields to a deployment's status. `download` is the progress of fetching images for a scheduled change.
 * `limitedBy` names the registry whose rate limit is delaying an image.
 */
function withDownloads(view: DeploymentView, { desired }: PassPlan, { images, prefetch }: ReportParts): DeploymentView {
  const entry = desired.entries.get(view.deploymentId);
  const shown = defined({ ...view, download: prefetch.reportOn(entry) });
  return defined({ ...shown, limitedBy: images.limitOn(missingImages(shown, entry)) });
}
