import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { setImmediate } from "node:timers/promises";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { Credential, JoinAnswer } from "../../contracts/membership/joining.ts";
import { approve } from "../../fleet/logins/admission.ts";
import { KEYS, REVOCATIONS, TOKENS } from "../../fleet/logins/records.ts";
import { confirmToken, createToken, distrustTokens, revokeToken, type TokenTerms } from "../../fleet/logins/tokens.ts";
import { DeviceKey, newDeviceSeed } from "../../lib/bus/device_key.ts";
import type { KvBucket, RestoreHold } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { seededRandom } from "../../testing/seeded_random.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { KeyLogins, WAITING_PER_TOKEN_MAX } from "./key_logins.ts";
import { Receipts } from "./receipts.ts";
import { Registry } from "./registry.ts";

const newKey = () => new DeviceKey(newDeviceSeed());
const [A, B] = [newKey(), newKey()];
const NOW = new Date().toISOString();

/** @param disturb Puts something between the callouts and the bucket */
async function openWorld(disturb = (bucket: KvBucket) => bucket) {
  const { bus, store } = await MemoryFleet.open();
  const bucket = await bus.bucket(BUCKETS.logins);
  const stack = new AsyncDisposableStack();
  const world = { hold: "none" as RestoreHold };

  async function callout(secret = "s".repeat(32)) {
    const source = { bucket: () => Promise.resolve(disturb(bucket)), restoreHold: () => Promise.resolve(world.hold) };
    const registry = new Registry(source, systemClock, silentLogger);
    const stopping = new AbortController();
    const running = registry.run(stopping.signal);
    stack.defer(() => (stopping.abort(), running));
    await waitUntil("the registry", () => registry.isCurrent);
    const logins = new KeyLogins(registry, new Receipts(secret), systemClock, silentLogger);
    const decide = (key: DeviceKey, fleetId: string, credential: Credential) => {
      const { auth_token: token, sig: signature } = key.login(fleetId, credential, "nonce");
      return logins.decide({ key: key.publicKey, signature, token, nonce: "nonce", client: { address: "", name: "" } });
    };
    return {
      registry,
      decide,
      async join(
        key: DeviceKey,
        { fleetId, token }: { fleetId: string; token: string },
        inventory = {},
      ): Promise<JoinAnswer> {
        const result = await decide(key, fleetId, { purpose: "join", token, inventory });
        assert("answer" in result, JSON.stringify(result));
        return result.answer;
      },
      /** The device's id, or the reason for the refusal. */
      async logIn(key: DeviceKey, fleetId: string, joined: JoinAnswer): Promise<string> {
        assert(joined.state === "admitted");
        const result = await decide(key, fleetId, { purpose: "device", receipt: joined.receipt });
        assert(!("answer" in result));
        return result.admitted ? result.deviceId : result.reason;
      },
    };
  }
  const defaults = { prefix: "edge", groups: ["edge"], labels: {}, uses: 1, requiresApproval: false, createdAt: NOW };
  return Object.assign(world, {
    bucket,
    store,
    callout,
    token: (terms: Partial<TokenTerms> = {}) => createToken(bucket, { ...defaults, ...terms }),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  });
}

/** Delays each request, and fails some of the writes before or after they are applied. */
function unreliable(random: () => number) {
  const step = async (failureRate: number) => {
    for (let turns = 40 * random(); turns > 0; turns--) await Promise.resolve();
    if (random() < failureRate) throw new FleetError("no answer", { code: "E_BUS_UNKNOWN_OUTCOME" });
  };
  const disturbed = <T>(failureRate: number, request: () => Promise<T>) =>
    step(failureRate).then(request).finally(() => step(failureRate));
  return (bucket: KvBucket): KvBucket => ({
    ...bucket,
    watch: bucket.watch.bind(bucket),
    get: (key) => disturbed(0, () => bucket.get(key)),
    create: (key, value) => disturbed(0.2, () => bucket.create(key, value)),
    update: (key, value, revision) => disturbed(0.2, () => bucket.update(key, value, revision)),
  });
}

Deno.test("each key spends one use and gets one id, however three callouts race and fail", async () => {
  const keys = [A, B, newKey(), newKey(), newKey()];
  for (let seed = 1; seed <= 10; seed++) {
    await using world = await openWorld(unreliable(seededRandom(seed)));
    const callouts = [await world.callout(), await world.callout(), await world.callout()];
    const uses = seed % 2 === 0 ? 3 : keys.length;
    const token = await world.token({ uses });
    const insist = (join: () => Promise<JoinAnswer>): Promise<JoinAnswer> =>
      join().catch((error) => error instanceof FleetError ? insist(join) : Promise.reject(error));
    const answers = await Promise.all(keys.map(async (key) => {
      const [first, ...others] = await Promise.all(callouts.map(({ join }) => insist(() => join(key, token))));
      assertEquals(others, [first, first], `seed ${seed}`);
      return first?.state === "refused" ? first.reason : first?.state;
    }));
    const expected = [...Array(keys.length - uses).fill("TokenUsedUp"), ...Array(uses).fill("admitted")];
    assertEquals(answers.sort(), expected, `seed ${seed}`);
    const used = (await TOKENS.get(world.bucket, token.id))?.record.used;
    assertEquals([used, (await KEYS.list(world.bucket)).length], [uses, uses], `seed ${seed}`);
  }
});

Deno.test("a token that has expired or is revoked admits no new key, but answers one that has joined", async () => {
  await using world = await openWorld();
  const { join } = await world.callout();
  assertEquals(await join(A, await world.token({ expiresAt: NOW })), { state: "refused", reason: "TokenExpired" });
  const token = await world.token({ uses: 2 });
  const joined = await join(A, token);
  assertMatch(joined.state === "admitted" ? joined.deviceId : "", /^edge-[0-9a-z]{12}$/);
  await revokeToken(world.bucket, token.id, NOW);
  assertEquals([await join(A, token), await join(B, token)], [joined, { state: "refused", reason: "TokenRevoked" }]);
});

Deno.test("no key joins while a restore is under way", async () => {
  await using world = await openWorld();
  const [{ join }, token] = [await world.callout(), await world.token()];
  world.hold = "restoring";
  await assertRejects(() => join(A, token), FleetError, "a restore has not finished");
});

Deno.test("after a restore, a token's new devices wait for approval until a person confirms the token", async () => {
  await using world = await openWorld();
  const { join } = await world.callout();
  const token = await world.token({ uses: 2 });
  await distrustTokens(world.bucket, Date.parse(NOW));
  assertEquals((await join(A, token)).state, "waiting");
  await confirmToken(world.bucket, token.id);
  assertEquals((await join(B, token)).state, "admitted");
});

Deno.test("a token's id with a wrong secret lets no key join, and spends no use", async () => {
  await using world = await openWorld();
  const { decide } = await world.callout();
  const { fleetId, id } = await world.token();
  const verdict = await decide(A, fleetId, { purpose: "join", token: `${id}.${"0".repeat(64)}`, inventory: {} });
  assertEquals(verdict, { admitted: false, reason: "UnknownJoinToken", subject: A.publicKey });
  assertEquals(await KEYS.list(world.bucket), []);
  assertEquals((await TOKENS.get(world.bucket, id))?.record.used, 0);
});

Deno.test("a token's waiting devices fill only its own share of the list, and leave it when it is revoked", async () => {
  await using world = await openWorld();
  const { join, registry } = await world.callout();
  const terms = { uses: 2 * WAITING_PER_TOKEN_MAX, requiresApproval: true };
  const [leaked, other] = [await world.token(terms), await world.token(terms)];
  const record = { fleetId: leaked.fleetId, deviceId: "x", tokenId: leaked.id, state: "waiting", since: NOW } as const;
  for (let count = 1; count < WAITING_PER_TOKEN_MAX; count++) await KEYS.write(world.bucket, `U${count}`, record);
  assertEquals((await join(A, leaked)).state, "waiting");
  await waitUntil("the cache", () => registry.countWaitingWith(leaked.id) === WAITING_PER_TOKEN_MAX);
  assertEquals(await join(B, leaked), { state: "refused", reason: "TooManyWaiting" });
  assertEquals((await join(B, other)).state, "waiting");
  await revokeToken(world.bucket, leaked.id, NOW);
  assertEquals((await KEYS.list(world.bucket)).map(({ name }) => name), [B.publicKey]);
});

Deno.test("a waiting device starts over with a corrected token, and its approval uses that one", async () => {
  await using world = await openWorld();
  const { join } = await world.callout();
  const wrong = await world.token({ requiresApproval: true });
  const right = await world.token({ requiresApproval: true, prefix: "kiosk", groups: ["kiosks"], uses: 5 });
  await join(A, wrong);
  const waiting = await join(A, right);
  assert(waiting.state === "waiting");
  assertMatch(waiting.deviceId, /^kiosk-/);
  assertEquals([await join(A, right), (await TOKENS.get(world.bucket, right.id))?.record.used], [waiting, 1]);
  await revokeToken(world.bucket, wrong.id, NOW);
  const [stored] = await KEYS.list(world.bucket);
  assert(stored !== undefined);
  await approve(world, stored, {}, new Set());
  assertEquals((await world.store.get("Device", waiting.deviceId))?.spec.groups, ["kiosks"]);
  // Once it is approved, no token changes it.
  const joined = await join(A, await world.token());
  assertEquals(joined.state === "admitted" && joined.deviceId, waiting.deviceId);
});

Deno.test("a waiting device gets in with a token that needs no approval, unless either is revoked", async () => {
  await using world = await openWorld();
  const { join, registry } = await world.callout();
  const first = await world.token({ requiresApproval: true, uses: 2 });
  const [free, revoked] = [await world.token({ prefix: "free", uses: 2 }), await world.token()];
  await revokeToken(world.bucket, revoked.id, NOW);
  await join(A, first);
  assertEquals(await join(A, revoked), { state: "refused", reason: "TokenRevoked" });
  assertEquals((await join(A, free)).state, "admitted");
  const turnedAway = await join(B, first);
  assert(turnedAway.state === "waiting");
  await REVOCATIONS.write(world.bucket, turnedAway.deviceId, { revokedAt: NOW });
  await waitUntil("the cache", () => registry.isRevoked(turnedAway.deviceId));
  assertEquals(await join(B, free), { state: "refused", reason: "Revoked" });
});

Deno.test("a device gets back the id that a person gave it, if the backup is older than its approval", async () => {
  await using world = await openWorld();
  const { join } = await world.callout();
  const token = await world.token({ requiresApproval: true });
  await join(A, token);
  const stored = async () => await KEYS.get(world.bucket, A.publicKey) ?? Promise.reject(new Error("no record"));
  const saved = await stored();
  await world.store.create("Device", { name: "taken", labels: {}, spec: { groups: [] } });
  await assertRejects(() => approve(world, saved, { as: "taken" }, new Set()), FleetError, "device taken exists");
  await assertRejects(() => approve(world, saved, { as: "keyed" }, new Set(["keyed"])), FleetError, "another key");
  await approve(world, saved, { as: "pump-7" }, new Set());
  const joined = await join(A, token);

  await KEYS.change(world.bucket, A.publicKey, () => saved.record);
  const { logIn } = await world.callout();
  assertEquals(await logIn(A, token.fleetId, joined), "NotApproved");
  const returning = await stored();
  await assertRejects(() => approve(world, returning, { as: "pump-8" }, new Set()), FleetError, "keeps its id");
  await approve(world, returning, {}, new Set());
  assertEquals(await logIn(A, token.fleetId, joined), "pump-7");
});

Deno.test("a receipt serves only its own key, and a known key does not need a valid one", async () => {
  await using world = await openWorld();
  const { join, logIn } = await world.callout();
  const token = await world.token();
  const joined = await join(A, token);
  assert(joined.state === "admitted");
  assertEquals(await logIn(B, token.fleetId, joined), "UnknownDevice");
  const renamed = { ...joined, receipt: joined.receipt.replace(joined.deviceId, "other") };
  assertEquals(await logIn(A, token.fleetId, renamed), joined.deviceId);
  assertEquals(await (await world.callout("t".repeat(32))).logIn(A, token.fleetId, joined), joined.deviceId);
  assertEquals((await KEYS.list(world.bucket)).length, 1);
});

Deno.test("a revoked key or id stays out, even with a new token", async () => {
  await using world = await openWorld();
  const token = await world.token({ uses: 2 });
  const before = await world.callout();
  const [a, b] = [await before.join(A, token), await before.join(B, token)];
  assert(b.state === "admitted");
  await KEYS.change(world.bucket, A.publicKey, (record) => ({ ...record, state: "revoked" }));
  await REVOCATIONS.write(world.bucket, b.deviceId, { revokedAt: NOW });
  const { join, logIn } = await world.callout();
  for (const [key, joined] of [[A, a], [B, b]] as const) {
    assertEquals(await logIn(key, token.fleetId, joined), "Revoked");
    assertEquals(await join(key, await world.token()), { state: "refused", reason: "Revoked" });
  }
});

Deno.test("a known key that joins again with a token of a new fleet id can log in with that id", async () => {
  await using world = await openWorld();
  const { join, logIn } = await world.callout();
  const lost = await world.token();
  const before = await join(A, lost);
  assert(before.state === "admitted");
  await world.bucket.delete(TOKENS.key(lost.id));
  const token = await world.token();
  assertEquals(await logIn(A, token.fleetId, await join(A, token)), before.deviceId);
  assertEquals(await logIn(A, lost.fleetId, before), before.deviceId);
});

Deno.test("a returning device is not approved while its Device remembers a revocation that was lost", async () => {
  await using world = await openWorld();
  const { join } = await world.callout();
  await join(A, await world.token());
  await KEYS.change(world.bucket, A.publicKey, (record) => ({ ...record, state: "returning" }));
  const key = await KEYS.get(world.bucket, A.publicKey);
  assert(key !== null);
  const spec = { groups: [], retired: { at: NOW, revokedAt: NOW } };
  await world.store.create("Device", { name: key.record.deviceId, labels: {}, spec });
  await assertRejects(() => approve(world, key, {}, new Set()), FleetError, "is revoked");
});

Deno.test("a callout that acts on a handover's revocation refuses the old key, however late it hears of keys", async () => {
  let delay = Promise.resolve();
  await using world = await openWorld((bucket) => ({
    ...unreliable(() => 1)(bucket),
    async *watch(filter, signal) {
      for await (const event of bucket.watch(filter, signal)) {
        if (event.kind === "entry" && KEYS.includes(event.entry.key)) await delay;
        yield event;
      }
    },
  }));
  const { join, logIn, registry } = await world.callout();
  const token = await world.token();
  const joined = await join(A, token);
  assert(joined.state === "admitted");
  await waitUntil("the cache", () => registry.cachedKey(A.publicKey));

  const keysArrive = Promise.withResolvers<void>();
  delay = keysArrive.promise;
  const stateAtRevocation = new Promise((resolve) => {
    registry.onRevocation = () => resolve(registry.cachedKey(A.publicKey)?.state);
  });
  await KEYS.change(world.bucket, A.publicKey, (key) => ({ ...key, state: "revoked", replacedAt: NOW }));
  await REVOCATIONS.write(world.bucket, joined.deviceId, { revokedAt: NOW });
  // The bus is in memory, so one turn of the event loop delivers whatever is not held back.
  await setImmediate();
  keysArrive.resolve();
  assertEquals(await stateAtRevocation, "revoked");
  await world.bucket.delete(REVOCATIONS.key(joined.deviceId));
  await waitUntil("the revocation to end", () => !registry.isRevoked(joined.deviceId));
  assertEquals(await logIn(A, token.fleetId, joined), "Revoked");
});

Deno.test("a callout that sees no revocation still learns which ids a handover has taken from their keys", async () => {
  await using world = await openWorld();
  const { join, registry } = await world.callout();
  const token = await world.token({ uses: 2 });
  const [old, fresh] = [await join(A, token), await join(B, token)];
  assert(old.state === "admitted" && fresh.state === "admitted");
  await waitUntil("the cache", () => registry.cachedKey(B.publicKey));
  const taken: string[] = [];
  registry.onHandover = (deviceId) => taken.push(deviceId);
  const replace = () =>
    KEYS.change(world.bucket, A.publicKey, (key) => ({ ...key, state: "revoked", replacedAt: NOW }));
  await replace();
  await waitUntil("the cache", () => registry.cachedKey(A.publicKey)?.replacedAt);
  await replace();
  await KEYS.change(world.bucket, B.publicKey, (key) => ({ ...key, deviceId: old.deviceId, formerId: key.deviceId }));
  await waitUntil("the cache", () => registry.cachedKey(B.publicKey)?.formerId);
  assertEquals(taken, [old.deviceId, fresh.deviceId]);
});

Deno.test("the record of a waiting device has its latest inventory, until it is approved", async () => {
  await using world = await openWorld();
  const { join } = await world.callout();
  const token = await world.token({ requiresApproval: true });
  const stored = () => KEYS.get(world.bucket, A.publicKey);
  for (const hostName of ["raspberrypi", "caisse-\u00e9", "not\none line"]) {
    assertEquals((await join(A, token, { hostName })).state, "waiting");
  }
  const waiting = await stored();
  assert(waiting !== null);
  assertEquals(waiting.record.inventory, { hostName: "caisse-\u00e9" });
  await approve(world, waiting, {}, new Set());
  assertEquals((await stored())?.record.inventory, undefined);
});
