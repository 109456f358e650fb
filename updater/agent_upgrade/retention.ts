/**
 * Deletes old agents, which would otherwise fill the disk release by release.
 *
 * A deletion needs no record and no sync. Nothing refers to the file, so a power cut may leave it there or not.
 *
 * @module
 */
import { lastCommit, type UpdaterRecord } from "../../contracts/updater/journal.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { installedAgents, type InstalledBinary, selectedBinary } from "./binaries.ts";

/** Maximum total size of the installed agent binaries, in bytes. It is enough for five compiled agents. */
export const AGENTS_MAX_BYTES = 512 * 1_024 * 1_024;
/**
 * The disk space to keep free, in bytes: room for an agent release and a system upgrade. While less is free, old agents
 * are deleted, except those that are in use or needed for a rollback.
 */
export const AGENTS_FREE_MIN_BYTES = 512 * 1_024 * 1_024;

export interface RetentionFacts {
  /** The installed agent binaries, lowest version first. */
  readonly agents: readonly InstalledBinary[];
  readonly selectedPath: string;
  readonly record: UpdaterRecord;
  readonly freeBytes: number;
}

/** The agents to delete, oldest first. Pure. */
export function surplusAgents(facts: RetentionFacts): InstalledBinary[] {
  const { agents, freeBytes, record: { transaction }, selectedPath } = facts;
  const needed = [selectedPath, previousAgent(facts), transaction?.previousPath, transaction?.targetPath];
  const totalBytes = agents.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  let excessBytes = Math.max(totalBytes - AGENTS_MAX_BYTES, AGENTS_FREE_MIN_BYTES - freeBytes);
  const surplus: InstalledBinary[] = [];
  for (const agent of agents.filter(({ path }) => !needed.includes(path))) {
    if (excessBytes <= 0) break;
    surplus.push(agent);
    excessBytes -= agent.sizeBytes;
  }
  return surplus;
}

/**
 * Returns the path of the agent that ran before the selected one. If the journal does not name it, assumes the next
 * lower installed version.
 */
function previousAgent({ agents, record, selectedPath }: RetentionFacts): string | undefined {
  const commit = lastCommit(record);
  if (commit?.path === selectedPath && commit.previous !== undefined) return commit.previous.path;
  return agents[agents.findIndex(({ path }) => path === selectedPath) - 1]?.path;
}

interface RetentionContext {
  readonly fs: LinkedFileSystem;
  readonly paths: ManagedPaths;
  readonly log: Logger;
}

/**
 * Deletes the surplus agents. The caller makes sure that `record` is on disk and does not change meanwhile.
 *
 * @throws {FleetError} `E_FS_*`
 */
export async function deleteSurplusAgents({ fs, paths, log }: RetentionContext, record: UpdaterRecord): Promise<void> {
  const { path: selectedPath } = await selectedBinary(fs, paths);
  // If the symlink selects no installed agent, delete nothing. Root must repair it, and might choose any agent.
  if (selectedPath === undefined) return;
  const agents = await installedAgents(fs, paths);
  const freeBytes = await fs.freeBytes(paths.binariesDirectory);
  for (const { path, sizeBytes, version } of surplusAgents({ agents, selectedPath, record, freeBytes })) {
    await fs.remove(path);
    log.info("old agent deleted", { version, sizeBytes });
  }
}
