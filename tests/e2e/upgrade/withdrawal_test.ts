import { assertEquals } from "@std/assert";
import { updaterClient } from "../../../agent/upgrade/updater_client.ts";
import { SOCKET_MESSAGE_MAX_BYTES } from "../../../contracts/core/limits.ts";
import { exchange } from "../../../lib/unix_exchange.ts";
import { Fleet } from "../../../testing/fleet/fleet.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const ARRIVED_BYTES = 5_000;

Deno.test("a download that is withdrawn leaves the agent running, and the next attempt resumes it", async () => {
  await using fleet = await Fleet.start({ deviceIds: ["device-1"] });
  const device = fleet.device("device-1");
  await fleet.ready();
  const agent = await device.agentPid();
  const artifact = await fleet.publish({ version: "1.1.0" });
  const bytes = await Deno.readFile(artifact.path);
  const url = fleet.host.answer("/stalls", {
    kind: "sequence",
    of: [{ kind: "truncated", bytes, afterBytes: ARRIVED_BYTES, etag: '"1"' }, { kind: "stall-before-header" }],
  });
  const stalling = fleet.attempt(device.id, "1.1.0", { ...artifact, url });
  await fleet.send(stalling);
  await waitUntil("the resumption", () => fleet.host.requests.filter(({ path }) => path === "/stalls").length === 2);

  const client = updaterClient((document, timeoutMs, signal) =>
    exchange(device.paths.updaterSocket, document, { timeoutMs, maxBytes: SOCKET_MESSAGE_MAX_BYTES, signal })
  );
  await client.withdraw(stalling.attemptId, new AbortController().signal);
  const { reason } = await fleet.waitForStatus(device.id, "failed", ({ phase }) => phase === "failed");
  assertEquals([reason, await device.agentPid()], ["Withdrawn", agent]);

  const whole = fleet.host.answer("/whole", { kind: "file", bytes, etag: '"1"' });
  await fleet.send(fleet.attempt(device.id, "1.1.0", { ...artifact, url: whole }));
  const { downloadedBytes } = await fleet.waitForStatus(device.id, "complete", ({ phase }) => phase === "complete");
  assertEquals(downloadedBytes, bytes.length - ARRIVED_BYTES);
});
