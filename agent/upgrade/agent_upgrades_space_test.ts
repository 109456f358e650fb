import { assertEquals } from "@std/assert";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { attemptOf, PATHS } from "../../testing/samples/agent_samples.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { InstallSpace } from "./agent_upgrades.ts";

const BYTES = new TextEncoder().encode("the binary of an earlier release");

async function roomWith(installed: Uint8Array | null, free: number | null): Promise<number | null> {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory(PATHS.binariesDirectory, 0o755);
  if (installed !== null) {
    const file = await fs.create(`${PATHS.binariesDirectory}/fleet-agent-v1.1.0`, 0o755);
    await file.write(installed);
    await file.close();
  }
  const artifact = { url: "https://a.example/x", maxBytes: 1_000, sha256: sha256Hex(BYTES) };
  const attempt = attemptOf(1, { targetVersion: "1.1.0", artifact });
  return await new InstallSpace(fs, PATHS, () => free).freeFor(attempt);
}

Deno.test("an installed binary needs no room, so that a release can be rolled back on a full disk", async () => {
  assertEquals(await roomWith(BYTES, 0), null);
});

Deno.test("a binary that is missing or has different content needs free space", async () => {
  for (const installed of [null, BYTES.slice(1), new Uint8Array(2_000)]) assertEquals(await roomWith(installed, 0), 0);
  assertEquals(await roomWith(null, 1e12), 1e12);
  assertEquals(await roomWith(null, null), null);
});
