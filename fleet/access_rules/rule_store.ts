/**
 * Reads the access rules in the NATS bucket `access-rules`.
 *
 * @module
 */
import { type AccessRule, accessRule } from "../../contracts/access/access_rule.ts";
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import type { Bus } from "../../lib/bus/port.ts";

export class AccessRuleStore {
  readonly #bus: Bus;

  constructor(bus: Bus) {
    this.#bus = bus;
  }

  /**
   * Reads the rule under a key as it is now, or returns null if there is none.
   *
   * @throws {FleetError} `E_DECODE` for an unreadable rule, or `E_BUS_*`
   */
  async get(key: string): Promise<AccessRule | null> {
    const entry = await (await this.#bus.bucket(BUCKETS.accessRules)).get(key);
    return entry && decodeBytes(accessRule, entry.value, documentMaxBytes(BUCKETS.accessRules));
  }
}
