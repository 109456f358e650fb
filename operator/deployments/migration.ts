/**
 * Migrates a deployment's rollout data from the format of older operator versions. That data lists the stable versions
 * of its containers, and tracks the latest edit of its secrets and labels.
 *
 * An interrupted migration can run again: every write is safe to repeat, and the old document is deleted last.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import {
  GOOD_WORKLOADS_PREFIX,
  type GoodWorkloads,
  goodWorkloads,
} from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { deploymentChange, type Part, stableVersionOf } from "../../fleet/deployments/staged_deployment.ts";
import { valuesChange } from "../../fleet/deployments/values.ts";
import { decodeEntry, reportedValue } from "../../fleet/ports/fleet_access.ts";
import { withPhase } from "../../fleet/rollout/migration.ts";
import { isRolloutOf, newRollout } from "../../fleet/rollout/rollout.ts";
import type { OperatorContext } from "../controller/context.ts";
import type { Rollouts } from "../rollout/rollouts.ts";

type Stores = Readonly<Record<Part, Rollouts<FleetDeployment>>>;

/**
 * Converts the rollout data that an older operator stored for a deployment, if there is any.
 *
 * @returns false if a write failed because another operator process had written the same record first
 */
export async function migrate(context: OperatorContext, resource: FleetDeployment, stores: Stores): Promise<boolean> {
  const { name } = resource.metadata;
  const { uid } = resourceIdentity(resource.metadata);
  const bucket = await context.bucket(BUCKETS.releaseRollout);
  const entry = await bucket.get(GOOD_WORKLOADS_PREFIX + name);
  if (entry === null) return true;
  const { entries, round } =
    reportedValue(decodeEntry(entry, goodWorkloads, documentMaxBytes(BUCKETS.releaseRollout))) ?? {};
  if (round?.deploymentId === uid && !await migrateRound(resource, round, stores, context.time.nowMs())) return false;
  if (entries?.[0]?.deploymentId === uid) {
    await stores.version.stable?.load(name);
    if (!await stores.version.writeStable(resource, entries.map(stableVersionOf))) return false;
  }
  await bucket.delete(GOOD_WORKLOADS_PREFIX + name, entry.revision);
  return true;
}

async function migrateRound(
  resource: FleetDeployment,
  { change, earlier, id, isGood, over, since, versions }: NonNullable<GoodWorkloads["round"]>,
  rollouts: Stores,
  nowMs: number,
): Promise<boolean> {
  const { name } = resource.metadata;
  const workload = deploymentChange(resource);
  const { value: shared } = await rollouts.version.records.load(name);
  const { value: known } = await rollouts.values.records.load(name);
  const isOnlyValues = over === workload.identity && !isGood;
  const hasValues = isOnlyValues && shared !== undefined && shared.phase === undefined && isRolloutOf(workload, shared);
  // `id` identifies an edit of secrets or labels. A device counts towards that edit's rollout if its desired state has
  // the same `id`.
  //
  // If the edit went out together with new containers, devices should count only towards the containers' rollout.
  // Adding 1 achieves that, because no device has the resulting `id`.
  const numbers = isOnlyValues ? { id, since } : { id: id + 1, since: id + 1 };
  const round = { ...numbers, revision: resource.spec.revision ?? 1, change, versions, earlier };
  const values = valuesChange({ resource, workloadGeneration: 0, stable: [], records: {} }, round);
  const fresh = newRollout(undefined, { change: values, targets: new Map(), nowMs });

  // `id` is the time at which the secrets or labels were edited. If the stored rollout (`shared`) started before then,
  // it belongs to an earlier change, and must not be reused.
  const isBegun = hasValues && Date.parse(shared.startedAt) >= id;
  const content = defined({ name: values.content, since: shared?.content?.since });
  const continued = isBegun
    ? withPhase({ ...shared, identity: values.identity, content }, { change: values, nowMs })
    : fresh;
  const inheritedHold = isGood || isBegun ? continued.inheritedHold : shared?.hold?.id;
  const record = defined({ ...isGood ? markSucceeded(fresh) : continued, round, inheritedHold });
  if (known?.identity !== record.identity && !await rollouts.values.records.write(resource, record)) return false;
  if (!isBegun) return true;
  const ended = markSucceeded(
    newRollout(undefined, { change: { ...workload, isStable: true }, targets: new Map(), nowMs }),
  );
  return await rollouts.version.records.write(resource, ended);
}

/** Marks a rollout as succeeded. It stores no waves, because the operator works them out again from the devices. */
function markSucceeded(record: RolloutRecord): RolloutRecord {
  return { ...record, phase: "Succeeded", rule: "AllAtOnce", openedAt: record.startedAt };
}
