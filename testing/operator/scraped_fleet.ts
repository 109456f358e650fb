/**
 * Scripted devices and operators on a real NATS server. The operator that started last is scraped over HTTP.
 *
 * @module
 */
import { assert } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { SystemUpgradePhase, SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { alarmKey, type AlarmOf, type AlarmTopic } from "../../fleet/ports/alarms.ts";
import { systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { maintainAlarm } from "../../operator/control_plane/alarms.ts";
import { listen } from "../../operator/metrics/listener.ts";
import { Monitor } from "../../operator/metrics/monitor.ts";
import type { OperatorOptions } from "../../operator/operator.ts";
import { runSpec } from "../samples/task_samples.ts";
import { ScriptedDevice, type ScriptedOutcome } from "../scripted/scripted_device.ts";
import { FIRST_HEARTBEAT, ScriptedSystem, systemStatus } from "../scripted/scripted_system.ts";
import { type NatsServer, startNatsServer } from "../servers/nats/nats_server.ts";
import { samplesOf } from "../servers/prometheus/promtool.ts";
import { waitUntil } from "../wait_until.ts";
import { natsBroker } from "./brokers.ts";
import { CAPABLE } from "./fleet_tasks.ts";
import { InProcessFleet } from "./in_process_fleet.ts";

const HOUR_MS = 3_600_000;
/** One heartbeat lasts for the whole test. */
const PATIENT = { heartbeatIntervalMs: 100, staleAfterMs: HOUR_MS, lostAfterMs: HOUR_MS };

export class ScrapedFleet implements AsyncDisposable {
  readonly #monitor = new Monitor();
  readonly #listener = listen({ port: 0 }, this.#monitor, silentLogger);
  readonly #closing = new AbortController();
  readonly #alarms: Promise<void>[] = [];
  #isListening = true;
  #aheadMs = 0;
  #devices = 0;

  private constructor(readonly world: InProcessFleet, readonly server: NatsServer) {}

  static async open(): Promise<ScrapedFleet> {
    const server = await startNatsServer();
    return new ScrapedFleet(await InProcessFleet.open(natsBroker(server)), server);
  }

  /** @returns a function that stops it */
  async startOperator(changes: Partial<OperatorOptions> = {}): Promise<() => Promise<void>> {
    const stop = await this.world.operator({ bounds: PATIENT, ...changes });
    const operator = this.world.operators.at(-1);
    assert(operator);
    this.#monitor.follow(() => ({ ...operator.state, nowMs: operator.state.nowMs + this.#aheadMs }));
    return stop;
  }

  /** Raises an alarm as the operator's checks do, which have tests of their own. */
  async raise<T extends AlarmTopic>(topic: T, alarm: AlarmOf[T]): Promise<void> {
    const context = { bus: this.world.bus, clock: systemClock, raised: this.#monitor.alarms };
    this.#alarms.push(maintainAlarm(context, topic, () => alarm, this.#closing.signal));
    if ("expiresAt" in alarm) this.#monitor.certificateExpiresAtMs = Date.parse(alarm.expiresAt);
    const heartbeats = await this.world.bus.bucket(BUCKETS.deviceHeartbeat);
    await waitUntil("the alarm", () => heartbeats.get(alarmKey(topic)));
  }

  /** Devices that report once, and ignore their intents. */
  addIdleDevices(count: number, labels: Record<string, string> = {}): Promise<ScriptedDevice[]> {
    return Promise.all(Array.from({ length: count }, async () => {
      const device = new ScriptedDevice(this.world.bus, `device-${this.#devices++}`, { capabilities: CAPABLE });
      await this.world.store.create("Device", { name: device.id, labels, spec: { groups: ["edge"] } });
      await device.heartbeat();
      await device.publishInfo();
      return device;
    }));
  }

  async addDevices(count: number, outcome: ScriptedOutcome = "complete", labels = {}): Promise<void> {
    for (const { id } of await this.addIdleDevices(count, labels)) {
      this.world.device(id, { capabilities: CAPABLE, heartbeatMs: HOUR_MS, outcome: () => outcome });
    }
  }

  /** @returns a function that reports a device's phase */
  async startRun(
    name: string,
    released: number,
  ): Promise<(deviceId: string, phase: SystemUpgradePhase, more?: Partial<SystemUpgradeStatus>) => Promise<void>> {
    await this.world.store.create("TaskRun", { name, labels: {}, spec: runSpec() });
    const { metadata: { uid } } = await this.world.until(
      "TaskRun",
      name,
      ({ status }) => status?.released === released,
    );
    return (deviceId, phase, more) => {
      const changes = phase === "succeeded" ? { firstHeartbeat: FIRST_HEARTBEAT } : {};
      return new ScriptedSystem(this.world.bus, deviceId).publish(
        systemStatus({ attemptId: uid, runId: uid, deviceId }, phase, { ...changes, ...more }),
      );
    };
  }

  /** @returns what the operator would answer in so many minutes if nothing changed; "" once it has stopped listening */
  async scrape(minutes = 0): Promise<string> {
    this.#aheadMs = minutes * 60_000;
    // By now another test may have the port.
    if (!this.#isListening) return "";
    return await (await fetch(`http://127.0.0.1:${this.#listener.port}/metrics`)).text();
  }

  async scrapeEachMinute(lastMinute: number): Promise<string[]> {
    const scrapes = [];
    for (let minute = 0; minute <= lastMinute; minute++) scrapes.push(await this.scrape(minute));
    return scrapes;
  }

  /** Waits until these series have these values. */
  async until(wanted: Record<string, number | undefined>, minutes = 0): Promise<void> {
    const matches = async () => {
      const samples = samplesOf(await this.scrape(minutes));
      return Object.entries(wanted).every(([series, value]) => samples.get(series) === value);
    };
    await waitUntil(JSON.stringify(wanted), matches, 30_000, 50);
  }

  async stopListening(): Promise<void> {
    this.#isListening = false;
    await this.#listener[Symbol.asyncDispose]();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.#alarms);
    await this.stopListening();
    await this.world.close();
  }
}
