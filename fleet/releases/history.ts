/**
 * The history of a release: who changed it, when and from what, and which results belong to its present rollout.
 *
 * A client records its own changes, because only it knows the author. The operator adds those that nobody has recorded,
 * such as changes made with kubectl.
 *
 * @module
 */
import type { Device, DeviceStatus } from "../../contracts/device_resource.ts";
import { type Block, section } from "../display/blocks.ts";
import { instantWithAge, withDetail } from "../display/format.ts";
import type { RolloutSnapshot } from "../rollout/history.ts";
import { Tally } from "../rollout/tally.ts";
import { type ReleaseTarget, releaseTarget } from "./attempt.ts";
import { type ReleaseCount, releaseStanding, targetState } from "./release_counts.ts";
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { defined } from "../../contracts/defined.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { type ChangeAuthor, HISTORY_SCHEMA, type ReleaseChangeRecord } from "../../contracts/history.ts";
import type { ResourceKind } from "../../contracts/resource.ts";
import { type FieldChange, fieldChanges, fieldChangeText } from "../display/field_changes.ts";
import type { FleetAccess } from "../fleet_access.ts";
import type { ResourceStore, StoreDelete, StoreWrite } from "../resource_store.ts";

/** Counts these releases in one walk over the fleet. One without targets gets no snapshot. */
export function releaseSnapshots(
  releases: readonly AgentRelease[],
  devices: Iterable<Device>,
  nowMs: number,
): RolloutSnapshot[] {
  const snapshots = releases.map((resource) => ({ resource, tally: new Tally<ReleaseCount>(), startMs: nowMs }));
  const byName = new Map(snapshots.map((snapshot) => [snapshot.resource.metadata.name, snapshot]));
  for (const device of devices) {
    const { metadata: { name: id }, status } = device;
    const snapshot = byName.get(status?.desiredRelease ?? "");
    if (snapshot === undefined || status === undefined) continue;
    const { resource, tally } = snapshot;
    const target = releaseTarget(resource, status.arch ?? "", status.form ?? "");
    if (target !== undefined && status.upgrade?.releaseIdentity === target.identity) {
      snapshot.startMs = Math.min(snapshot.startMs, Date.parse(status.upgrade.updatedAt));
    }
    const standing = isOfEarlierSpec(status, resource, target)
      ? undefined
      : releaseStanding(device, resource.metadata.name);
    tally.add(id, { counts: standing?.counts ?? { targets: 1 }, outcome: standing?.outcome });
  }
  return snapshots.filter(({ tally }) => tally.size > 0);
}

/** Just after a release is edited, its devices still show how the previous version or revision went. */
function isOfEarlierSpec(status: DeviceStatus, { spec }: AgentRelease, target: ReleaseTarget | undefined): boolean {
  const { agentVersion, desiredReason, failedIdentities, notRetried = [], upgrade } = status;
  if (targetState(status) === "current") return agentVersion !== spec.version;
  if (desiredReason !== "Failed" && desiredReason !== "RolledBack") return false;
  const isByHand = upgrade !== undefined && upgrade.releaseIdentity === undefined;
  const isTarget = (known: string) => known === target?.identity || known === target?.candidate;
  return !isByHand && !failedIdentities.some(isTarget) && !notRetried.some(isTarget);
}

/** The records for going from one state of a name to another: none, one, or a deletion and a creation. */
export function changeRecords(
  before: AgentRelease | null,
  after: AgentRelease | null,
  nowMs: number,
): ReleaseChangeRecord[] {
  const now = new Date(nowMs).toISOString();
  const head = ({ metadata: { generation, name, uid } }: AgentRelease) => ({
    schema: HISTORY_SCHEMA,
    name,
    uid,
    generation,
  });
  const kept = before?.metadata.uid === after?.metadata.uid ? before : null;
  const records: ReleaseChangeRecord[] = [];
  if (before !== null && kept === null) records.push({ ...head(before), at: now, previous: before.spec });
  if (after !== null && after.metadata.generation > (kept?.metadata.generation ?? 0)) {
    const at = after.metadata.generation === 1 ? after.metadata.creationTimestamp : now;
    records.push(defined({ ...head(after), at, previous: kept?.spec, spec: after.spec }));
  }
  return records;
}

/**
 * The fleet's store, with every change of a release recorded under an author.
 *
 * @param onUnrecorded Called if a record cannot be written. The change itself stands
 */
export function recordingStore(
  fleet: FleetAccess,
  author: ChangeAuthor,
  onUnrecorded: (name: string, problem: string) => Promise<void>,
): ResourceStore {
  const { store } = fleet;
  async function recorded<W extends StoreWrite<ResourceKind> | StoreDelete>(
    kind: ResourceKind,
    name: string,
    write: () => Promise<W>,
  ) {
    if (kind !== "AgentRelease") return await write();
    const before = await store.get(kind, name).catch((error) => {
      if (isFleetError(error, "E_STORE_MALFORMED")) return null;
      throw error;
    });
    const written = await write();
    if (!written.ok) return written;
    const after = "resource" in written && written.resource.kind === kind ? written.resource : null;
    try {
      for (const record of changeRecords(before, after, fleet.nowMs())) {
        await fleet.recordReleaseChange({ ...record, author });
      }
    } catch (error) {
      if (!isFleetError(error)) throw error;
      await onUnrecorded(name, error.message);
    }
    return written;
  }
  return {
    namespace: store.namespace,
    get: (...args) => store.get(...args),
    list: (...args) => store.list(...args),
    changes: (...args) => store.changes(...args),
    watch: (...args) => store.watch(...args),
    replaceStatus: (...args) => store.replaceStatus(...args),
    create: (kind, input, ...rest) => recorded(kind, input.name, () => store.create(kind, input, ...rest)),
    replace: (kind, input, ...rest) => recorded(kind, input.name, () => store.replace(kind, input, ...rest)),
    replaceLabels: (kind, name, ...rest) => recorded(kind, name, () => store.replaceLabels(kind, name, ...rest)),
    changeSpec: (kind, name, ...rest) => recorded(kind, name, () => store.changeSpec(kind, name, ...rest)),
    delete: (kind, name, ...rest) => recorded(kind, name, () => store.delete(kind, name, ...rest)),
  };
}

export interface ExplainedChange extends ReleaseChangeRecord {
  readonly action: "created" | "changed" | "deleted";
  /** Empty unless it is `changed` and the previous spec is known. */
  readonly fields: readonly FieldChange[];
}

/** The changes of one name, newest first. They are ordered by generation, because their times come from several clocks. */
export function explainChanges(records: readonly ReleaseChangeRecord[]): ExplainedChange[] {
  const byTime = records.toSorted((a, b) => Date.parse(a.at) - Date.parse(b.at));
  const position = ({ generation, spec }: ReleaseChangeRecord) => spec === undefined ? Infinity : generation;
  return [...Map.groupBy(byTime, ({ uid }) => uid).values()].flatMap((life) =>
    life.sort((a, b) => position(a) - position(b)).map((record, index): ExplainedChange => {
      const { generation, previous = life[index - 1]?.spec, spec } = record;
      const action = spec === undefined ? "deleted" : generation === 1 ? "created" : "changed";
      return { ...record, action, fields: previous && spec ? fieldChanges(previous, spec, "spec") : [] };
    })
  ).reverse();
}

export function changesSection(changes: readonly ExplainedChange[], nowMs: number): Block {
  const lines = changes.flatMap(({ action, at, author, fields, previous, spec = previous }) => {
    const who = withDetail(author?.name ?? "an unknown author", author?.login && `login ${author.login}`);
    const details = fields.length > 0 || spec === undefined
      ? fields.map(fieldChangeText)
      : [`version ${spec.version}, revision ${spec.revision}, groups ${spec.allowedGroups.join(",")}`];
    const how = author === undefined ? "" : `: ${author.command}`;
    return [`${instantWithAge(at, nowMs)} ${action} by ${who}${how}`, ...details.map((line) => `  ${line}`)];
  });
  return section("Changes", { lines });
}
