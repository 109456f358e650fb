/**
 * Keeps each resource's list of stable versions.
 *
 * @module
 */
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import {
  STABLE_VERSIONS_PREFIX,
  STABLE_VERSIONS_SCHEMA,
  type StableVersion,
  type StableVersions,
  stableVersions,
} from "../../contracts/stable_versions.ts";
import type { StagedKind, StagedResource } from "../../fleet/resource_store.ts";
import { nextStableVersions } from "../../fleet/rollout/stable.ts";
import { sameJson } from "../../fleet/same_json.ts";
import type { OperatorContext } from "../controller/context.ts";
import type { Rollouts } from "./rollouts.ts";
import { SharedDocuments } from "./shared_documents.ts";

export class StableLists {
  readonly documents: SharedDocuments<StableVersions>;

  constructor(context: OperatorContext, kind: StagedKind, enqueue: (name: string) => void) {
    this.documents = new SharedDocuments(context, STABLE_VERSIONS_PREFIX[kind], stableVersions, enqueue);
  }

  /** Undefined until the resource has a list. */
  of({ metadata }: StagedResource): readonly StableVersion[] | undefined {
    const list = this.documents.of(metadata.name);
    return list?.uid === resourceIdentity(metadata).uid ? list.versions : undefined;
  }

  /**
   * @param rebuild Finds the versions if there is no list. An empty one is stored too, so that it is called only once
   * @returns false if another operator was first
   */
  async load(resource: StagedResource, rebuild: () => Promise<StableVersion[]>): Promise<boolean> {
    await this.documents.load(resource.metadata.name);
    return this.of(resource) !== undefined || await this.write(resource, await rebuild());
  }

  /** Brings the list in line with the rollout of `present`. @returns false if this operator lags behind */
  async follow<R extends StagedResource>(resource: R, present: StableVersion, rollouts: Rollouts<R>): Promise<boolean> {
    const [versions, record] = [this.of(resource), rollouts.of(resource)];
    if (versions === undefined || record === undefined) return true;
    const next = nextStableVersions(versions, present, record);
    if (sameJson(next, versions)) return true;
    return await rollouts.records.matchesBucket(resource.metadata.name, true) && await this.write(resource, next);
  }

  async write(resource: StagedResource, versions: StableVersion[]): Promise<boolean> {
    const { metadata } = resource;
    const list = { schema: STABLE_VERSIONS_SCHEMA, uid: resourceIdentity(metadata).uid, versions };
    return await this.documents.write(resource, list);
  }
}
