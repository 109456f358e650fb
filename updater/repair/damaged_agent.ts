/**
 * Replaces a committed agent whose file has been damaged, as by a worn SD card, with the previous agent. This is the
 * only rollback after a commit that root does not have to ask for.
 *
 * The updater leaves the symlink alone if the previous agent is known to be damaged too, because a failed rollback
 * would only add a quarantine. It cannot verify the content of an agent that `install.sh` installed, because it has no
 * digest for that agent.
 *
 * @module
 */
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { isActive, isQuarantined, lastCommit, type Transaction } from "../../contracts/updater/journal.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { type ManagedPaths, versionOfBinary } from "../../contracts/core/managed_paths.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { readableDigest, selectedBinary } from "../agent_upgrade/binaries.ts";
import type { AgentUpgradeMachine } from "../agent_upgrade/machine.ts";
import type { InstallingUpgrade } from "../agent_upgrade/transitions.ts";
import type { Mutex } from "../../lib/mutex.ts";
import { standInAttempt } from "./replace_records.ts";

interface DamageContext {
  readonly machine: AgentUpgradeMachine;
  /**
   * The admission lock. While the rollback is being decided, it keeps an upgrade or a new updater's smoke test from
   * starting.
   */
  readonly lock: Mutex;
  readonly fs: LinkedFileSystem;
  readonly paths: ManagedPaths;
  readonly log: Logger;
}

/**
 * Starts a rollback to the previous agent if the selected binary no longer has the digest that its upgrade recorded.
 * Call it only for an agent that does not become ready.
 *
 * @throws {FleetError} If a file cannot be read for a reason that says nothing about its content
 */
export async function replaceDamagedAgent(context: DamageContext, signal: AbortSignal): Promise<void> {
  const { machine, lock, fs, paths, log } = context;
  const { record } = machine;
  const { transaction } = record;
  const commit = lastCommit(record);
  if (transaction === null || commit === undefined || isActive(record)) return;
  // If a failed rollback has quarantined the device, leave the repair to root. The exception is a rollback that tried
  // to start the last committed agent or the one before it.
  if (isQuarantined(record) && ![commit.path, commit.previous?.path].includes(transaction.previousPath)) return;
  if (await selectedPath(context) !== commit.path || !await isDamaged(fs, commit, signal)) return;
  const { previous } = commit;
  if (previous === undefined || await isDamaged(fs, previous, signal)) {
    const next = "install an agent with install.sh --switch-agent";
    log.error("the agent is damaged, and there is no intact previous agent", { path: commit.path, next });
    return;
  }
  const installedBy = transaction.phase === "committed" ? transaction : standInTransaction(paths, transaction, commit);
  await lock.runExclusive(async () => {
    // Reading the files takes seconds, in which an upgrade or install.sh may have chosen another agent.
    if (await selectedPath(context) !== commit.path || machine.record !== record) return;
    await machine.repair({ kind: "AgentDamaged", path: previous.path, installedBy });
  });
}

/** The target of the agent's symlink, even if the symlink dangles, as it can after fsck. */
async function selectedPath({ fs, paths }: DamageContext): Promise<string | null> {
  return (await selectedBinary(fs, paths)).path ?? await fs.readLink(paths.agentLink);
}

/** Whether the file is missing, is unreadable, or differs from its recorded digest, if it has one. */
async function isDamaged(
  fs: LinkedFileSystem,
  { path, sha256 }: { readonly path: string; readonly sha256?: string },
  signal: AbortSignal,
): Promise<boolean> {
  const found = await readableDigest(fs, path, signal);
  return found === null || (sha256 !== undefined && found.sha256 !== sha256);
}

/**
 * Builds a stand-in record of the upgrade that installed the agent. A later, failed upgrade has overwritten the real
 * record in the journal.
 */
function standInTransaction(
  paths: ManagedPaths,
  { attempt: { arch, deviceId } }: Transaction,
  { path, sha256 }: { readonly path: string; readonly sha256: string },
): InstallingUpgrade {
  const choice = { arch, deviceId, version: versionOfBinary(paths, path), attemptId: crypto.randomUUID() };
  const attempt = standInAttempt(choice, { sha256, sizeBytes: ARTIFACT_MAX_BYTES });
  return { attempt, digest: canonicalDigest(attempt), targetPath: path };
}
