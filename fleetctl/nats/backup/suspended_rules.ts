/**
 * Suspends the access rules after a restore or a snapshot, which may have brought back what was revoked since.
 *
 * @module
 */
import type { AccessRule } from "../../../contracts/access/access_rule.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { streamName } from "../../../contracts/subjects.ts";
import { suspendRule } from "../../../fleet/access_rules/rule_changes.ts";
import { AccessRuleStore } from "../../../fleet/access_rules/rule_store.ts";
import { counted, someNames } from "../../../fleet/display/format.ts";
import { NatsBucketSpace } from "../../../lib/bus/admin/bucket_space.ts";
import { readStreamFacts } from "../../../lib/bus/admin/stream_archive.ts";
import { BucketRoom } from "../../../lib/bus/bucket_room.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";

async function entryCount(core: BusCore): Promise<number | undefined> {
  const facts = await readStreamFacts(core, streamName(BUCKETS.accessRules));
  return facts === null ? undefined : Number(facts.state.messages);
}

/** Reads the readable rules. There are none if the bucket does not exist. */
export async function readRules(core: BusCore): Promise<AccessRule[]> {
  return await entryCount(core) ? (await new AccessRuleStore(new NatsBus(core)).list()).rules : [];
}

/**
 * Suspends every active rule. It can be repeated.
 *
 * @param kept The rules from before a restore. They are newer than those of the backup, and take their place
 */
export async function suspendRules(
  core: BusCore,
  kept: readonly AccessRule[],
  warn: (text: string) => Promise<void>,
): Promise<void> {
  if (await entryCount(core) === undefined) {
    if (kept.length > 0) await warn(`these access rules are lost: ${someNames(kept.map(({ name }) => name))}`);
    return;
  }
  // Every write may enlarge a full bucket here, also that of a rule which the backup lacks.
  const [store, room] = [new AccessRuleStore(new NatsBus(core)), new BucketRoom(new NatsBucketSpace(core))];
  for (const rule of kept) await room.writeEssential(() => store.change(rule.name, () => suspendRule(rule)));
  if (await entryCount(core) === 0) return;
  const { rules, unreadable } = await store.list();
  for (const { name, state } of rules) {
    if (state === "active") await room.writeEssential(() => store.change(name, suspendRule));
  }
  if (unreadable > 0) {
    await warn(`cannot suspend ${counted(unreadable, "unreadable access rule")}, which a newer dashboard may accept`);
  }
}
