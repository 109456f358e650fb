/**
 * Checks that NATS's key-value buckets have room for the deployments of a `fleetctl apply`, before anything is written.
 *
 * @module
 */
import { type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import { place } from "../../contracts/resources/placement.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { DEPLOYMENT_BUCKETS, deploymentNeeds, fleetSizeFor, isLarger, jsonBytes } from "../../fleet/space/budgets.ts";
import { byteSize, someNames } from "../../fleet/display/format.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { placementSubject } from "../../fleet/resources/placement.ts";
import { BUCKET_FULL_PERCENT } from "../../fleet/status/fleet_findings.ts";
import type { BucketUsage } from "../../lib/bus/port.ts";
import { shell } from "../../lib/shell_command.ts";
import { note } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";
import { byName, type FleetState, isEdited, keyOf, ofKind } from "./plan.ts";

/** Estimated bytes that a stored deployment needs on top of its spec, for metadata, status and NATS headers. */
const RESOURCE_BYTES = 2_048;
/** How full a bucket would be with the suggested `fleetSize`, in percent: just below the operator's warning level. */
const SUGGESTED_PERCENT = 70;

/** The fleet before and after the documents are applied. */
interface Change {
  readonly before: FleetState;
  readonly after: FleetState;
}

interface Forecast extends BucketUsage {
  readonly bucket: BucketName;
  readonly neededBytes: number;
}

/**
 * Warns of each bucket that would be nearly full once the change has reached all devices.
 *
 * @throws {FleetError} `E_STATE` if a deployment would not fit, unless its change is an undo
 */
export async function checkSpace(change: Change, context: CommandContext): Promise<void> {
  const former = new Map(change.before.map((resource) => [keyOf(resource), resource]));
  const edited = change.after.filter((resource) => isEdited(former.get(keyOf(resource)), resource));
  if (!edited.some(({ kind }) => kind === "FleetDeployment" || kind === "Device")) return;
  const tight = forecastBuckets(change, await readUsage(context)).filter(({ maxBytes, neededBytes, usedBytes }) =>
    100 * Math.max(neededBytes, usedBytes) > BUCKET_FULL_PERCENT * maxBytes
  );
  const line = ({ bucket, maxBytes, neededBytes, usedBytes }: Forecast) =>
    `the bucket ${bucket} would need ${byteSize(Math.max(neededBytes, usedBytes))}, and has ${byteSize(maxBytes)}; ${
      remedy(tight)
    }`;
  for (const forecast of tight.filter(({ maxBytes, neededBytes }) => neededBytes > maxBytes)) {
    const names = await findDeploymentsToRefuse(
      ofKind(edited, "FleetDeployment"),
      forecast.bucket,
      change,
      context.fleet,
    );
    if (names.length > 0) {
      throw new FleetError(`Cannot apply ${someNames(names)}: ${line(forecast)}`, { code: "E_STATE" });
    }
  }
  for (const forecast of tight) await note(context.terminal, `warning: ${line(forecast)}`);
}

/**
 * Reads how full the NATS buckets are. A failure only prints a warning, because resources stored in Kubernetes must
 * stay editable while NATS is down.
 */
async function readUsage({ fleet, terminal }: CommandContext): Promise<ReadonlyMap<BucketName, BucketUsage>> {
  const isEmbedded = fleet.store.id.kind === "embedded";
  try {
    return (await fleet.bucketUsage([...DEPLOYMENT_BUCKETS, ...isEmbedded ? [BUCKETS.resources] : []])).found;
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: cannot check the space in the buckets: ${errorText(error)}`);
    return new Map();
  }
}

/**
 * Forecasts how much space each bucket will need. Adding the edits to a bucket's current size would miss the data that
 * unfinished rollouts have yet to write. So this adds up the needs of all deployments, edited or not.
 */
function forecastBuckets({ after, before }: Change, usage: ReadonlyMap<BucketName, BucketUsage>): Forecast[] {
  const targetsOf = targetCounter(after);
  const needs = ofKind(after, "FleetDeployment").map((one) =>
    deploymentNeeds(one.spec.podmanV0, Math.max(targetsOf(one), entriesWhileRetained(one)))
  );
  const storedBytes = (state: FleetState) =>
    ofKind(state, "FleetDeployment").reduce((sum, { spec }) => sum + jsonBytes(spec) + RESOURCE_BYTES, 0);
  return Array.from(usage, ([bucket, measured]) => {
    const counted = DEPLOYMENT_BUCKETS.find((name) => name === bucket);
    const neededBytes = counted === undefined
      ? measured.usedBytes + storedBytes(after) - storedBytes(before)
      : needs.reduce((sum, need) => sum + need[counted], 0);
    return { ...measured, bucket, neededBytes };
  });
}

/**
 * Counts a deployment's current targets plus the former targets from which it has yet to be removed. Both take space in
 * the desired-state bucket. Returns 0 if no removal is pending.
 */
function entriesWhileRetained({ status }: FleetDeployment): number {
  return status?.retained === undefined ? 0 : status.targets + status.retained.devices;
}

function targetCounter(state: FleetState): (deployment: FleetDeployment) => number {
  const subjects = ofKind(state, "Device").map(placementSubject);
  return ({ spec }) => subjects.filter((subject) => place(spec, subject).placed).length;
}

/**
 * Lists the edited deployments to refuse because they need more space in a bucket that would overflow. A rollback to a
 * stable version is exempt.
 */
async function findDeploymentsToRefuse(
  edited: readonly FleetDeployment[],
  bucket: BucketName,
  { after, before }: Change,
  fleet: FleetAccess,
): Promise<string[]> {
  // Only these two buckets can cause a refusal, because the space needed in the others is only roughly estimated.
  if (bucket !== BUCKETS.desiredState && bucket !== BUCKETS.resources) return [];
  const stored = byName(ofKind(before, "FleetDeployment"));
  const targetsOf = targetCounter(after);
  const names: string[] = [];
  for (const deployment of edited) {
    const former = stored.get(deployment.metadata.name);
    const [targets, formerTargets] = [targetsOf(deployment), former === undefined ? 0 : targetsOf(former)];
    if (bucket === BUCKETS.desiredState && targets === 0) continue;
    // More targets normally need more space. But if `retained` is set, the deployment has yet to be removed from former
    // targets. Their desired state is still in the bucket, so an edit that targets them again must not be refused.
    const isWider = bucket === BUCKETS.desiredState && targets > formerTargets && !former?.status?.retained;
    if (former !== undefined && !isWider && !isLarger(deployment.spec.podmanV0, former.spec.podmanV0)) continue;
    // An undo to a stable version is not refused. An edit that adds targets does not count as an undo, unless the
    // deployment currently targets no device at all.
    const mayBeUndo = former !== undefined && (!isWider || formerTargets === 0);
    if (!mayBeUndo || !await isStable(deployment, fleet)) names.push(keyOf(deployment));
  }
  return names;
}

async function isStable({ kind, metadata, spec }: FleetDeployment, fleet: FleetAccess): Promise<boolean> {
  const { found = [] } = await fleet.stableVersions(kind, metadata.name, resourceIdentity(metadata).uid);
  return found.some(({ digest }) => digest === workloadVersion(spec.podmanV0));
}

/** Advises how to make room, with a `fleetSize` that suffices for all nearly full buckets, rounded up to hundreds. */
function remedy(tight: readonly Forecast[]): string {
  const sizes = tight.map(({ bucket, neededBytes, usedBytes }) =>
    fleetSizeFor(bucket, Math.max(neededBytes, usedBytes) * 100 / SUGGESTED_PERCENT)
  );
  const fleetSize = Math.ceil(Math.max(...sizes) / 100) * 100;
  const shrink = "move large files into the images";
  if (fleetSize > FLEET_SIZE_MAX) return `${shrink}, or delete deployments`;
  const command = shell`install.sh --control-plane --fleet-size ${String(fleetSize)}`;
  return `raise the operators' fleetSize to ${fleetSize} ('${command}'), or ${shrink}`;
}
