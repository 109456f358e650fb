/**
 * Rolls out the values that differ by device. See docs/decisions/0052-delivered-secrets.md.
 *
 * A changed secret or label begins a round: a new rollout of the present workload, among the devices whose entries
 * differ. The devices of a rollout that has not ended well belong to the next round too, so no edit lifts a hold.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { goodVersions, RAN_WELL_MAX, type StagedEntry, type ValueRound } from "../../contracts/deployment_rollout.ts";
import { entrySchemaOf } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { type DeviceValues, VALUES_ENTRY_SCHEMA, valuesDigest } from "../../contracts/secrets.ts";
import type { ValueChange } from "../../contracts/value_change.ts";
import type { Verdict } from "../rollout/verdict.ts";
import { sameJson } from "../same_json.ts";
import type { SecretCatalog } from "../secrets/catalog.ts";
import {
  changesBetween,
  interimValues,
  latestLogins,
  latestValues,
  memberOf,
  namedBy,
  type ValueSource,
} from "../secrets/device_values.ts";
import { storedEntry } from "./entries.ts";
import {
  deploymentChange,
  isGoodWorkload,
  isOnlyValues,
  ranWell,
  type StagedDeployment,
  takenGeneration,
  type WorkloadView,
} from "./rollout.ts";
import { type Assignment, type AssignmentFacts, assignWorkload, hasTaken, isLastGood, turnState } from "./staging.ts";

const SETS = new WeakMap<readonly string[], ReadonlySet<string>>();

/** Every device asks, and a secret may be set for thousands of groups. */
function setOf(versions: readonly string[]): ReadonlySet<string> {
  if (!SETS.has(versions)) SETS.set(versions, new Set(versions));
  return SETS.get(versions) as ReadonlySet<string>;
}

/** Whether a device gets no new values for now. It is away with a workload that may be bad, and must keep its place. */
export function keepsValues(
  deployment: StagedDeployment,
  { device, entry, isOnHold }: Pick<WorkloadView, "device" | "entry" | "isOnHold">,
): boolean {
  return (isOnHold || device.status?.liveness !== "Online") && !isGoodWorkload(deployment) &&
    entry?.identity === deploymentChange(deployment.resource).identity;
}

/** The change for which a device needs a new round, if the present one does not cover its latest values. */
export function unstagedChange(
  { resource, round, workloadGeneration }: StagedDeployment,
  facts: AssignmentFacts,
  source: ValueSource,
): ValueChange | undefined {
  const { device, entry, isOnHold, report } = facts;
  // Its place was earned with other values.
  const hasHadTurn = entry !== undefined && (entry.round === round?.id || hasTaken(facts));
  const latest = latestValues(resource.spec.podmanV0, source, entry?.document);
  const hasWorkload = entry?.identity === deploymentChange(resource).identity;
  const changes = changesBetween(entry?.document.values, latest, source);
  const isNew = ({ group, version = "" }: (typeof changes)[number]) =>
    group !== undefined && !setOf(round?.versions ?? []).has(version);
  // After a restore, only its report tells that it runs the workload with other values.
  const hasLostOthers = entry === undefined && (report?.generation ?? 0) >= workloadGeneration &&
    report?.values !== valuesDigest(latest);
  // A round also lists the versions of groups without targets, so it vouches for none to a device that changes groups.
  const isLate = ({ group, name }: ValueChange) =>
    group !== undefined &&
    source.catalog.ofVersion(memberOf(entry?.document.values?.secrets, name) ?? "")?.group === group;
  const isCovered = (one: ValueChange) => round !== undefined && (round.isGood ? isLate(one) : !hasHadTurn);
  // One that is away would begin a round whenever another has ended.
  const isThere = device.status?.liveness === "Online" && !isOnHold;
  const change = changes.find(isNew) ??
    ((hasWorkload || hasLostOthers) && isThere ? changes.find((one) => !isCovered(one)) : undefined);
  return change && defined({ ...change, version: undefined });
}

export function nextRound(
  deployment: StagedDeployment,
  change: ValueChange,
  catalog: SecretCatalog,
  nowMs: number,
): ValueRound {
  const { resource, round } = deployment;
  const id = Math.max(Math.floor(nowMs), round?.id ?? 0) + 1;
  const records = namedBy(resource.spec.podmanV0).secrets.flatMap((name) => [...catalog.ofGroups(name)]);
  return defined({
    deploymentId: resourceIdentity(resource.metadata).uid,
    id,
    // If the last round is lost, any device that has ever been in one may have a bad value.
    since: round === undefined ? 1 : round.isGood ? id : round.since,
    over: isLastGood(deployment) ? deploymentChange(resource).identity : undefined,
    change,
    versions: records.flatMap(({ versions }) => versions[0]?.version ?? []),
    earlier: goodVersions(round),
    isGood: false,
  });
}

/** The same round if nothing changes. A bad workload says nothing against its values. */
export function judgedRound(deployment: StagedDeployment, verdict: Verdict): ValueRound | undefined {
  const { round } = deployment;
  const isGood = verdict === "good";
  const isJudged = isGood || (verdict === "bad" && isOnlyValues(deployment));
  return round !== undefined && isJudged && round.isGood !== isGood ? { ...round, isGood } : round;
}

/** Like {@link assignWorkload}, for an entry that may have values or logins. */
export function assignWithValues(
  deployment: StagedDeployment,
  facts: AssignmentFacts,
  source: ValueSource,
): Assignment {
  const { entry } = facts;
  const { put, ...assignment } = assignValues(deployment, facts, source);
  // A rewritten entry would look as if the device had gone before it could take it.
  const mayRewrite = facts.device.status?.liveness === "Online" || takenGeneration(facts) !== undefined;
  const next = put ?? (entry !== undefined && mayRewrite && !assignment.withdraw ? storedEntry(entry) : undefined);
  if (next === undefined) return assignment;
  const logins = latestLogins(next.podmanV0, source, entry?.document);
  const schema = Math.max(entrySchemaOf(next.podmanV0), next.values === undefined ? 0 : VALUES_ENTRY_SCHEMA);
  const whole = defined({ ...next, logins, schema: put === undefined ? next.schema : schema });
  return entry !== undefined && sameJson(whole, storedEntry(entry)) ? {} : { ...assignment, put: whole };
}

function assignValues(deployment: StagedDeployment, facts: AssignmentFacts, source: ValueSource): Assignment {
  const { resource, round } = deployment;
  const { device: { status }, entry, report } = facts;
  const held = entry?.document;
  const interimOf = ({ podmanV0 }: Pick<StagedEntry, "podmanV0">) =>
    interimValues(podmanV0, source, setOf(goodVersions(round)), held);
  const latest = latestValues(resource.spec.podmanV0, source, held);
  const isOnline = status?.liveness === "Online";
  // Nothing would take a bad value back from a device that is away.
  const mayGetLatest = unstagedChange(deployment, facts, source) === undefined &&
    (isOnline || sameJson(latest, interimOf(resource.spec)));
  const withValues = (put: StagedEntry, values: DeviceValues | undefined, id = entry?.round) =>
    defined({ ...put, values, round: id });

  if (entry?.identity === deploymentChange(resource).identity && !keepsValues(deployment, facts)) {
    const { isClosed, isOpen } = turnState(deployment, facts);
    // The new value may be the fix, and the hold would last for as long as the devices fail without it.
    const isStranded = facts.record?.hold !== undefined && !resource.spec.paused && report?.phase === "failed";
    const isItsTurn = (isOpen || isStranded) && mayGetLatest;
    const values = isItsTurn ? latest : isClosed && !resource.spec.paused ? interimOf(entry.document) : held?.values;
    if (!sameJson(values, held?.values)) {
      const past = ranWell(deployment, facts).slice(0, RAN_WELL_MAX);
      const put = defined({ ...storedEntry(entry), ranWell: past.length > 0 ? past : undefined });
      if (!isItsTurn) return { put: withValues(put, values), reliesOn: "closed" };
      return { put: withValues(put, values, round?.id), reliesOn: "open" };
    }
  }
  const { put, ...assignment } = assignWorkload(deployment, facts);
  if (put === undefined) return assignment;
  // Until it reports, nobody knows whether its agent takes secrets.
  const isSet = (name: string) => source.catalog.candidates("secret", name, source).length > 0;
  if (status?.agentVersion === undefined && namedBy(put.podmanV0).secrets.some(isSet)) return {};
  if (assignment.reliesOn === "open") {
    return mayGetLatest ? { ...assignment, put: withValues(put, latest, round?.id) } : {};
  }
  if (assignment.reliesOn === "closed") return { ...assignment, put: withValues(put, interimOf(put)) };
  if (entry !== undefined) return { put: withValues(put, held?.values) };
  // The entry was lost, and the report tells its values if they are still known. The latest ones may be unproven.
  const taken = hasTaken(facts) ? round?.id : undefined;
  const known = [[interimOf(put), taken], [latestValues(put.podmanV0, source), round?.id], [undefined]] as const;
  const found = known.find(([values]) => valuesDigest(values) === report?.values);
  if (found !== undefined) return { put: withValues(put, found[0], found[1]) };
  if (!mayGetLatest || !isOnline) return {};
  return assignValues(deployment, { ...facts, report: report && { ...report, generation: 0 } }, source);
}
