import { assertEquals, assertRejects } from "@std/assert";
import { BusConnectError } from "../../lib/bus/bus_error.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { IssuerRefusal } from "../../lib/identity/issuer.ts";
import { silentLogger as log } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { TOKEN_RENEWAL_GRACE_MS, TOKEN_RETRY_MAX_MS, TOKEN_WAIT_MS, TokenKeeper } from "./token_keeper.ts";

const LIFETIME_MS = 3_600_000;

async function device() {
  const [clock, fileSystem] = [new FakeClock(), new MemoryFileSystem()];
  await fileSystem.makeDirectory("/state", 0o700);
  const issuer = { isDown: false, delayMs: 0, asked: 0, issued: 0, retryAfterMs: undefined as number | undefined };
  async function request() {
    issuer.asked++;
    if (issuer.retryAfterMs !== undefined) throw new IssuerRefusal("HTTP 429", issuer);
    if (issuer.delayMs > 0) await clock.sleep(issuer.delayMs);
    if (issuer.isDown) throw new Error("the issuer is down");
    return { value: `token-${++issuer.issued}`, lifetimeMs: LIFETIME_MS };
  }
  const start = (owner = "a", directory = "/state") =>
    new TokenKeeper({ request, store: { fileSystem, directory, owner }, clock, log, random: () => 0.5 });
  return { clock, fileSystem, issuer, start };
}

async function attempt(keeper: TokenKeeper): Promise<string> {
  await keeper.beforeLogin();
  return keeper.token;
}

Deno.test("a reconnect reuses the token, and replacing a refused one is rate-limited", async () => {
  const { clock, start } = await device();
  using keeper = start();
  assertEquals(await attempt(keeper), "token-1");
  await clock.advance(2 * TOKEN_RETRY_MAX_MS);
  assertEquals(await attempt(keeper), "token-1");
  keeper.onRefusal();
  assertEquals(await attempt(keeper), "token-2");
  keeper.onRefusal();
  await clock.advance(TOKEN_RETRY_MAX_MS - 1);
  assertEquals(await attempt(keeper), "token-2");
  await clock.advance(1);
  assertEquals(await attempt(keeper), "token-3");
});

Deno.test("a token that has expired while the machine was suspended is replaced at its first refusal", async () => {
  const { clock, start } = await device();
  using keeper = start();
  await attempt(keeper);
  clock.setNowMs(clock.nowMs() + 2 * LIFETIME_MS);
  keeper.onRefusal();
  assertEquals(await attempt(keeper), "token-2");
});

Deno.test("connection attempts without a token do not shorten the backoff", async () => {
  const { clock, issuer, start } = await device();
  using keeper = start();
  issuer.isDown = true;
  for (let second = 0; second < 60; second++) {
    await assertRejects(() => attempt(keeper), BusConnectError, "the issuer is down");
    await clock.advance(1_000);
  }
  // Half of 5, 10, 20 and 40 s.
  assertEquals(issuer.asked, 5);
});

Deno.test("Retry-After is obeyed with or without a token, also by the next process", async () => {
  for (const hasToken of [false, true]) {
    const { clock, issuer, start } = await device();
    if (hasToken) await attempt(start());
    issuer.retryAfterMs = 600_000;
    issuer.asked = 0;
    for (let process = 0; process < 3; process++) {
      using keeper = start();
      keeper.onRefusal();
      assertEquals(await attempt(keeper).catch(() => ""), hasToken ? "token-1" : "");
      await clock.advance(240_000);
    }
    using keeper = start();
    await attempt(keeper).catch(() => {});
    assertEquals(issuer.asked, 1);
    issuer.retryAfterMs = undefined;
    // With the jitter, the wait is 750 s.
    await clock.advance(30_000);
    assertEquals([keeper.token, issuer.asked], [hasToken ? "token-2" : "token-1", 2]);
  }
});

Deno.test("an excessive Retry-After is capped", async () => {
  const { clock, issuer, start } = await device();
  using keeper = start();
  issuer.retryAfterMs = 1_000 * LIFETIME_MS;
  await assertRejects(() => attempt(keeper), BusConnectError, "HTTP 429");
  issuer.retryAfterMs = undefined;
  await clock.advance(1.25 * LIFETIME_MS);
  assertEquals(keeper.token, "token-1");
});

Deno.test("a token is renewed before it expires, even if the clock jumps", async () => {
  const { clock, start } = await device();
  using keeper = start();
  await attempt(keeper);
  clock.setNowMs(0);
  await clock.advance(0.6 * LIFETIME_MS);
  assertEquals(keeper.token, "token-1");
  await clock.advance(0.1 * LIFETIME_MS);
  assertEquals([keeper.token, keeper.lockoutMs], ["token-2", null]);
});

Deno.test("while the issuer is down, the token is used until it expires and the lockout is announced", async () => {
  const { clock, issuer, start } = await device();
  using keeper = start();
  const expiresMs = clock.nowMs() + LIFETIME_MS;
  await attempt(keeper);
  issuer.isDown = true;
  await clock.advance(LIFETIME_MS - 1);
  assertEquals([await attempt(keeper), keeper.lockoutMs], ["token-1", expiresMs]);
  await clock.advance(1);
  await assertRejects(() => attempt(keeper), BusConnectError, "the issuer is down");
  issuer.isDown = false;
  await clock.advance(TOKEN_RETRY_MAX_MS);
  assertEquals([keeper.token, keeper.lockoutMs], ["token-2", null]);
});

Deno.test("a brief failure to renew announces no lockout", async () => {
  const { clock, issuer, start } = await device();
  using keeper = start();
  const expiresMs = clock.nowMs() + LIFETIME_MS;
  await attempt(keeper);
  await clock.advance(TOKEN_RETRY_MAX_MS);
  keeper.onRefusal();
  issuer.isDown = true;
  await attempt(keeper);
  await clock.advance(TOKEN_RENEWAL_GRACE_MS - 1);
  assertEquals(keeper.lockoutMs, null);
  await clock.advance(1);
  assertEquals(keeper.lockoutMs, expiresMs);
});

Deno.test("a slow issuer delays a login only briefly", async () => {
  const { clock, issuer, start } = await device();
  using keeper = start();
  await attempt(keeper);
  await clock.advance(TOKEN_RETRY_MAX_MS);
  keeper.onRefusal();
  issuer.delayMs = 2 * TOKEN_WAIT_MS;
  assertEquals(await clock.advanceUntil(attempt(keeper), TOKEN_WAIT_MS), "token-1");
  await clock.advance(TOKEN_WAIT_MS);
  assertEquals(keeper.token, "token-2");
});

Deno.test("a restarted device reuses its stored token until it expires", async () => {
  const { clock, fileSystem, issuer, start } = await device();
  await attempt(start());
  assertEquals((await fileSystem.stat("/state/access-token.json"))?.mode, 0o600);
  issuer.isDown = true;
  assertEquals(await attempt(start()), "token-1");
  await assertRejects(() => attempt(start("b")), BusConnectError);
  clock.setNowMs(clock.nowMs() + LIFETIME_MS);
  await assertRejects(() => attempt(start()), BusConnectError);
});

Deno.test("a damaged or unwritable store does not prevent a login", async () => {
  const { fileSystem, start } = await device();
  await replaceFile(fileSystem, "/state/access-token.json", new Uint8Array(9), { mode: 0o600 });
  assertEquals([await attempt(start()), await attempt(start("a", "/missing"))], ["token-1", "token-2"]);
});
