import { assertEquals, assertLess } from "@std/assert";
import { type AgentUpgradeStatus, agentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { SERVICE_STOP_TIMEOUT_MS, STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeDevice } from "../../testing/agent/upgrade_loop.ts";
import { FakeNotifier } from "../../testing/fakes/fake_notifier.ts";
import { attemptOf, DEVICE_ID, statusOf, uuidOf } from "../../testing/samples/agent_samples.ts";
import { DRAIN_MUTATION_TIMEOUT_MS } from "../config.ts";
import {
  drain,
  DRAIN_FLUSH_TIMEOUT_MS,
  DRAIN_PUBLISH_TIMEOUT_MS,
  DRAIN_RECORD_TIMEOUT_MS,
  DRAIN_STATUS_TIMEOUT_MS,
} from "./drain.ts";
import { OwnDocument } from "../reporting/own_document.ts";
import { DRAIN_CLOSE_TIMEOUT_MS } from "./run_agent.ts";
import type { LastDrain } from "../upgrade/agent_rules.ts";
import { MutationGate } from "../workloads/mutation_gate.ts";

class Fixture {
  readonly device = new FakeDevice();
  readonly bus = this.device.broker.connect();
  readonly gate = new MutationGate();
  readonly notifier = new FakeNotifier();
  readonly recorded: LastDrain[] = [];
  #document: OwnDocument<AgentUpgradeStatus> | null = null;
  record = (last: LastDrain): Promise<void> => {
    this.recorded.push(last);
    return Promise.resolve();
  };

  async prepare(): Promise<this> {
    await this.device.prepare();
    this.gate.open();
    return this;
  }

  /** The status document, as the agent's loop used it. */
  async document(): Promise<OwnDocument<AgentUpgradeStatus>> {
    this.#document ??= new OwnDocument({
      bucket: await this.bus.bucket(BUCKETS.upgradeStatus),
      key: deviceKey(DEVICE_ID),
      decoder: agentUpgradeStatus,
      maxBytes: STATUS_MAX_BYTES,
      rereads: { isDue: () => false },
      clock: this.device.clock,
    });
    return this.#document;
  }

  /** Drains, on the fake clock; returns how long it took. */
  async drain(): Promise<number> {
    const { clock, client } = this.device;
    const startedMs = clock.monotonicMs();
    const draining = drain({
      deviceId: DEVICE_ID,
      gate: this.gate,
      client,
      bus: this.bus,
      status: await this.document(),
      record: this.record,
      notifier: this.notifier,
      mutationTimeoutMs: DRAIN_MUTATION_TIMEOUT_MS,
      clock,
      log: silentLogger,
    });
    await clock.advanceUntil(draining, SERVICE_STOP_TIMEOUT_MS);
    return clock.monotonicMs() - startedMs;
  }

  get stopping(): boolean {
    return this.notifier.said.some(({ stopping }) => stopping === true);
  }
}

Deno.test("drain() on a plain stop admits no work, publishes and records nothing, and sends STOPPING", async () => {
  const fixture = await new Fixture().prepare();
  await fixture.drain();
  assertEquals(fixture.gate.isOpen, false);
  assertEquals([await fixture.device.status(), fixture.recorded, fixture.stopping], [null, [], true]);
});

Deno.test("drain() publishes stopping by the updater if and only if the updater is activating", async () => {
  const phases = ["preparing", "activating", "committed", "rolling-back", "failed", "rollback-failed"] as const;
  for (const phase of phases) {
    const fixture = await new Fixture().prepare();
    fixture.device.script.place(attemptOf(1), phase);
    await fixture.drain();
    const status = await fixture.device.status();
    const activating = phase === "activating";
    assertEquals(status?.phase, activating ? "stopping" : undefined);
    assertEquals([status?.reason, status?.attemptId], activating ? ["Updater", uuidOf(1)] : [undefined, undefined]);
    assertEquals(fixture.recorded.map(({ attemptId }) => attemptId), activating ? [uuidOf(1)] : []);
  }
});

Deno.test("drain() publishes nothing from another device's journal", async () => {
  const fixture = await new Fixture().prepare();
  fixture.device.script.place(attemptOf(1, { deviceId: "device-2" }), "activating");
  await fixture.drain();
  assertEquals([await fixture.device.status(), fixture.recorded], [null, []]);
});

Deno.test("drain() overwrites a write that was still in flight", async () => {
  const fixture = await new Fixture().prepare();
  fixture.device.script.place(attemptOf(1), "activating");
  await (await fixture.document()).read();
  await fixture.device.publish(statusOf(attemptOf(1), "preparing"));
  await fixture.drain();
  assertEquals((await fixture.device.status())?.phase, "stopping");
});

Deno.test("drain() waits for the running mutation, and records how long it took", async () => {
  const fixture = await new Fixture().prepare();
  fixture.device.script.place(attemptOf(1), "activating");
  const { clock } = fixture.device;
  const mutation = fixture.gate.run(() => clock.sleep(7_000));
  assertEquals(await fixture.drain(), 7_000);
  assertEquals((await mutation).admitted, true);
  assertEquals(fixture.recorded[0]?.drainMs, 7_000);
});

Deno.test("drain() finishes within the service manager's timeout even if a step hangs", async () => {
  const sumMs = DRAIN_MUTATION_TIMEOUT_MS + DRAIN_STATUS_TIMEOUT_MS + DRAIN_PUBLISH_TIMEOUT_MS +
    DRAIN_RECORD_TIMEOUT_MS + DRAIN_FLUSH_TIMEOUT_MS + DRAIN_CLOSE_TIMEOUT_MS;
  assertLess(sumMs, SERVICE_STOP_TIMEOUT_MS);

  const fixture = await new Fixture().prepare();
  fixture.device.script.place(attemptOf(1), "activating");
  const never = new Promise<never>(() => {});
  void fixture.gate.run(() => never);
  fixture.record = () => never;
  const bus = fixture.bus;
  const answer = bus.answer.bind(bus);
  bus.answer = (what, kind, work) => what.startsWith("bind") ? answer(what, kind, work) : never;
  assertEquals(await fixture.drain(), sumMs - DRAIN_STATUS_TIMEOUT_MS - DRAIN_CLOSE_TIMEOUT_MS);
  assertEquals(fixture.stopping, true);
});

Deno.test("drain() with NATS down still records, and does not wait for NATS", async () => {
  const fixture = await new Fixture().prepare();
  fixture.device.script.place(attemptOf(1), "activating");
  const { bus, device } = fixture;
  const bucket = bus.bucket.bind(bus);
  bus.bucket = async (name) => {
    const bound = await bucket(name);
    bus.disconnect();
    return bound;
  };
  assertEquals(await fixture.drain(), 0);
  assertEquals([fixture.recorded.length, await device.status()], [1, null]);
});

Deno.test("drain() continues without an updater, and when the record fails", async () => {
  const away = await new Fixture().prepare();
  away.device.updaterAway = true;
  await away.drain();
  assertEquals([away.recorded.length, away.stopping], [0, true]);
  const full = await new Fixture().prepare();
  full.device.script.place(attemptOf(1), "activating");
  full.record = () => Promise.reject(new Error("no space is left"));
  await full.drain();
  assertEquals([(await full.device.status())?.phase, full.stopping], ["stopping", true]);
});
