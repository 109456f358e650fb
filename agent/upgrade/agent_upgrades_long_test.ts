/** What the agent does while a download lasts longer than any timeout. */
import { assertEquals } from "@std/assert";
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { HTTPS_REQUEST_TIMEOUT_MS } from "../../contracts/core/limits.ts";
import { type FakeDevice, onDevice } from "../../testing/agent/upgrade_loop.ts";
import { attemptOf, uuidOf } from "../../testing/samples/agent_samples.ts";

const RELEASED = attemptOf(1, { releaseIdentity: "a".repeat(64) });

async function beginDownload(device: FakeDevice, attempt: AgentUpgradeAttempt): Promise<void> {
  await device.intend(attempt);
  await device.until("the download", () => device.script.phase === "preparing");
}

Deno.test("an attempt that another has replaced is withdrawn once its download is long, and the other runs", () =>
  onDevice(async (device) => {
    const published = device.published();
    await beginDownload(device, RELEASED);
    await device.intend(attemptOf(2));
    await device.clock.advance(HTTPS_REQUEST_TIMEOUT_MS - 1_000);
    assertEquals(device.script.withdrawn, []);
    await device.clock.advance(10_000);
    assertEquals(device.script.withdrawn, [uuidOf(1)]);
    device.script.move("failed", "Withdrawn");
    await device.until("the next attempt", () => device.script.began.length === 2);
    assertEquals([...new Set(published)], ["1 preparing", "1 failed Withdrawn", "2 preparing"]);
  }));

Deno.test("a long download goes on while it is the intent, and when its intent is only deleted", () =>
  onDevice(async (device) => {
    await beginDownload(device, RELEASED);
    await device.clock.advance(HTTPS_REQUEST_TIMEOUT_MS + 10_000);
    await device.withdraw();
    await device.clock.advance(10_000);
    assertEquals(device.script.withdrawn, []);
  }));

Deno.test("a long download that root began by hand is not withdrawn for the intent", () =>
  onDevice(async (device) => {
    device.script.place(attemptOf(1), "preparing");
    await device.intend(attemptOf(2));
    await device.clock.advance(HTTPS_REQUEST_TIMEOUT_MS + 10_000);
    assertEquals(device.script.withdrawn, []);
  }));
