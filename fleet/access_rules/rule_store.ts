/**
 * Reads and writes the access rules in the NATS bucket `access-rules`.
 *
 * @module
 */
import { type AccessRule, accessRule, accessRuleKey } from "../../contracts/access/access_rule.ts";
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { BucketRoom } from "../../lib/bus/bucket_room.ts";
import type { BucketSpace, Bus, BusEntry } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import type { FoundRule } from "./rule_changes.ts";

const RULE_MAX_BYTES = documentMaxBytes(BUCKETS.accessRules);
/** How often a change is tried while other writers keep getting ahead of it. */
const ATTEMPTS_MAX = 8;

/** Decodes a stored rule. Undefined if it is unreadable. */
export function readableRule(entry: BusEntry): AccessRule | undefined {
  try {
    return decodeBytes(accessRule, entry.value, RULE_MAX_BYTES);
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return undefined;
  }
}

function foundIn(entry: BusEntry | null): FoundRule {
  return entry && (readableRule(entry) ?? "unreadable");
}

export class AccessRuleStore {
  readonly #bus: Bus;
  readonly #room: BucketRoom;

  /** @param space Lets the store make room in a full bucket, so that a rule can still be changed and revoked */
  constructor(bus: Bus, space?: BucketSpace) {
    this.#bus = bus;
    this.#room = new BucketRoom(space);
  }

  /**
   * Reads the rule under a key as it is now, or returns null if there is none.
   *
   * @throws {FleetError} `E_DECODE` for an unreadable rule, or `E_BUS_*`
   */
  async get(key: string): Promise<AccessRule | null> {
    const entry = await (await this.#bus.bucket(BUCKETS.accessRules)).get(key);
    return entry && decodeBytes(accessRule, entry.value, RULE_MAX_BYTES);
  }

  /** Reads what is stored under a name. */
  async find(name: string): Promise<FoundRule> {
    return foundIn(await (await this.#bus.bucket(BUCKETS.accessRules)).get(accessRuleKey(name)));
  }

  /** Reads all rules, sorted by name, and counts the unreadable ones. */
  async list(): Promise<{ rules: AccessRule[]; unreadable: number }> {
    const entries = await snapshotMap(await this.#bus.bucket(BUCKETS.accessRules), ">");
    const rules = [...entries.values()].flatMap((entry) => readableRule(entry) ?? []);
    return { rules: rules.sort((a, b) => a.name.localeCompare(b.name)), unreadable: entries.size - rules.length };
  }

  /**
   * Changes the rule with this name in one write. If somebody else writes first, `decide` is asked again.
   *
   * @param decide Returns the new rule, null to delete the rule, or its argument to write nothing
   * @returns what `decide` was given and what it returned
   * @throws {FleetError} what `decide` throws, `E_CONFLICT` or `E_BUS_*`
   */
  async change<T extends FoundRule>(
    name: string,
    decide: (found: FoundRule) => T,
  ): Promise<{ before: FoundRule; after: T }> {
    const [bucket, key] = [this.#room.wrap(await this.#bus.bucket(BUCKETS.accessRules)), accessRuleKey(name)];
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const entry = await bucket.get(key);
      const before = foundIn(entry);
      const after = decide(before);
      if (after === before) return { before, after };
      const bytes = new TextEncoder().encode(JSON.stringify(after));
      const write = entry === null
        ? bucket.create(key, bytes)
        : after === null
        ? bucket.delete(key, entry.revision)
        : bucket.update(key, bytes, entry.revision);
      if ((await write).ok) return { before, after };
    }
    throw new FleetError(`Cannot change access/${name}: other writers keep changing it`, { code: "E_CONFLICT" });
  }
}
