/**
 * Reads and writes secrets in the NATS bucket `fleet-secrets`, with an administrator's login. Also computes a secret's
 * new record when the secret is set, deleted or rolled back.
 *
 * @module
 */
import { type BucketName, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import {
  GOOD_WORKLOADS_PREFIX,
  goodWorkloads,
  stableSecrets,
  VALUES_ROLLOUT_PREFIX,
} from "../../contracts/deployments/deployment_rollout.ts";
import { rolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { SECRET_SCHEMA } from "../../contracts/containers/secrets.ts";
import {
  SECRET_VERSIONS_MAX,
  secretKey,
  type SecretRef,
  type SecretStamp,
  type StoredSecret,
  storedSecret,
} from "../../contracts/history/stored_secret.ts";
import { BucketRoom } from "../../lib/bus/bucket_room.ts";
import type { BucketSpace, Bus, KvBucket } from "../../lib/bus/port.ts";
import { type KnownSecret, secretText, withoutValues } from "./catalog.ts";

export class SecretStore {
  readonly #bus: Bus;
  readonly #room: BucketRoom;

  /**
   * Creates a store for the fleet's secrets.
   *
   * @param space Lets the store make room in a full bucket, so that secrets can still be changed, rolled back and
   * deleted
   */
  constructor(bus: Bus, space?: BucketSpace) {
    this.#bus = bus;
    this.#room = new BucketRoom(space);
  }

  /**
   * Lists all secrets without their values, including deleted secrets. Unreadable records are skipped silently here;
   * `fleet-operator` logs them.
   */
  async list(): Promise<KnownSecret[]> {
    const found = new Map<string, KnownSecret>();
    await (await this.#openBucket()).snapshot(">", ({ key, value }) => {
      const secret = tryDecode(storedSecret, value, BUCKETS.secrets);
      if (secret === undefined) found.delete(key);
      else found.set(key, withoutValues(secret));
    });
    return [...found.values()];
  }

  /**
   * Reads a secret, and returns it with a `replace` function that saves an edit. `replace` fails if somebody else has
   * written in the meantime. A missing or malformed secret is returned as one without versions.
   */
  async open(ref: SecretRef): Promise<{ secret: StoredSecret; replace(next: StoredSecret): Promise<void> }> {
    const [bucket, key] = [await this.#openBucket(), secretKey(ref)];
    const entry = await bucket.get(key);
    const stored = entry === null ? undefined : tryDecode(storedSecret, entry.value, BUCKETS.secrets);
    const replace = async (next: StoredSecret) => {
      const bytes = new TextEncoder().encode(JSON.stringify(next));
      if ((await (entry === null ? bucket.create(key, bytes) : bucket.update(key, bytes, entry.revision))).ok) return;
      throw new FleetError(`Cannot change the ${secretText(ref)}: another writer changed it first`, {
        code: "E_CONFLICT",
      });
    };
    return { secret: stored ?? { schema: SECRET_SCHEMA, ...ref, versions: [] }, replace };
  }

  /** The versions of secrets that at least one deployment has recorded as stable. */
  async goodVersions(): Promise<Set<string>> {
    const lists: string[][] = [];
    const bucket = await this.#bus.bucket(BUCKETS.releaseRollout);
    await bucket.snapshot(`${VALUES_ROLLOUT_PREFIX}>`, ({ value }) => {
      lists.push(stableSecrets(tryDecode(rolloutRecord, value, BUCKETS.releaseRollout)));
    });
    // After the restore of an early release's backup, the stable versions are under this prefix until an operator has
    // migrated them. A `secret set` or `secret undo` in that time must not discard their values.
    await bucket.snapshot(`${GOOD_WORKLOADS_PREFIX}>`, ({ value }) => {
      const { round } = tryDecode(goodWorkloads, value, BUCKETS.releaseRollout) ?? {};
      if (round !== undefined) lists.push(round.isGood ? round.versions : round.earlier);
    });
    return new Set(lists.flat());
  }

  async #openBucket(): Promise<KvBucket> {
    try {
      return this.#room.wrap(await this.#bus.bucket(BUCKETS.secrets));
    } catch (cause) {
      if (!isFleetError(cause, "E_BUS_NO_BUCKET") && !isFleetError(cause, "E_BUS_AUTH")) throw cause;
      throw new FleetError(
        `Cannot open bucket ${BUCKETS.secrets}: it is missing, or this login may not read it. ` +
          "Log in as an administrator; after an upgrade, run 'install.sh --control-plane' again",
        { code: "E_STATE", cause },
      );
    }
  }
}

function tryDecode<T>(decoder: Decoder<T>, bytes: Uint8Array, bucket: BucketName): T | undefined {
  try {
    return decodeBytes(decoder, bytes, documentMaxBytes(bucket));
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return undefined;
  }
}

type Version = StoredSecret["versions"][number];

/** A value that was the latest for longer than this many ms was probably in use, even if it never became stable. */
const LASTED_AFTER_MS = 86_400_000;

/** Whether one of a secret's earlier values was once the latest for over a day. */
function hasLasted(version: Version, { versions }: StoredSecret): boolean {
  const successor = versions[versions.indexOf(version) - 1];
  if (successor === undefined) return false;
  return version.hasLasted ?? Date.parse(successor.setAt) - Date.parse(version.setAt) > LASTED_AFTER_MS;
}

/**
 * Returns the secret with `fresh` as its current value, or the same object if nothing changes. A value that is still in
 * the history gets its old version id back, so devices that still have it do not restart their containers.
 *
 * @param good The versions known to work. A full history drops them last, so that mistyped values cannot push them out
 */
export function withValue(secret: StoredSecret, fresh: Version, good: ReadonlySet<string>): StoredSecret {
  const same = secret.versions.find(({ value }) => canonicalJson(value) === canonicalJson(fresh.value));
  if (same !== undefined && same === secret.versions[0]) return secret;
  const earlier = secret.versions.filter((one) => one !== same);
  const dropped = earlier.length < SECRET_VERSIONS_MAX ? undefined : leastNeeded(secret, good);
  const latest = same === undefined ? fresh : reused(same, secret, fresh);
  return defined({ ...secret, versions: [latest, ...earlier.filter((one) => one !== dropped)], removal: undefined });
}

/** Chooses the value that a full history drops: the oldest that is unproven, and if possible one that did not last. */
function leastNeeded(secret: StoredSecret, good: ReadonlySet<string>): Version | undefined {
  const { versions } = secret;
  const unproven = versions.filter(({ version }) => !good.has(version));
  const brief = unproven.filter((one) => one !== versions[0] && !hasLasted(one, secret));
  return brief.at(-1) ?? unproven.at(-1) ?? versions.at(-1);
}

/** Gives an earlier value of `secret` a new stamp, so that it can become the latest again. */
function reused(earlier: Version, secret: StoredSecret, { author, setAt }: SecretStamp): Version {
  const { value, version } = earlier;
  return defined({ version, value, setAt, author, hasLasted: hasLasted(earlier, secret) || undefined });
}

/**
 * Returns the record that remains of a deleted secret: no values, only a list of the deleted version ids. `versionKey`,
 * from which version ids are derived, is dropped too. Otherwise a value that is set again would get an id that is
 * listed as deleted.
 */
export function markDeleted({ versionKey: _key, ...secret }: StoredSecret, stamp: SecretStamp): StoredSecret {
  return { ...secret, versions: [], removal: { ...stamp, versions: secret.versions.map(({ version }) => version) } };
}

/**
 * Rolls a secret back to the newest earlier value that is known to work, or else to its previous value. Discards all
 * newer values. A secret without an earlier value is deleted.
 */
export function rollBackSecret(
  secret: StoredSecret,
  good: ReadonlySet<string>,
  stamp: SecretStamp,
): StoredSecret {
  const [latest, ...earlier] = secret.versions;
  const [target, ...rest] = earlier.slice(Math.max(0, earlier.findIndex(({ version }) => good.has(version))));
  if (target === undefined) return defined({ ...markDeleted(secret, stamp), undone: latest?.version });
  return { ...secret, versions: [{ ...reused(target, secret, stamp), isRestored: true }, ...rest] };
}

/** Whether rolling `secret` back to `next` also discards an earlier value that was the latest for over a day. */
export function discardsLastingValue(secret: StoredSecret, next: StoredSecret): boolean {
  const kept = new Set(next.versions.map(({ version }) => version));
  return secret.versions.some((one) => !kept.has(one.version) && hasLasted(one, secret));
}
