/**
 * Carries the records that lock devices out through a restore: revocations, and keys that have been replaced. The
 * access rules come along, because a person whose rule is forgotten may see more than before.
 *
 * A restore keeps the current lockouts, even those made after the backup. Otherwise it could readmit a stolen device.
 * Keeping an unwanted lockout does less harm, because a user can lift it by hand.
 *
 * @module
 */
import { accessRule, accessRuleKey } from "../../../contracts/access/access_rule.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { type Decoded, integer, list, object, optional } from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { shortText } from "../../../contracts/core/formats.ts";
import { streamName } from "../../../contracts/subjects.ts";
import { keyRecord, KEYS, revocationRecord, REVOCATIONS } from "../../../fleet/logins/records.ts";
import { keepReplacedKeys, keepRevocations } from "../../../fleet/logins/revocations.ts";
import { distrustTokens } from "../../../fleet/logins/tokens.ts";
import {
  addHoldNote,
  clearHoldNotes,
  readHoldNotes,
  readRestoreHold,
  setRestoreHold,
} from "../../../lib/bus/admin/restore_hold.ts";
import { readStreamFacts } from "../../../lib/bus/admin/stream_archive.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import type { KvBucket } from "../../../lib/bus/port.ts";
import { readRules } from "./suspended_rules.ts";

const lockouts = object({
  revoked: list(object({ name: shortText, record: revocationRecord, revision: integer(0) }), Infinity),
  keys: list(object({ name: shortText, record: keyRecord, revision: integer(0) }), Infinity),
  rules: optional(list(accessRule, Infinity)),
});
type Lockouts = Decoded<typeof lockouts>;
type Warn = (text: string) => Promise<void>;

/** The most records of each kind in one note. Even the largest then fit into a NATS message of 1 MiB. */
const NOTE_RECORDS_MAX = 16;

/**
 * Sets the restore hold, and stores the lockouts in it, so that an interrupted restore cannot lose them. A failure to
 * read or store them only warns: a broken bucket must not stop its own restore.
 *
 * @returns the current lockouts and access rules, and those that an interrupted restore has stored
 */
export async function holdWithLockouts(core: BusCore, replicas: number, warn: Warn): Promise<Lockouts> {
  const earlierHold = await readRestoreHold(core);
  const orWarn = async <T>(work: () => Promise<T>, risk: string) => {
    try {
      return await work();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      await warn(`${risk}: ${errorText(error)}`);
      return undefined;
    }
  };
  const forgotten = "revocations since the backup will be forgotten";
  const readNotes = async () => (await readHoldNotes(core)).map((note) => lockouts(note, ""));
  const stored = earlierHold === "restoring" ? await orWarn(readNotes, forgotten) : undefined;
  if (stored?.length === 0) {
    await warn(
      "the unfinished restore may have lost revocations made since the backup; 'fleetctl device revoke' lists the rest",
    );
  }
  await setRestoreHold(core, "restoring", replicas);
  const current = await orWarn(() => readLockouts(core), forgotten) ?? { keys: [], revoked: [] };
  const rules = await orWarn(() => readRules(core), "access rules since the backup will be forgotten") ?? [];
  await orWarn(async () => {
    // The notes of a finished restore are out of date, because a user may have lifted a revocation since.
    if (earlierHold === "restored") await clearHoldNotes(core);
    for (let from = 0; from < Math.max(1, current.keys.length, current.revoked.length); from += NOTE_RECORDS_MAX) {
      const end = from + NOTE_RECORDS_MAX;
      await addHoldNote(core, { keys: current.keys.slice(from, end), revoked: current.revoked.slice(from, end) });
    }
    for (let from = 0; from < rules.length; from += NOTE_RECORDS_MAX) {
      await addHoldNote(core, { keys: [], revoked: [], rules: rules.slice(from, from + NOTE_RECORDS_MAX) });
    }
  }, "if this restore is interrupted, it forgets the revocations since the backup");
  const all = [...stored ?? [], current];
  // The earliest note of a rule wins, because after an interrupted restore the bucket may have the backup's rule.
  const allRules = [...(stored ?? []).flatMap((note) => note.rules ?? []), ...rules].reverse();
  return {
    keys: distinct(all.flatMap(({ keys }) => keys)),
    revoked: distinct(all.flatMap(({ revoked }) => revoked)),
    rules: [...new Map(allRules.map((rule) => [accessRuleKey(rule.name), rule])).values()],
  };
}

function distinct<T extends { readonly name: string }>(records: readonly T[]): T[] {
  return [...new Map(records.map((record) => [record.name, record])).values()];
}

async function readLockouts(core: BusCore): Promise<Lockouts | undefined> {
  if (await readStreamFacts(core, streamName(BUCKETS.logins)) === null) return undefined;
  const logins = await new NatsBus(core).bucket(BUCKETS.logins);
  const keys = (await KEYS.list(logins)).filter(({ record }) => record.replacedAt !== undefined);
  return { revoked: await REVOCATIONS.list(logins), keys };
}

/** Writes the lockouts into the restored logins, and makes joins with the backup's tokens need approval. */
export async function secureLogins(core: BusCore, { keys, revoked }: Lockouts, warn: Warn): Promise<void> {
  let logins: KvBucket;
  try {
    logins = await new NatsBus(core).bucket(BUCKETS.logins);
  } catch (error) {
    if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
    return await warn(
      `this login may not use ${BUCKETS.logins}, so the backup's join tokens work without confirmation`,
    );
  }
  await keepReplacedKeys(logins, keys);
  const kept = await keepRevocations(logins, revoked);
  if (kept.length > 0) {
    await warn(
      `these devices were revoked after the backup and stay revoked; revoke them again to retire them: ${
        kept.join(" ")
      }`,
    );
  }
  await distrustTokens(logins, Date.now());
}
