/** Behavior that depends on how the agent's parts are wired together. */
import { assertEquals } from "@std/assert";
import { dirname } from "node:path";
import type { AgentPorts } from "../../../agent/lifecycle/session.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { binaryPath } from "../../../contracts/core/managed_paths.ts";
import { errnoError } from "../../../lib/durable/file_system.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { attemptOf, DEVICE_ID, uuidOf } from "../../../testing/samples/agent_samples.ts";
import { runUid } from "../../../testing/samples/ledger_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

async function whileReady(fixture: InProcessDevice, ports: Partial<AgentPorts>, test: () => Promise<unknown>) {
  const life = fixture.start(ports);
  try {
    await fixture.ready(life);
    await test();
  } finally {
    await life.stop();
  }
}

Deno.test("a deferred agent upgrade takes precedence over a system upgrade in heartbeats", () =>
  InProcessDevice.use((fixture) =>
    whileReady(fixture, {}, async () => {
      const deferred = (id: string) => waitUntil(id, async () => (await fixture.beat())?.deferred?.attemptId === id);
      const intents = await fixture.operator.bucket(BUCKETS.upgradeIntent);
      fixture.updaterAway = true;
      await waitUntil("the outage", async () => (await fixture.beat())?.blockedBy?.includes("updater"));
      await fixture.intendSystemUpgrade(runUid(2));
      await deferred(runUid(2));
      await intents.put(DEVICE_ID, bytesOf(attemptOf(1)));
      await deferred(uuidOf(1));
      await intents.delete(DEVICE_ID);
      await deferred(runUid(2));
    })
  ));

Deno.test("a system upgrade whose status cannot be written does not hold up an agent upgrade", () =>
  InProcessDevice.use(async (fixture) => {
    fixture.broker.deleteBucket(BUCKETS.systemUpgradeStatus);
    fixture.updater.script = ["activating", "committed"];
    await fixture.intendSystemUpgrade(runUid(2));
    await whileReady(fixture, {}, async () => {
      await (await fixture.operator.bucket(BUCKETS.upgradeIntent)).put(DEVICE_ID, bytesOf(attemptOf(1)));
      await waitUntil("complete", async () => (await fixture.status())?.phase === "complete");
    });
  }));

Deno.test("device info has the SHA-256 of the binary that the agent link points to", () =>
  InProcessDevice.use(async (fixture) => {
    const { paths } = fixture.config;
    await Deno.writeTextFile(binaryPath(paths, "1.0.0"), "abc");
    await Deno.mkdir(dirname(paths.agentLink), { recursive: true });
    await Deno.symlink(binaryPath(paths, "1.0.0"), paths.agentLink);
    await whileReady(fixture, {}, async () => {
      const sha256 = await waitUntil("the digest", async () => (await fixture.info())?.binarySha256);
      assertEquals(sha256, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    });
  }));

Deno.test("heartbeats report a read-only disk", () =>
  InProcessDevice.use(async (fixture) => {
    const openExisting = () => Promise.reject(errnoError("EROFS", "open the lock"));
    const fileSystem = new Proxy(osFileSystem, {
      get: (real, name) => name === "openExisting" ? openExisting : Reflect.get(real, name).bind(real),
    });
    const isReported = async () => (await fixture.beat())?.blocked?.includes("is on a read-only disk");
    await whileReady(fixture, { fileSystem }, () => waitUntil("the report", isReported));
  }));
