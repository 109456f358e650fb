import { assertEquals } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { SECRET_FILE_MAX_BYTES } from "../../lib/config/read_config.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { PATHS } from "../../testing/samples/agent_samples.ts";
import { certificatesExpireMs, diskProblem, tokenExpiresMs } from "./vitals.ts";

Deno.test("diskProblem() names a disk that turned read-only, and finds nothing wrong with a full or an empty one", async () => {
  const problemOf = (code: string) =>
    diskProblem({ openExisting: () => Promise.reject(new FleetError("Cannot open", { code })) }, PATHS);
  assertEquals(
    await problemOf("E_FS_EROFS"),
    "/var/lib/harmony-fleet/agent is on a read-only disk: upgrades cannot start",
  );
  assertEquals(await problemOf("E_FS_EIO"), "/var/lib/harmony-fleet/agent cannot be read: the disk is failing");
  assertEquals(await problemOf("E_FS_ENOSPC"), null);
  assertEquals(await diskProblem(new MemoryFileSystem(), PATHS), null);
});

function jwt(claims: unknown): string {
  const part = (value: unknown) =>
    btoa(JSON.stringify(value)).replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
  return `${part({ alg: "none" })}.${part(claims)}.c2ln`;
}

Deno.test("tokenExpiresMs() reads a token, alone or in a credentials file", () => {
  const token = jwt({ exp: 1_800_000_000, sub: "device?>~" });
  assertEquals(tokenExpiresMs(token), 1_800_000_000_000);
  const file = `-----BEGIN NATS USER JWT-----\n${token}\n------END NATS USER JWT------\n`;
  assertEquals(tokenExpiresMs(file), 1_800_000_000_000);
});

Deno.test("tokenExpiresMs() returns null for a non-expiring token or a non-token", () => {
  for (const text of [jwt({}), jwt({ exp: "1" }), jwt({ exp: 0 }), jwt(null), jwt(1), "", "secret", "a.b.c", "a.!.c"]) {
    assertEquals(tokenExpiresMs(text), null);
  }
});

Deno.test("certificatesExpireMs() skips anything that is not a certificate", () => {
  assertEquals(certificatesExpireMs(""), null);
  assertEquals(certificatesExpireMs("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"), null);
});

Deno.test("tokenExpiresMs() reads the largest secret file in linear time", () => {
  // Without a dot each letter could begin a token.
  const text = "a".repeat(SECRET_FILE_MAX_BYTES - 200);
  assertEquals(tokenExpiresMs(text), null);
  assertEquals(tokenExpiresMs(`${text}\n${jwt({ exp: 1_800_000_000 })}`), 1_800_000_000_000);
});
