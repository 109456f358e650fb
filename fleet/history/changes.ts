/**
 * Who changed a release or deployment, when and from what.
 *
 * A client records its own changes, because only it knows the author. The operator adds those that nobody has recorded,
 * such as changes made with kubectl. If a resource had several such changes while the operator was down, the operator
 * records only the last.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import {
  type ChangeAuthor,
  changeKey,
  type ChangeRecord,
  type DeploymentChangeRecord,
  HISTORY_SCHEMA,
} from "../../contracts/history/history_records.ts";
import type { StoredDeploymentChange } from "../../contracts/history/history_workloads.ts";
import { TASK_HISTORY_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { type Block, section } from "../display/blocks.ts";
import { type FieldChange, fieldChanges, fieldChangeText } from "../display/field_changes.ts";
import { instantWithAge, withDetail } from "../display/format.ts";
import type { FleetAccess } from "../ports/fleet_access.ts";
import type { ResourceStore, StagedKind, StagedResource, StoreDelete, StoreWrite } from "../ports/resource_store.ts";
import { secretText } from "../secrets/catalog.ts";
import { contentText } from "./content.ts";
import { specReference } from "./workloads.ts";

type Spec = StagedResource["spec"];

interface StoredChange {
  readonly key: string;
  readonly record: ChangeRecord<Spec> | StoredDeploymentChange;
  /**
   * The container specs that the record refers to by digest. Store the record first and the specs second. The history
   * drops its oldest data first, so this order keeps the specs from expiring before the record.
   */
  readonly workloads: readonly PodmanV0[];
}

/**
 * Converts a change record into its stored form. Very long lists of groups and labels can exceed the size limit of a
 * record. The previous spec is then left out, and the new spec too if that is not enough.
 */
export function storedChange(kind: StagedKind, whole: ChangeRecord<Spec>): StoredChange {
  const { previous, spec, ...bare } = whole;
  const [before, after] = [previous, spec].map((one) => one !== undefined && "podmanV0" in one ? one : undefined);
  const previousPart = before ? { previousRef: specReference(before) } : { previous };
  const specPart = after ? { specRef: specReference(after), tooLarge: true } : { spec };
  const smallest = defined({ ...bare, tooLarge: spec && true });
  const larger = [defined({ ...bare, ...previousPart, ...specPart }), defined({ ...bare, ...specPart })];
  const workloads = [before, after].flatMap((one) => one?.podmanV0 ?? []);
  return {
    key: changeKey(whole, kind === "AgentRelease" ? "change" : "deployment-change"),
    record: larger.find(fitsHistory) ?? smallest,
    workloads: [...new Map(workloads.map((workload) => [workloadVersion(workload), workload])).values()],
  };
}

export function fitsHistory(record: unknown): boolean {
  return new TextEncoder().encode(JSON.stringify(record)).length <= TASK_HISTORY_MAX_BYTES;
}

/**
 * Builds the history records for the change from `before` to `after`, which have the same name. There is no record if
 * the spec is unchanged. There are two if the resource was deleted and then recreated.
 */
export function changeRecords(
  before: StagedResource | null,
  after: StagedResource | null,
  nowMs: number,
): ChangeRecord<Spec>[] {
  const now = new Date(nowMs).toISOString();
  const commonFieldsOf = ({ metadata: { generation, name, uid } }: StagedResource) => ({
    schema: HISTORY_SCHEMA,
    name,
    uid,
    generation,
  });
  const kept = before?.metadata.uid === after?.metadata.uid ? before : null;
  const records: ChangeRecord<Spec>[] = [];
  if (before !== null && kept === null) records.push({ ...commonFieldsOf(before), at: now, previous: before.spec });
  if (after !== null && after.metadata.generation > (kept?.metadata.generation ?? 0)) {
    const at = after.metadata.generation === 1 ? after.metadata.creationTimestamp : now;
    records.push(defined({ ...commonFieldsOf(after), at, previous: kept?.spec, spec: after.spec }));
  }
  return records;
}

/**
 * Wraps the fleet's store so that it records each change of a release or deployment in the history, under `author`.
 *
 * @param onUnrecorded Called if a record cannot be written. The change itself stands
 */
export function recordingStore(
  fleet: FleetAccess,
  author: ChangeAuthor,
  onUnrecorded: (kind: StagedKind, name: string, problem: string) => Promise<void>,
): ResourceStore {
  const { store } = fleet;
  async function recordWrite<W extends Written>(
    kind: ResourceKind,
    name: string,
    write: () => Promise<W>,
  ) {
    if (kind !== "AgentRelease" && kind !== "FleetDeployment") return await write();
    const before = await readableOrNull(store, kind, name);
    const written = await write();
    if (!written.ok) return written;
    const after = "resource" in written && written.resource.kind === kind ? written.resource : null;
    try {
      for (const record of changeRecords(before, after, fleet.nowMs())) {
        await fleet.recordChange(kind, { ...record, author });
      }
    } catch (error) {
      if (!isFleetError(error)) throw error;
      await onUnrecorded(kind, name, error.message);
    }
    return written;
  }
  return aroundWrites(store, recordWrite);
}

/** Reads a resource before a write, which may replace or delete an unreadable one. */
export function readableOrNull<K extends ResourceKind>(store: ResourceStore, kind: K, name: string) {
  return store.get(kind, name).catch((error) => {
    if (isFleetError(error, "E_STORE_MALFORMED")) return null;
    throw error;
  });
}

/** The outcome of a write or a deletion. */
export type Written = StoreWrite<ResourceKind> | StoreDelete;

/** Wraps a store so that `recordWrite` runs each of its writes, except those of a status. */
export function aroundWrites(
  store: ResourceStore,
  recordWrite: <W extends Written>(kind: ResourceKind, name: string, write: () => Promise<W>) => Promise<W>,
): ResourceStore {
  return {
    id: store.id,
    get: (...args) => store.get(...args),
    list: (...args) => store.list(...args),
    names: (...args) => store.names(...args),
    changes: (...args) => store.changes(...args),
    watch: (...args) => store.watch(...args),
    replaceStatus: (...args) => store.replaceStatus(...args),
    create: (kind, input, ...rest) => recordWrite(kind, input.name, () => store.create(kind, input, ...rest)),
    replace: (kind, input, ...rest) => recordWrite(kind, input.name, () => store.replace(kind, input, ...rest)),
    replaceLabels: (kind, name, ...rest) => recordWrite(kind, name, () => store.replaceLabels(kind, name, ...rest)),
    changeSpec: (kind, name, ...rest) => recordWrite(kind, name, () => store.changeSpec(kind, name, ...rest)),
    delete: (kind, name, ...rest) => recordWrite(kind, name, () => store.delete(kind, name, ...rest)),
  };
}

type AnyChange<S = unknown> = ChangeRecord<S> & Pick<DeploymentChangeRecord, "valueChange">;

export interface ExplainedChange<S = Spec> extends AnyChange<S> {
  readonly action: "created" | "changed" | "deleted";
  /** The fields that changed. Empty unless `action` is `changed` and the previous spec is known. */
  readonly fields: readonly FieldChange[];
}

/**
 * Explains the changes recorded under one resource name, newest first. They are ordered by generation, because their
 * times come from several clocks.
 */
export function explainChanges<S = Spec>(records: readonly AnyChange<S>[]): ExplainedChange<S>[] {
  // A resource can be deleted and recreated under the same name, with a new UID. Order the UIDs by the times of their
  // spec changes. The time of a secret's change would mislead, because a secret can be older than its deployment.
  const isValue = (record: AnyChange) => Number(record.valueChange !== undefined);
  const byTime = records.toSorted((a, b) => isValue(a) - isValue(b) || Date.parse(a.at) - Date.parse(b.at));
  return [...Map.groupBy(byTime, ({ uid }) => uid).values()].map(sortChanges).flatMap((life) =>
    life.map((record, index): ExplainedChange<S> => {
      if (record.valueChange !== undefined) return { ...record, action: "changed", fields: [] };
      const before = life.findLast(({ valueChange }, at) => at < index && valueChange === undefined);
      const { generation, previous = before?.spec, spec } = record;
      const action = isDeletion(record) ? "deleted" : generation === 1 ? "created" : "changed";
      return { ...record, action, fields: previous && spec ? fieldChanges(previous, spec, "spec") : [] };
    })
  ).reverse();
}

/**
 * Sorts the changes of one resource, oldest first. A change to a secret is placed at the time when the secret was set,
 * even if the deployment began to use it only later.
 */
function sortChanges<S>(life: readonly AnyChange<S>[]): AnyChange<S>[] {
  const edits = life.filter((record) => record.valueChange === undefined && !isDeletion(record));
  const positionOf = (record: AnyChange) => {
    if (isDeletion(record)) return Infinity;
    if (record.valueChange === undefined) return 2 * record.generation;
    const next = edits.find(({ at, generation }) =>
      generation <= record.generation && Date.parse(at) > Date.parse(record.at)
    );
    return next === undefined ? 2 * record.generation + 1 : 2 * next.generation - 1;
  };
  // One edit of a secret starts another rollout whenever more devices need it, such as devices that join its group.
  // These rollouts are shown as one event.
  const eventOf = (record: AnyChange) => record.valueChange ? JSON.stringify([record.at, record.valueChange]) : record;
  const distinct = new Map(life.map((record) => [eventOf(record), record]));
  return Array.from(distinct.values(), (record) => ({ record, position: positionOf(record) }))
    .sort((a, b) => a.position - b.position).map(({ record }) => record);
}

export function isDeletion({ spec, tooLarge, valueChange }: AnyChange): boolean {
  return spec === undefined && !tooLarge && valueChange === undefined;
}

const VALUE_WORDS = { set: "a new value", removed: "the removal", restored: "an earlier value" };

export function changesSection(changes: readonly ExplainedChange[], nowMs: number): Block {
  const lines = changes.flatMap(({ action, at, author, fields, previous, spec = previous, valueChange }) => {
    const who = withDetail(author?.name ?? "an unknown author", author?.login && `login ${author.login}`);
    const details = valueChange !== undefined
      ? [`${VALUE_WORDS[valueChange.action ?? "set"]} of the ${secretText(valueChange)}`]
      : fields.length > 0 || spec === undefined
      ? fields.map(fieldChangeText)
      : [`${contentText(spec)}, revision ${spec.revision ?? 1}, groups ${spec.allowedGroups.join(",")}`];
    const how = author === undefined ? "" : `: ${author.command}`;
    return [`${instantWithAge(at, nowMs)} ${action} by ${who}${how}`, ...details.map((line) => `  ${line}`)];
  });
  return section("Changes", { lines });
}
