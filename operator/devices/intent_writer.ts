/**
 * Writes and withdraws intents, the requests that tell devices to upgrade their agent. Each write is a compare-and-set,
 * and also updates the local cache.
 *
 * @module
 */
import { AGENT_UPGRADE_SCHEMA, type AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import type { AttemptContent } from "../../fleet/releases/attempt.ts";
import type { CachedDocument } from "../cache/device_documents.ts";
import type { OperatorContext } from "../controller/context.ts";
import { compareAndSet, documentBytes } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";

/**
 * Writes the requests ("intents") that tell devices to upgrade their agent. `write` and `withdraw` return false if
 * somebody else changed the request first.
 */
export class IntentWriter {
  readonly #context: OperatorContext;
  readonly #outrun = new Set<string>();

  constructor(context: OperatorContext) {
    this.#context = context;
  }

  /**
   * Returns whether a write for this device hit a revision conflict, and clears that flag. After a conflict, the caller
   * must read from NATS. The cache might never catch up, because NATS does not announce every change (a purge, for
   * example).
   */
  takeLostRace(id: string): boolean {
    return this.#outrun.delete(id);
  }

  async write(attemptId: string, content: AttemptContent, revision: number | null, release: string): Promise<boolean> {
    const { bucket, log, time } = this.#context;
    const { artifact, deviceId: id, releaseIdentity, releaseRevision, targetVersion } = content;
    const bytes = documentBytes({ schema: AGENT_UPGRADE_SCHEMA, attemptId, ...content } satisfies AgentUpgradeAttempt);
    const result = await compareAndSet(await bucket(BUCKETS.upgradeIntent), deviceKey(id), bytes, revision);
    if (!result.ok) return this.#onRefused(id, result);
    log.info("attempt written", { device: id, release, version: targetVersion, attempt: attemptId });
    const value = { attemptId, targetVersion, artifactSha256: artifact.sha256, releaseIdentity, releaseRevision };
    this.#cache(id, { revision: result.revision, receivedAtMs: time.nowMs(), value }, result.revision);
    return true;
  }

  async withdraw(id: string, revision: number): Promise<boolean> {
    const { bucket, log } = this.#context;
    const result = await (await bucket(BUCKETS.upgradeIntent)).delete(deviceKey(id), revision);
    if (!result.ok) return this.#onRefused(id, result);
    log.info("attempt withdrawn", { device: id });
    this.#cache(id, null, result.revision);
    return true;
  }

  /** Caches the result of our own write, unless the watch has already delivered a newer revision. */
  #cache(id: string, intent: CachedDocument<typeof BUCKETS.upgradeIntent> | null, revision: number): void {
    const { fleet } = this.#context;
    const cached = fleet.device(id)?.documents[BUCKETS.upgradeIntent];
    if ((cached?.revision ?? 0) <= revision) fleet.putDocument(BUCKETS.upgradeIntent, id, intent);
  }

  #onRefused(id: string, result: { readonly ok: false }): boolean {
    if (!wasObserved(result)) this.#outrun.add(id);
    return wasObserved(result);
  }
}
