/**
 * Pure decisions about a device's desired state.
 *
 * Only what is known to be gone is removed. A lost or restored store looks as if every deployment had been deleted, and
 * that must not stop a fleet's workloads. So an entry is removed only if its deployment exists and does not place the
 * device, its deletion was seen, or another deployment has taken its name. For the same reason a device's first
 * generation, which lets it remove everything else, is withheld while there is any sign of data loss.
 *
 * @module
 */
import type { StagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { DESIRED_ENTRIES_MAX } from "../../contracts/core/limits.ts";
import { place, type PlacementSubject } from "../../contracts/resources/placement.ts";
import type { Assignment } from "./assignment.ts";

/** The parts of a deployment that planning needs. */
export interface PlacedDeployment {
  readonly uid: string;
  readonly name: string;
  readonly spec: Pick<FleetDeploymentSpec, "allowedGroups" | "targetSelector">;
  /** When the deployment was created, in RFC 3339. On a device with too many deployments, the oldest win. */
  readonly creationTimestamp: string;
}

/** All known deployments. */
export interface DeploymentFacts<D extends PlacedDeployment = PlacedDeployment> {
  readonly deployments: Iterable<D>;
  /** Finds a deployment by name. Undefined if it is missing or unreadable. */
  named(name: string): { readonly uid: string } | undefined;
  /** Whether the operator has seen the deployment with this name being deleted. */
  isDeleted(name: string): boolean;
  /**
   * Whether a device that is no longer a target keeps the named deployment; see `fleet/deployments/removal.ts`.
   * Undefined if the deployment is missing.
   */
  retains?(name: string, subject: PlacementSubject): boolean | undefined;
}

/** A stored entry. */
export interface EntryFacts {
  readonly revision: number;
  /** The name of the entry's deployment. Null if the entry cannot be read. */
  readonly name: string | null;
}

/** A device's stored generation marker, which is written after its entries and tells the device how many there are. */
export interface GenerationFacts {
  readonly revision: number;
  /** The generation's content. Null if it cannot be read. */
  readonly value: NextGeneration | null;
}

/** A device's stored desired state. Entries are keyed by what follows the device id in their key. */
export interface StoredDesiredState {
  readonly entries: ReadonlyMap<string, EntryFacts>;
  readonly generation: GenerationFacts | null;
}

/** The deployments that a device reports on, by UID. */
type ReportedNames = ReadonlyMap<string, { readonly name?: string }>;

/** A write of one entry. `revision` is that of the stored entry, or null for a new one. */
interface EntryPut<D> {
  readonly deployment: D;
  readonly entry: StagedEntry;
  readonly revision: number | null;
}

/** The writes that bring a device's entries up to date. */
export interface DesiredPlan<D extends PlacedDeployment = PlacedDeployment> {
  readonly puts: readonly EntryPut<D>[];
  readonly deletes: readonly (EntryFacts & { readonly token: string })[];
  /** The deployments that the device is to run or may retain, and for which it has no entry yet. */
  readonly withheld: readonly PlacedDeployment[];
  /** Whether the device may already run one of the `withheld` deployments, even if it reports only on others. */
  readonly mayRunWithheld: boolean;
  /** Number of deployments beyond the device's limit. */
  readonly refused: number;
  /** Number of entries kept because their deployment is unknown. */
  readonly unknown: number;
}

/**
 * Plans a device's entries.
 *
 * @param subject Null for a deleted device, which runs nothing
 * @param assign Asked once for each deployment that the device is to run. No other removal depends on it
 */
export function planEntries<D extends PlacedDeployment>(
  subject: PlacementSubject | null,
  facts: DeploymentFacts<D>,
  stored: StoredDesiredState,
  assign: (deployment: D) => Assignment,
): DesiredPlan<D> {
  const known = new Set<string>();
  const placed: D[] = [];
  const retained: D[] = [];
  for (const deployment of facts.deployments) {
    known.add(deployment.uid);
    if (subject !== null && place(deployment.spec, subject).placed) placed.push(deployment);
    else if (subject !== null && facts.retains?.(deployment.name, subject)) retained.push(deployment);
  }
  const unknown = [...stored.entries].filter(([token, { name }]) =>
    subject !== null && !known.has(token) && !isGone(name, facts) && facts.retains?.(name ?? "", subject) !== false
  );
  const kept = retained.filter(({ uid }) => stored.entries.has(uid));
  // The agent rejects a larger set entirely, so a device gets the oldest deployments that fit.
  const room = Math.max(0, DESIRED_ENTRIES_MAX - unknown.length - kept.length);
  const wanted = placed.length <= room ? placed : placed.sort(byAge).slice(0, room);
  const stays = new Set([...[...wanted, ...kept].map(({ uid }) => uid), ...unknown.map(([token]) => token)]);
  const puts: EntryPut<D>[] = [];
  const withheld = retained.filter(({ uid }) => !stored.entries.has(uid));
  let mayRunWithheld = false;
  for (const deployment of wanted) {
    const [{ mayRun, put, withdraw }, entry] = [assign(deployment), stored.entries.get(deployment.uid)];
    if (put !== undefined) puts.push({ deployment, entry: put, revision: entry?.revision ?? null });
    else if (withdraw || entry === undefined) withheld.push(deployment);
    if (mayRun && put === undefined) mayRunWithheld = true;
    if (withdraw) stays.delete(deployment.uid);
  }
  // A deployment that is applied again after a data loss has the same name but a new UID. Keep the entry with the old
  // UID until the device gets the new entry, so that its containers keep running in between.
  const awaited = new Set<string | null>(withheld.map(({ name }) => name));
  for (const [token, { name }] of stored.entries) if (!known.has(token) && awaited.has(name)) stays.add(token);
  const deletes = [...stored.entries].flatMap(([token, { name, revision }]) =>
    stays.has(token) ? [] : [{ token, name, revision }]
  );
  return { puts, deletes, withheld, mayRunWithheld, refused: placed.length - wanted.length, unknown: unknown.length };
}

/** Whether the deployment of an entry with an unknown UID is gone for good: a UID is never used again. */
function isGone(name: string | null, facts: DeploymentFacts): boolean {
  return name !== null && (facts.named(name) !== undefined || facts.isDeleted(name));
}

function byAge(a: PlacedDeployment, b: PlacedDeployment): number {
  if (a.creationTimestamp !== b.creationTimestamp) return a.creationTimestamp < b.creationTimestamp ? -1 : 1;
  return a.uid < b.uid ? -1 : 1;
}

/**
 * Whether a device's generation marker must be deleted before its entries are updated. While the marker exists, the
 * device removes any deployment that has no entry. That is unsafe when an entry is withdrawn from a device that has
 * never reported, because the device may still be running that deployment from before a data loss.
 */
export function losesGeneration({ deletes, withheld }: DesiredPlan, reports: ReportedNames): boolean {
  return reports.size === 0 && withheld.some(({ uid }) => deletes.some(({ token }) => token === uid));
}

/** The content of a generation marker: a number that grows with each update, and how many entries the device has. */
export interface NextGeneration {
  readonly generation: number;
  readonly entries: number;
}

/**
 * The generation marker to write for a device. Null if the stored marker is up to date: it has the right number of
 * entries, and was written after all of them.
 *
 * A new generation is at least the broker's time in ms, so even after the bucket is lost it exceeds what devices have
 * seen.
 *
 * @param hasChanged Whether this reconcile wrote or deleted an entry
 */
export function nextGeneration(stored: StoredDesiredState, hasChanged: boolean, nowMs: number): NextGeneration | null {
  const { entries, generation } = stored;
  const last = generation?.value ?? null;
  let newestRevision = 0;
  for (const { revision } of entries.values()) newestRevision = Math.max(newestRevision, revision);
  const isRight = generation !== null && last?.entries === entries.size && generation.revision > newestRevision;
  if (isRight && !hasChanged) return null;
  return { generation: Math.max(1, Math.floor(nowMs), (last?.generation ?? 0) + 1), entries: entries.size };
}

/**
 * Whether to write a device's first generation marker, which allows the device to remove any deployment for which it
 * has no entry. Returns `wait` while the device reports unknown deployments, as after a total data loss, or may be
 * running one of the `withheld` deployments. Returns `needless` while it has nothing to run or remove.
 */
export function firstGeneration(
  stored: StoredDesiredState,
  reports: ReportedNames,
  facts: DeploymentFacts,
  withheld: readonly PlacedDeployment[] = [],
): "due" | "wait" | "needless" {
  const left = [...reports].filter(([uid]) => !stored.entries.has(uid));
  if (left.length > 0) {
    const known = new Set([...facts.deployments].map(({ uid }) => uid));
    if (left.some(([uid, { name }]) => !known.has(uid) && !isGone(name ?? null, facts))) return "wait";
  }
  if (stored.entries.size === 0 && left.length === 0) return "needless";
  const mayRun = ({ name, uid }: PlacedDeployment) =>
    reports.size === 0 || left.some(([reported, report]) => reported === uid || report.name === name);
  return withheld.some(mayRun) ? "wait" : "due";
}
