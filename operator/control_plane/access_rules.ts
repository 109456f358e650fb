/**
 * Follows the access rules and raises their alarm, so that no status report has to read them all.
 *
 * @module
 */
import type { AccessRule } from "../../contracts/access/access_rule.ts";
import { readableRule } from "../../fleet/access_rules/rule_store.ts";
import { accessAlarm } from "../../fleet/status/access_alarm.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import { PACING } from "../runtime/work_queue.ts";
import { type AlarmContext, maintainAlarm } from "./alarms.ts";

export async function followAccessRules(
  bucket: () => Promise<KvBucket>,
  alarms: AlarmContext,
  log: Logger,
  signal: AbortSignal,
): Promise<void> {
  const { clock } = alarms;
  const rules = new Map<string, AccessRule | undefined>();
  const informer = new Informer(bucketSource("access rules", bucket, ">"), {
    cachedKeys: () => new Set(rules.keys()),
    onPut: (entry) => void rules.set(entry.key, readableRule(entry)),
    onDelete: (key) => void rules.delete(key),
  }, { ...PACING, clock, log });
  const check = () => accessAlarm([...rules.values()].filter((rule) => rule !== undefined), clock.nowMs());
  // A check before the first listing would find nothing, and `status` would be silent until the next one.
  const alarming = informer.synced.then(() => maintainAlarm(alarms, "access", check, signal));
  await Promise.all([informer.run(signal), alarming]);
}
