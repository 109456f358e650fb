/**
 * A release and then a deployment to scripted devices, while people watch: the dashboard is open throughout, and
 * `fleetctl status` runs during each change and after both.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { DASHBOARD_POLL_MS } from "../../dashboard/model/live_fleet.ts";
import { startChild } from "../../testing/child_process.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { freePort } from "../../testing/free_port.ts";
import { cpuS, memoryOf, nowS } from "./meters.ts";
import { deployToAll, type FleetRun, loginOf, releaseToAll } from "./processes.ts";
import type { Readings } from "./report.ts";
import { measureOnFleet, prefixed, SERVER_SIDE_CPU, startScriptedFleet } from "./scripted_fleet.ts";

/** How often the operator's health and the memory of `fleetctl status` are sampled, in ms. */
const SAMPLE_MS = 100;
/** Prometheus's usual interval, in ms. */
const SCRAPE_MS = 15_000;

/** Asks for an address at an interval, as an open page does, and keeps the time of each answer. */
export class Poller implements AsyncDisposable {
  readonly #timesMs: number[] = [];
  readonly #ending = new AbortController();
  readonly #polling: Promise<void>;
  #text = "";

  constructor(url: URL, intervalMs: number, cookie = "") {
    this.#polling = this.#poll(url, intervalMs, cookie);
    // Disposal throws it.
    this.#polling.catch(() => {});
  }

  get slowestMs(): number {
    return Math.max(...this.#timesMs);
  }

  get medianMs(): number {
    return this.#timesMs.toSorted((a, b) => a - b)[this.#timesMs.length >> 1] ?? NaN;
  }

  /** The latest answer. */
  get text(): string {
    return this.#text;
  }

  async #poll(url: URL, intervalMs: number, cookie: string): Promise<void> {
    const { signal } = this.#ending;
    for (let etag = ""; !signal.aborted; await sleep(intervalMs, null, { signal }).catch(() => {})) {
      const startedMs = performance.now();
      const response = await fetch(url, { headers: { cookie, "if-none-match": etag } });
      const text = await response.text();
      this.#timesMs.push(performance.now() - startedMs);
      if (response.status === 304) continue;
      if (!response.ok) throw new Error(`Cannot read ${url}: ${response.status} ${text.slice(0, 200)}`);
      [this.#text, etag] = [text, response.headers.get("etag") ?? ""];
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    return this.#polling;
  }
}

/** Trades the key in the dashboard's address for a cookie. */
export async function cookieFor(address: string): Promise<string> {
  const response = await fetch(address, { redirect: "manual" });
  await response.body?.cancel();
  return response.headers.get("set-cookie")?.split(";")[0] ?? "";
}

/** From the line that `fleetctl status` and the dashboard share. */
function devicesOnline(text: string): number {
  return Number(/(\d+) of \d+ devices? online/.exec(text.replaceAll(",", ""))?.[1]);
}

async function measureStatus({ configFile, path }: FleetctlProgram, { report }: FleetRun): Promise<Readings> {
  const startedS = nowS();
  await using child = startChild({ command: [path, "--config", configFile, "status"] });
  let used = { "status CPU, s": NaN, "status peak RSS, MiB": NaN };
  while (await Promise.race([child.ended, sleep(SAMPLE_MS)]) === undefined) {
    try {
      used = { "status CPU, s": cpuS(child.pid), "status peak RSS, MiB": memoryOf(child.pid).peakMib };
    } catch {
      // It has just ended.
    }
  }
  const online = devicesOnline(child.stdout);
  // Its exit code tells of the fleet's findings, not of whether it has run.
  if (Number.isNaN(online)) report(`status has failed: ${child.output}`);
  return { "status, s": nowS() - startedS, ...used, "status, devices online": online };
}

export async function measureWatched(run: FleetRun): Promise<Readings> {
  const { report, size } = run;
  await using stack = new AsyncDisposableStack();
  const [startedS, ownCpuS] = [nowS(), cpuS(Deno.pid)];
  const metrics = { host: "127.0.0.1", port: freePort() };
  const fleet = await startScriptedFleet(stack, run, { metrics });
  const { broker, devices, operator, signal } = fleet;
  const fleetctl = await FleetctlProgram.create(loginOf(broker));
  const dashboard = stack.use(await fleetctl.dashboard());
  const page = stack.use(new Poller(new URL("/", dashboard.url), DASHBOARD_POLL_MS, await cookieFor(dashboard.url)));
  const health = stack.use(new Poller(new URL(`http://${metrics.host}:${metrics.port}/healthz`), SAMPLE_MS));
  const scrapes = stack.use(new Poller(new URL(`http://${metrics.host}:${metrics.port}/metrics`), SCRAPE_MS));
  const setUpS = nowS() - startedS;

  async function watched(name: string, change: () => Promise<unknown>): Promise<Readings> {
    report(`${name} begins after ${Math.round(nowS() - startedS)} s`);
    const [readings, status] = await Promise.all([measureOnFleet(fleet, change), measureStatus(fleetctl, run)]);
    const perDeviceMs = (readings[SERVER_SIDE_CPU] ?? NaN) * 1_000 / size;
    return prefixed(name, { ...readings, "server-side CPU per device, ms": perDeviceMs, ...status });
  }

  const release = await watched("release", () => Promise.all([devices.upgrade(signal), releaseToAll(operator, size)]));
  const deployment = await watched(
    "deployment",
    () => Promise.all([devices.deploy(signal), deployToAll(operator, size)]),
  );
  const status = await measureStatus(fleetctl, run);
  const pids = { server: broker.server.pid, operator: operator.pid, dashboard: dashboard.child.pid };
  return {
    "set-up, s": setUpS,
    ...release,
    ...deployment,
    ...prefixed("afterwards", status),
    "dashboard: devices online": devicesOnline(page.text),
    "dashboard: median page, ms": page.medianMs,
    "dashboard: slowest page, ms": page.slowestMs,
    "dashboard: CPU, s": cpuS(pids.dashboard),
    "operator: slowest health check, ms": health.slowestMs,
    "operator: slowest scrape, ms": scrapes.slowestMs,
    ...Object.fromEntries(Object.entries(pids).map(([name, pid]) => [`${name}: peak RSS, MiB`, memoryOf(pid).peakMib])),
    "operator: peak RSS per device, KiB": memoryOf(pids.operator).peakMib * 1_024 / size,
    "scripted devices: CPU, s": cpuS(Deno.pid) - ownCpuS,
  };
}
