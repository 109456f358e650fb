/**
 * Stores the fleet's resources as Kubernetes custom resources, in one namespace.
 *
 * @module
 */
import { type AnnotationEdits, withEdits } from "../../../contracts/resources/annotation_edits.ts";
import { type FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { API_VERSION, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { KINDS, qualifiedName } from "../../kinds/registry.ts";
import {
  type ChangesSpan,
  CONFLICT_RETRIES_MAX,
  kubernetesStore,
  type MalformedChange,
  type OnMalformed,
  type ResourceInput,
  type ResourceOf,
  type ResourceStore,
  type SpecMembers,
  type StoreChange,
  type StoreDelete,
  type StoreEvent,
  type StoreId,
  type StoreWrite,
} from "../../ports/resource_store.ts";
import { sameJson } from "../../resources/same_json.ts";
import { type MaybeReadable, readablePartsOf, requireReadable } from "../unreadable.ts";
import {
  checkInput,
  labelChange,
  type Rewrite,
  rewriteEffect,
  rewrittenAnnotations,
  specChange,
} from "../write_rules.ts";
import { type ClientOptions, KubeClient, type KubeObject, transientError } from "./client.ts";
import type { ClusterAccess } from "./kubeconfig.ts";
import { type Claim, claimOf, NO_CLAIM, trimManagedFields } from "./managed_fields.ts";
import { collectionPath, IMPLIED_SPECS, pluralOf, resourceOf, storeChangeOf } from "./objects.ts";
import { watchKind, type WatchOptions } from "./watch.ts";

export interface KubernetesStoreOptions extends ClientOptions, WatchOptions {
  /** The name under which Kubernetes records this program's writes in `metadata.managedFields`. */
  readonly fieldManager: string;
  /**
   * Whether the store gives up ownership of the fields that it writes, so that GitOps tools can change them. See
   * {@link trimManagedFields}.
   */
  readonly yieldsFields?: boolean;
  readonly onMalformed?: OnMalformed | undefined;
  /** Called when the API server refuses to store a status, as it does if its CRDs are out of date. */
  readonly onStatusRefused?: (error: FleetError) => void;
}

type Refusal = Extract<StoreDelete, { ok: false }>;

interface WrittenObject {
  readonly metadata: { readonly name: string; readonly [member: string]: unknown };
  readonly spec?: unknown;
}

export class KubernetesStore implements ResourceStore {
  readonly id: StoreId;
  readonly #client: KubeClient;
  readonly #options: KubernetesStoreOptions;

  constructor(access: ClusterAccess, options: KubernetesStoreOptions) {
    this.id = kubernetesStore(access.namespace);
    this.#client = new KubeClient(access, options);
    this.#options = options;
  }

  async list<K extends ResourceKind>(
    kind: K,
    onSkipped?: (change: MalformedChange<K>) => void,
  ): Promise<ResourceOf[K][]> {
    const resources: ResourceOf[K][] = [];
    for await (const { items } of this.#pages(kind)) {
      for (const change of items.map((object) => storeChangeOf(kind, object))) {
        if (change.kind === "put") resources.push(change.resource);
        else if (onSkipped !== undefined) onSkipped(change);
        else this.#options.onMalformed?.(kind, change.name, change.problem);
      }
    }
    return resources.sort((a, b) => a.metadata.name < b.metadata.name ? -1 : 1);
  }

  async names(kind: ResourceKind): Promise<string[]> {
    const names: string[] = [];
    for await (const { items } of this.#pages(kind, "PartialObjectMetadataList")) {
      names.push(...items.map(({ metadata }) => metadata.name));
    }
    return names.sort();
  }

  /**
   * Lists all resources of a kind, and reports how they differ from the caller's cache. A Kubernetes watch cannot do
   * this job, because it never signals that it has delivered all past changes.
   */
  async changes<K extends ResourceKind>(
    kind: K,
    { cachedVersions, notOlderThan, since }: ChangesSpan,
    onEvent: (event: StoreChange<K>) => void,
  ): Promise<void> {
    const unlisted = new Map(since === null ? [] : cachedVersions?.());
    for await (const { items, metadata: { resourceVersion } } of this.#pages(kind)) {
      if (Number(resourceVersion) < Number(notOlderThan)) {
        const problem = `the store answers as of ${resourceVersion}, before ${notOlderThan}`;
        throw transientError("E_STORE_BEHIND", `Cannot read every ${kind}: ${problem}`);
      }
      for (const object of items) {
        if (unlisted.get(object.metadata.name) !== object.metadata.resourceVersion) {
          onEvent(storeChangeOf(kind, object));
        }
        unlisted.delete(object.metadata.name);
      }
    }
    for (const name of unlisted.keys()) onEvent({ kind: "delete", name });
  }

  async get<K extends ResourceKind>(kind: K, name: string): Promise<ResourceOf[K] | null> {
    const object = await this.#read(kind, name);
    return object && resourceOf(kind, object);
  }

  async create<K extends ResourceKind>(kind: K, input: ResourceInput<K>): Promise<StoreWrite<K>> {
    const { annotations, labels, spec } = checkInput(kind, input);
    const written = await this.#write(kind, "POST", collectionPath(this.#client.namespace, kind), {
      metadata: { name: input.name, labels, annotations: annotations && withEdits({}, annotations) },
      spec: sameJson(spec, IMPLIED_SPECS[kind]) ? undefined : spec,
    }, NO_CLAIM);
    return written.ok ? written : { ok: false, why: "exists" };
  }

  async replace<K extends ResourceKind>(
    kind: K,
    input: ResourceInput<K>,
    resourceVersion: string,
  ): Promise<StoreWrite<K>> {
    const rewrite = checkInput(kind, input);
    return await this.#rewrite(kind, input.name, resourceVersion, NO_CLAIM, () => rewrite);
  }

  changeSpec<K extends ResourceKind>(
    kind: K,
    name: string,
    members: SpecMembers<K>,
    resourceVersion: string,
    annotations?: AnnotationEdits,
  ): Promise<StoreWrite<K>> {
    const claim = { ...NO_CLAIM, spec: Object.keys(members) };
    return this.#rewrite(
      kind,
      name,
      resourceVersion,
      claim,
      (stored, spec) => specChange(kind, stored, spec, members, annotations),
    );
  }

  replaceLabels<K extends ResourceKind>(
    kind: K,
    name: string,
    labels: ResourceInput<K>["labels"],
    resourceVersion: string,
  ): Promise<StoreWrite<K>> {
    const claim = { ...NO_CLAIM, labels: Object.keys(labels) };
    return this.#rewrite(kind, name, resourceVersion, claim, (stored, spec) => labelChange(kind, stored, spec, labels));
  }

  async replaceStatus<K extends ResourceKind>(
    kind: K,
    name: string,
    status: NonNullable<ResourceOf[K]["status"]>,
    resourceVersion: string,
  ): Promise<StoreWrite<K>> {
    const object = { metadata: { name, resourceVersion }, status: KINDS[kind].status(status, "status") };
    try {
      return await this.#write(kind, "PUT", `${this.#path(kind, name)}/status`, object);
    } catch (error) {
      if (isFleetError(error) && ["E_STORE_REFUSED", "E_STORE_AUTH"].includes(error.code)) {
        this.#options.onStatusRefused?.(error);
      }
      throw error;
    }
  }

  async delete(kind: ResourceKind, name: string, resourceVersion?: string): Promise<StoreDelete> {
    return await this.#client.request({
      what: `delete ${qualifiedName(kind, name)}`,
      method: "DELETE",
      path: this.#path(kind, name),
      body: { preconditions: { resourceVersion } },
    }).then(() => ({ ok: true } as const), refusalOf);
  }

  watch<K extends ResourceKind>(kind: K, signal: AbortSignal): AsyncIterable<StoreEvent<K>> {
    return watchKind(this.#client, kind, this.#options, signal);
  }

  close(): void {
    this.#client.close();
  }

  /**
   * Reads an object, applies `change`, and writes the whole object back. This preserves the annotations, finalizers and
   * owners that other tools have set.
   */
  async #rewrite<K extends ResourceKind>(
    kind: K,
    name: string,
    resourceVersion: string,
    claim: Claim,
    change: (resource: MaybeReadable<K>, storedSpec: unknown) => Rewrite<K>,
  ): Promise<StoreWrite<K>> {
    const object = await this.#read(kind, name);
    if (object === null) return { ok: false, why: "not-found" };
    const resource = decodeOrSalvage(kind, object);
    if (resource.metadata.resourceVersion !== resourceVersion) return { ok: false, why: "conflict" };
    const rewrite = change(resource, object.spec ?? resource.spec);
    const effect = rewriteEffect(kind, resource, rewrite);
    if (effect === "none") return { ok: true, resource: requireReadable(resource) };
    const annotations = rewrittenAnnotations(object.metadata.annotations, resource, rewrite);
    return await this.#write(kind, "PUT", this.#path(kind, name), {
      metadata: { ...object.metadata, labels: rewrite.labels, annotations },
      spec: effect === "spec" ? rewrite.document : object.spec,
    }, claimOf(object, this.#options.fieldManager, claim));
  }

  /**
   * Writes an object. If the store has the option `yieldsFields`, it then gives up ownership of the fields that `claim`
   * does not list.
   *
   * @param claim The labels and spec fields that the store goes on owning. A status write omits it, and gives up no
   * fields
   */
  async #write<K extends ResourceKind>(
    kind: K,
    method: "POST" | "PUT",
    path: string,
    object: WrittenObject,
    claim?: Claim,
  ): Promise<StoreWrite<K>> {
    const written = await this.#send(kind, method, path, object).catch(refusalOf);
    if ("ok" in written) return written;
    const trimmed = claim && this.#options.yieldsFields ? await this.#yieldFields(kind, written, claim) : written;
    return { ok: true, resource: resourceOf(kind, trimmed) };
  }

  /**
   * Gives up ownership of an object's fields, except those listed in `claim`. Kubernetes records the owners in
   * `managedFields`, and changing that takes an extra write. If the extra write fails, the caller's write still stands.
   *
   * @returns the object as it was written, never with another writer's changes
   */
  async #yieldFields(kind: ResourceKind, written: KubeObject, claim: Claim): Promise<KubeObject> {
    const { name, uid } = written.metadata;
    for (let attempt = 0; attempt <= CONFLICT_RETRIES_MAX; attempt++) {
      try {
        const object = attempt === 0 ? written : await this.#read(kind, name);
        if (object?.metadata.uid !== uid) break;
        const managedFields = trimManagedFields(kind, object, this.#options.fieldManager, claim);
        if (managedFields === undefined) break;
        const metadata = { ...object.metadata, managedFields };
        const trimmed = await this.#send(kind, "PUT", this.#path(kind, name), { metadata, spec: object.spec });
        return attempt === 0 ? trimmed : written;
      } catch (error) {
        if (!isFleetError(error)) throw error;
        // Retry only after a conflict, which is common because the operator updates the status right after a write.
        if (error.code !== "E_STORE_CONFLICT") break;
      }
    }
    return written;
  }

  #send(kind: ResourceKind, method: "POST" | "PUT", path: string, object: WrittenObject): Promise<KubeObject> {
    return this.#client.request({
      what: `write ${qualifiedName(kind, object.metadata.name)}`,
      method,
      path,
      // Without `Strict`, an outdated CRD would silently drop the fields that it does not know.
      query: { fieldManager: this.#options.fieldManager, fieldValidation: "Strict" },
      body: { apiVersion: API_VERSION, kind, ...object },
    });
  }

  async #read(kind: ResourceKind, name: string): Promise<KubeObject | null> {
    try {
      return await this.#client.request({ what: `read ${qualifiedName(kind, name)}`, path: this.#path(kind, name) });
    } catch (error) {
      if (isFleetError(error, "E_STORE_NOT_FOUND")) return null;
      throw error;
    }
  }

  #pages(kind: ResourceKind, as?: "PartialObjectMetadataList") {
    return this.#client.pages({
      what: `list ${pluralOf(kind)}`,
      path: collectionPath(this.#client.namespace, kind),
      as,
    });
  }

  #path(kind: ResourceKind, name: string): string {
    return `${collectionPath(this.#client.namespace, kind)}/${KINDS[kind].name(name, "metadata.name")}`;
  }
}

function decodeOrSalvage<K extends ResourceKind>(kind: K, object: KubeObject): MaybeReadable<K> {
  try {
    return resourceOf(kind, object);
  } catch (error) {
    return readablePartsOf<K>(error);
  }
}

function refusalOf(error: unknown): Refusal {
  if (isFleetError(error, "E_STORE_CONFLICT")) return { ok: false, why: "conflict" };
  if (isFleetError(error, "E_STORE_NOT_FOUND")) return { ok: false, why: "not-found" };
  throw error;
}
