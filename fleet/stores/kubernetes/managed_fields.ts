/**
 * Limits which fields of a Kubernetes resource `fleetctl` owns.
 *
 * Kubernetes makes a client the owner of every field that it adds, including defaults. Helm and Flux use server-side
 * apply, so they get a conflict when they change such a field. We want that conflict only for deliberate overrides such
 * as `release pause`. So `fleetctl` gives up the other fields in a second write.
 *
 * Using server-side apply in `fleetctl` would not help, because it would own the same fields. Nor can `fleetctl` omit
 * the defaults: for example, Harmony Fleet 0.1.0 cannot read a Device that has `hold` but no `groups`.
 *
 * @module
 */
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { KINDS } from "../../kinds/registry.ts";
import { sameJson } from "../../resources/same_json.ts";
import type { KubeObject } from "./client.ts";

/**
 * A set of fields in Kubernetes' `FieldsV1` format. The key `f:spec` means the field `spec`, and the key `.` means the
 * enclosing object itself.
 */
interface FieldSet {
  readonly [key: string]: FieldSet | undefined;
}

interface ManagedFields {
  readonly manager?: string;
  readonly subresource?: string;
  readonly fieldsV1?: FieldSet;
}

/** The labels and `spec` fields that a Kubernetes field manager, such as `fleetctl`, wants to own. */
export interface Claim {
  readonly labels: readonly string[];
  readonly spec: readonly string[];
}

export const NO_CLAIM: Claim = { labels: [], spec: [] };

function entriesOf({ metadata }: KubeObject): readonly ManagedFields[] {
  return (metadata as { readonly managedFields?: readonly ManagedFields[] }).managedFields ?? [];
}

function isOf(manager: string): (entry: ManagedFields) => boolean {
  return (entry) => entry.manager === manager && entry.subresource === undefined;
}

/**
 * Returns the labels and spec fields that a Kubernetes field manager already owns in an object, plus those in `added`.
 */
export function claimOf(object: KubeObject, manager: string, added: Claim): Claim {
  const fields = entriesOf(object).find(isOf(manager))?.fieldsV1;
  const names = (set: FieldSet = {}) => Object.keys(set).map((key) => key.slice("f:".length));
  return {
    labels: [...names(fields?.["f:metadata"]?.["f:labels"]), ...added.labels],
    spec: [...names(fields?.["f:spec"]), ...added.spec],
  };
}

/**
 * Returns the object's `managedFields`, reduced so that `manager` owns no more than the fields in `claim`. Undefined if
 * there is nothing to remove.
 *
 * The manager also keeps `spec` itself and enforced labels such as `device-id`, which never conflict. If no manager
 * were left, the next server-side apply would invent one that owns everything.
 */
export function trimManagedFields(
  kind: ResourceKind,
  object: KubeObject,
  manager: string,
  claim: Claim,
): readonly ManagedFields[] | undefined {
  const entries = entriesOf(object);
  const own = entries.find(isOf(manager));
  if (own?.fieldsV1 === undefined) return undefined;
  const forced = Object.keys(KINDS[kind].forcedLabels?.(object.metadata.name) ?? {});
  const labels = pickFields(own.fieldsV1["f:metadata"]?.["f:labels"], [...forced, ...claim.labels]);
  const spec = pickFields(own.fieldsV1["f:spec"], overrides(kind, object).filter((name) => claim.spec.includes(name)));
  const fieldsV1 = { ...labels && { "f:metadata": { "f:labels": labels } }, ...spec && { "f:spec": spec } };
  if (sameJson(fieldsV1, own.fieldsV1)) return undefined;
  return entries.map((entry) => entry === own ? { ...own, fieldsV1 } : entry);
}

/**
 * Lists the spec fields in which a command currently overrides the manifest, such as `paused` after `pause`. A field
 * that is false or has its default value does not count, so `paused` is not listed after `resume`.
 */
function overrides<K extends ResourceKind>(kind: K, { spec = {} }: KubeObject): string[] {
  const { commandFields = () => ({}) } = KINDS[kind];
  const defaults: Record<string, unknown> = commandFields(undefined);
  return Object.entries(commandFields(spec as never))
    .filter(([name, value]) => value !== false && value !== defaults[name]).map(([name]) => name);
}

/**
 * Keeps only the named fields of a field set. Returns undefined if no ownership is left. An empty set is different: it
 * means that the manager owns the object itself, but none of its fields.
 */
function pickFields(set: FieldSet | undefined, names: readonly string[]): FieldSet | undefined {
  if (set === undefined) return undefined;
  const members = Object.entries(set).filter(([key]) => key !== "." && names.includes(key.slice("f:".length)));
  const hasItself = "." in set || Object.keys(set).length === 0;
  if (members.length === 0) return hasItself ? {} : undefined;
  return { ...hasItself && { ".": {} }, ...Object.fromEntries(members) };
}
