/**
 * What an undo would go back to. The command and the advice ask alike, so that no advice offers one that is refused.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import type { FleetAccess, Listing } from "../fleet_access.ts";
import type { StagedResource } from "../resource_store.ts";
import { stableFromHistory } from "../rollout/migration.ts";
import { type Content, contentOf, isSameVersion, versionOf } from "./content.ts";

/** A version to go back to. A record of the history may lack its content. */
export interface Destination {
  readonly generation: number;
  readonly version: string;
  readonly content: Content | undefined;
  /** Whether it is from the list of stable versions, which has the latest URLs. */
  readonly isListed?: boolean;
}

export function destinationOf({ artifacts, generation, podmanV0, version }: RolloutHistoryRecord): Destination {
  return { generation, version, content: artifacts ? { version, artifacts } : podmanV0 && { podmanV0 } };
}

interface WayBack {
  /** Where `undo` goes: the stable version after the spec's own, or the newest if the spec's is not stable. */
  readonly lastGood: Destination | undefined;
  /** Newest first. */
  readonly stable: readonly Destination[];
  /** Why some may be missing. */
  readonly problem: string | undefined;
}

export async function readWayBack(resource: StagedResource, fleet: FleetAccess): Promise<WayBack> {
  const { found: stable, problem } = await readStable(resource, fleet);
  const present = stable.findIndex(({ content, version }) =>
    content === undefined ? version === versionOf(resource.spec) : isSameVersion(content, resource.spec)
  );
  return { lastGood: stable[present + 1], stable, problem };
}

async function readStable(resource: StagedResource, fleet: FleetAccess): Promise<Listing<Destination[]>> {
  const { kind, metadata } = resource;
  const { found, problem } = await fleet.stableVersions(kind, metadata.name, resourceIdentity(metadata).uid);
  if (found === undefined && problem === undefined) return await readUnlisted(resource, fleet);
  const stable = (found ?? []).flatMap(({ generation, podmanV0, release }) => {
    const content = release ?? (podmanV0 && { podmanV0 });
    return content === undefined ? [] : [{ generation, version: versionOf(content), content, isListed: true }];
  });
  return { found: stable, problem };
}

/** An earlier operator keeps no list of stable versions, so its history stands in. */
async function readUnlisted(resource: StagedResource, fleet: FleetAccess): Promise<Listing<Destination[]>> {
  const { metadata, metadata: { name } } = resource;
  const { uid } = resourceIdentity(metadata);
  const isRelease = resource.kind === "AgentRelease";
  const present = versionOf(resource.spec);
  const { found, problem } = await (isRelease ? fleet.rollouts(name) : fleet.deploymentRollouts(name));
  const records = found.filter((record) => record.uid === uid);
  if (isRelease || records.some(({ version }) => version !== present)) {
    const earlier = stableFromHistory(records, present).filter(({ version }) => version !== present);
    return { found: earlier.map(destinationOf), problem };
  }
  // The history may have been lost. Only it can tell whether a good workload was undone, if the present one is good too.
  const good = (await fleet.goodWorkloads(name, uid)).found
    .map((entry) => ({ generation: entry.generation, version: versionOf(entry), content: contentOf(entry) }));
  return { found: good.some(({ version }) => version === present) ? [] : good, problem };
}

/** Whether advice should offer an undo. It reads nothing unless the rollout is in trouble. */
export async function offersUndo(resource: StagedResource, fleet: FleetAccess): Promise<boolean> {
  // The workload is not what has changed.
  if (resource.kind === "FleetDeployment" && resource.status?.valueChange !== undefined) return false;
  const { rollout } = resource.status ?? {};
  // Trouble that comes later is about the devices, not the version.
  if (rollout?.phase === "Succeeded") return false;
  const failed = resource.kind === "AgentRelease"
    ? resource.status?.failed || resource.status?.rolledBack || resource.status?.lost
    : resource.status?.failed;
  return Boolean(rollout?.hold || rollout?.dying || failed) &&
    (await readWayBack(resource, fleet)).lastGood !== undefined;
}
