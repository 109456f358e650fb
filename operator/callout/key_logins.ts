/**
 * Checks the logins of devices that authenticate with their own key, and registers the keys of new devices. The rules
 * are in `key_login_rules.ts`.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError } from "../../contracts/core/errors.ts";
import {
  claimedInventory,
  type Credential,
  type JoinAnswer,
  type JoinRefusal,
  parseCredential,
  publicKey,
  signedText,
} from "../../contracts/membership/joining.ts";
import {
  type KeyRecord,
  KEYS,
  needsApproval,
  type TokenRecord,
  tokenRefusal,
  TOKENS,
} from "../../fleet/logins/records.ts";
import { recordRefusal } from "../../fleet/logins/refusals.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { isSignedBy } from "../../lib/bus/device_key.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import {
  fleetIdOf,
  isForgotten,
  type KeyStanding,
  keyStandingOf,
  type LoginEvidence,
  type LoginStep,
  mayStartOver,
  type ProvenToken,
  provenToken,
  stepFor,
  tokenIdOf,
} from "./key_login_rules.ts";
import type { KeyAnswer, LoginRequest } from "./login_protocol.ts";
import { claimedMembership, type Membership, type Receipts } from "./receipts.ts";
import type { Registry } from "./registry.ts";
import type { LoginVerdict, RefusalReason } from "./verify_token.ts";

/**
 * How long a login by key lasts, in seconds. The key itself never expires, so this limit ends the session of a revoked
 * device that could not be disconnected.
 */
const KEY_LOGIN_S = 12 * 3_600;
/**
 * How many devices may wait for approval with one join token. The limit is per token, so that someone with a leaked
 * token cannot fill the waiting list for the devices of other tokens.
 */
export const WAITING_PER_TOKEN_MAX = 1_000;

type KeyRequest = Pick<LoginRequest, "client" | "key" | "nonce" | "signature" | "token">;

const refuse = (reason: RefusalReason, subject?: string): LoginVerdict => ({ admitted: false, reason, subject });

export class KeyLogins {
  readonly #registry: Registry;
  readonly #receipts: Receipts;
  readonly #clock: Clock;
  readonly #log: Logger;
  /**
   * Joins run one at a time, because concurrent joins with the same token would only fail each other's compare-and-set.
   */
  readonly #joins = new Mutex();

  constructor(registry: Registry, receipts: Receipts, clock: Clock, log: Logger) {
    this.#registry = registry;
    this.#receipts = receipts;
    this.#clock = clock;
    this.#log = log;
  }

  /** Whether {@link decide} can answer this login from memory, without reading from NATS. */
  isCached({ key, token }: KeyRequest): boolean {
    const record = this.#registry.cachedKey(key);
    return record !== undefined && !needsApproval(record) && parseCredential(token)?.purpose === "device";
  }

  /**
   * Decides on a login by key, or answers a device that joins or asks whether it is approved.
   *
   * @throws {FleetError} if the stored device keys and join tokens cannot be read or written
   */
  async decide(request: KeyRequest): Promise<LoginVerdict | KeyAnswer> {
    const { key, nonce, signature } = request;
    const credential = parseCredential(request.token);
    if (credential === null || !accepts(publicKey, key)) return refuse("MalformedToken");
    if (nonce === "" || signature === "") return refuse("NoSignature", key);

    const evidence = await this.#evidenceOf(request, credential);
    const step = stepFor(evidence);
    if (step.action === "refuse") return refuse(step.reason, key);
    const record = await this.#applyStep(step.action, request, evidence);
    // The token has been deleted since it was read.
    if (record === null) return refuse("UnknownJoinToken", key);
    if (record === "Revoked" && credential.purpose === "device") return refuse("Revoked", key);
    if (typeof record === "string") return { key, answer: { state: "refused", reason: record } };
    if (needsApproval(record)) await this.#storeInventory(request, record);

    const standing = keyStandingOf({
      record,
      isIdRevoked: this.#registry.isRevoked(record.deviceId),
      claimsFormerId: credential.purpose !== "join" &&
        claimedMembership(credential.receipt).deviceId === evidence.known?.formerId,
    });
    if (credential.purpose !== "device") return { key, answer: this.#answer(key, standing, record, evidence) };
    if (standing !== "Admitted") return refuse(standing, key);
    const expiresS = Math.floor(this.#clock.nowMs() / 1_000) + KEY_LOGIN_S;
    return { admitted: true, deviceId: record.deviceId, expiresS };
  }

  async #evidenceOf(request: KeyRequest, credential: Credential): Promise<LoginEvidence> {
    const { key, nonce, signature } = request;
    const { purpose } = credential;
    const receipt = purpose === "join" ? null : this.#receipts.verify(key, credential.receipt);
    const token = purpose === "join" ? await this.#readToken(credential.token) : null;
    const known = this.isCached(request) ? this.#registry.cachedKey(key) : await this.#read(key);
    const fleetId = fleetIdOf({ known, receipt, token });
    const isSigned = fleetId !== undefined && isSignedBy(key, signedText(purpose, fleetId, nonce), signature);
    return { purpose, token, receipt, known, isSigned, isRevoked: (deviceId) => this.#registry.isRevoked(deviceId) };
  }

  /**
   * Carries out the action chosen for a login. Returns the record of the device's key, or a refusal that the device is
   * told about. Returns null if the join token has been deleted meanwhile.
   */
  async #applyStep(
    action: Exclude<LoginStep["action"], "refuse">,
    request: KeyRequest,
    { known, receipt, token }: LoginEvidence,
  ): Promise<KeyRecord | JoinRefusal | null> {
    switch (action) {
      case "tellRevoked":
        return "Revoked";
      case "relist":
        return receipt && await this.#relistForgottenDevice(request, receipt);
      case "useKnownRecord":
        return known ?? null;
      case "join":
        return token && await this.#joinExclusively(request, token.tokenId);
    }
  }

  #answer(key: string, standing: KeyStanding, record: KeyRecord, evidence: LoginEvidence): JoinAnswer {
    const { deviceId } = record;
    switch (standing) {
      case "Revoked":
        return { state: "refused", reason: "Revoked" };
      case "NotApproved":
        return { state: "waiting", deviceId };
      case "Renamed":
      case "Admitted": {
        // The device gets a receipt, which it can later show as proof that it was admitted. The receipt must contain
        // the same fleet id that the device uses to sign its logins.
        const fleetId = fleetIdOf(evidence) ?? record.fleetId;
        return { state: "admitted", deviceId, receipt: this.#receipts.issue(key, { ...record, fleetId }) };
      }
    }
  }

  /**
   * Records that a join token has refused a key. A failure is only logged, so that the device still gets its answer.
   */
  async #countRefusal(tokenId: string, key: string): Promise<void> {
    try {
      await this.#joins.runExclusive(() => recordRefusal(this.#registry.bucket, tokenId, key, this.#clock.nowMs()));
    } catch (error) {
      this.#log.state("refusals", "cannot count a refused device", { error: errorText(error) }, "warn");
    }
  }

  /**
   * Stores what a waiting device says about itself, for whoever approves it. The device gets its answer even if this
   * fails.
   */
  async #storeInventory({ key, token }: KeyRequest, record: KeyRecord): Promise<void> {
    const inventory = claimedInventory(token);
    if (inventory === undefined || sameJson(inventory, record.inventory)) return;
    try {
      await KEYS.change(this.#registry.bucket, key, (now) => needsApproval(now) ? { ...now, inventory } : now);
    } catch (error) {
      this.#log.state("inventory", "cannot store a waiting device's inventory", { error: errorText(error) }, "warn");
    }
  }

  async #read(key: string): Promise<KeyRecord | undefined> {
    return (await KEYS.get(this.#registry.bucket, key))?.record;
  }

  async #readToken(token: string): Promise<ProvenToken | null> {
    const stored = await TOKENS.get(this.#registry.bucket, tokenIdOf(token));
    return provenToken(token, stored?.record);
  }

  /**
   * Puts a forgotten device back on the list for approval. The device's `receipt` proves that it was once admitted, but
   * the server has lost the record of that. A person must approve the device again, because the server could also have
   * lost a later revocation.
   */
  async #relistForgottenDevice({ client, key }: KeyRequest, receipt: Membership): Promise<KeyRecord> {
    const { bucket } = this.#registry;
    const stored = await KEYS.get(bucket, key);
    if (stored !== null && !isForgotten(receipt, stored.record)) return stored.record;
    const record: KeyRecord = {
      ...receipt,
      state: "returning",
      since: this.#now(),
      ...defined({ address: addressOf(client) }),
    };
    if (await KEYS.write(bucket, key, record, stored?.revision)) {
      this.#log.warn("a forgotten device asks for approval", logFields(key, record));
    }
    return record;
  }

  async #joinExclusively(request: KeyRequest, tokenId: string): Promise<KeyRecord | JoinRefusal | null> {
    const result = await this.#joins.runExclusive(() => this.#join(request, tokenId));
    if (result === "TokenExpired" || result === "TokenUsedUp") await this.#countRefusal(tokenId, request.key);
    return result;
  }

  /**
   * Registers a new device's key, and spends one use of its join token.
   *
   * This takes two writes: first the token notes the key, and then the key's record is created. If the process dies in
   * between, the next join with that token creates the missing record. So each key costs exactly one use, even after a
   * crash or if the device asks several instances of the auth callout.
   */
  async #join({ client, key }: KeyRequest, tokenId: string): Promise<KeyRecord | JoinRefusal | null> {
    const { bucket } = this.#registry;
    while (true) {
      const stored = await TOKENS.get(bucket, tokenId);
      // Read the key's record after the join token. Another auth callout might just have spent one of the token's uses
      // on this key. In this order, either the token's `lastKey` or the key's record shows that, so no second use is
      // spent.
      //
      // Read `isRestoring` after the token too. A restore first brings a token back, and later marks it as
      // `unconfirmed`. If the token was read in between, `isRestoring` keeps the device from joining with it.
      const [known, isRestoring] = await Promise.all([KEYS.get(bucket, key), this.#registry.isRestoring()]);
      if (isRestoring) throw new FleetError("a restore has not finished", { code: "E_STATE", retry: "transient" });
      if (known !== null && !mayStartOver(known.record, tokenId, this.#registry.isRevoked(known.record.deviceId))) {
        return known.record;
      }
      if (stored === null) return null;
      const { record: token, revision } = stored;
      if (token.revokedAt !== undefined) return "TokenRevoked";
      if (token.lastKey !== key) {
        const refusal = tokenRefusal(token, this.#clock.nowMs());
        if (refusal !== null) return refusal;
        if (mustWait(token) && this.#registry.countWaitingWith(tokenId) >= WAITING_PER_TOKEN_MAX) {
          return "TooManyWaiting";
        }
        if (token.lastKey !== undefined && this.#registry.cachedKey(token.lastKey) === undefined) {
          await this.#register(token.lastKey, tokenId, token);
        }
        if (!await TOKENS.write(bucket, tokenId, { ...token, used: token.used + 1, lastKey: key }, revision)) continue;
      }
      const registered = await this.#register(key, tokenId, token, addressOf(client), known?.revision);
      return registered ?? await this.#read(key) ?? null;
    }
  }

  /**
   * Stores and returns the record for a joining device's key. Returns undefined after a write conflict.
   *
   * @param replacedRevision The revision of an existing record to overwrite
   */
  async #register(
    key: string,
    tokenId: string,
    token: TokenRecord,
    address?: string,
    replacedRevision?: number,
  ): Promise<KeyRecord | undefined> {
    const record: KeyRecord = {
      fleetId: token.fleetId,
      deviceId: this.#receipts.deviceId(token.prefix, key),
      tokenId,
      state: mustWait(token) ? "waiting" : "joined",
      since: this.#now(),
      ...defined({ address }),
    };
    if (!await KEYS.write(this.#registry.bucket, key, record, replacedRevision)) return undefined;
    this.#log.info(mustWait(token) ? "a new device asks for approval" : "device joined", logFields(key, record));
    return record;
  }

  #now(): string {
    return new Date(this.#clock.nowMs()).toISOString();
  }
}

/**
 * The client's address, if it can be trusted. For a WebSocket the server reports the header `X-Forwarded-For`, which
 * any client can send.
 */
function addressOf({ address, isWebSocket }: KeyRequest["client"]): string | undefined {
  return isWebSocket ? undefined : address;
}

/**
 * Returns the fields to log about a device's key. The join token's id is logged as `joinedWith`, because the logger
 * would redact a field with "token" in its name.
 */
function logFields(key: string, { address, deviceId, tokenId }: KeyRecord) {
  return { deviceId, key, joinedWith: tokenId, address };
}

function mustWait({ requiresApproval, unconfirmed }: TokenRecord): boolean {
  return requiresApproval || unconfirmed === true;
}
