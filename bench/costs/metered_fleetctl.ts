/**
 * One build of `fleetctl` behind a link of its own, and what its commands and its dashboard cost.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { DASHBOARD_POLL_MS } from "../../dashboard/model/live_fleet.ts";
import { shell } from "../../lib/shell_command.ts";
import { FleetctlProgram, type RunningDashboard } from "../../testing/fleetctl/fleetctl_program.ts";
import type { ProgramResult } from "../../testing/run_program.ts";
import { type Link, type Relay, startSlowLink } from "../../testing/servers/slow_link.ts";
import { cpuS, memoryOf, MIB, nowS } from "../fleet/meters.ts";
import { type Broker, loginOf, until } from "../fleet/processes.ts";
import { cookieFor, Poller } from "../fleet/watched_fleet.ts";
import { forgetPeak } from "../measure/process_memory.ts";
import { type Cost, perMinute } from "./cost.ts";

/** 1 Gbit/s. Without a delay, requests that are sent together would count as several round trips. */
const LINK: Link = { bytesPerMs: 125_000, roundTripMs: 20 };
/** A dashboard has finished its reads once it uses no more than this in that time. */
const IDLE = { forMs: 500, cpuS: 0.05, receivedMib: 0.05 };

/** Returns a function that tells what has crossed the link since this call. */
function countFromNow(link: Relay): () => Pick<Cost, "receivedMib" | "roundTrips"> {
  const { receivedBytes, roundTrips } = link;
  return () => ({ receivedMib: (link.receivedBytes - receivedBytes) / MIB, roundTrips: link.roundTrips - roundTrips });
}

export class MeteredFleetctl {
  private constructor(readonly name: string, readonly program: FleetctlProgram, readonly link: Relay) {}

  /** @param path The built program */
  static async create(stack: AsyncDisposableStack, broker: Broker, name: string, path: string) {
    const link = stack.use(await startSlowLink(broker.server.port, LINK));
    const directory = await Deno.makeTempDir({ dir: broker.server.directory });
    const servers = [`tls://127.0.0.1:${link.port}`];
    // The builds would displace each other from a shared cache of compiled code.
    const wrapper = `${directory}/fleetctl`;
    await Deno.writeTextFile(wrapper, `#!/bin/sh\n${shell`DENO_DIR=${directory} exec ${path}`} "$@"\n`, {
      mode: 0o700,
    });
    const program = await FleetctlProgram.create({ ...loginOf(broker), directory, servers, program: wrapper });
    // The first run fills that cache.
    await program.run(["get", "releases"]);
    return new MeteredFleetctl(name, program, link);
  }

  async run(args: readonly string[], stdin?: string): Promise<ProgramResult & { readonly cost: Cost }> {
    const file = `${this.program.configFile}.time`;
    const crossed = countFromNow(this.link);
    const under = ["time", "--quiet", "--format=%U %S %M", `--output=${file}`];
    const result = await this.program.run(args, { stdin, under });
    const [userS = NaN, systemS = NaN, peakKib = NaN] = (await Deno.readTextFile(file)).split(" ").map(Number);
    return { ...result, cost: { cpuS: userS + systemS, peakMib: peakKib / 1_024, ...crossed() } };
  }

  /** Starts the dashboard, and resolves when it has read the resources. */
  async startDashboard(stack: AsyncDisposableStack): Promise<[MeteredDashboard, Cost]> {
    const crossed = countFromNow(this.link);
    const running = stack.use(await this.program.dashboard());
    const dashboard = new MeteredDashboard(running, await cookieFor(running.url), this.link);
    await dashboard.untilIdle();
    const { pid } = running.child;
    return [dashboard, { cpuS: cpuS(pid), peakMib: memoryOf(pid).peakMib, ...crossed() }];
  }
}

export class MeteredDashboard {
  constructor(readonly running: RunningDashboard, readonly cookie: string, readonly link: Relay) {}

  /** Asks for a page until it is whole, and the reads that it has started have ended. */
  async load(path: string): Promise<Cost> {
    const used = this.#measureFromNow();
    await until(`the page ${path}`, async () => {
      const response = await fetch(new URL(path, this.running.url), { headers: { cookie: this.cookie } });
      const text = await response.text();
      if (!response.ok && response.status !== 503) throw new Error(`Cannot load ${path}: status ${response.status}`);
      await this.untilIdle();
      return response.ok && !/Reading…|Still reading|Checking the fleet…/.test(text);
    });
    return used();
  }

  /** What the dashboard uses while some requests are made, once it has finished the earlier ones. */
  async measure(requests: () => Promise<void>): Promise<Cost> {
    await this.untilIdle();
    const used = this.#measureFromNow();
    await requests();
    return used();
  }

  /** Polls a page as a browser does, until `ended` resolves. All but the memory is per minute. */
  async keepOpen(path: string, ended: Promise<unknown>): Promise<Cost> {
    const [used, startedS] = [this.#measureFromNow(), nowS()];
    await using _ = new Poller(new URL(path, this.running.url), DASHBOARD_POLL_MS, this.cookie);
    await ended;
    return perMinute(used(), nowS() - startedS);
  }

  async untilIdle(): Promise<void> {
    const { pid } = this.running.child;
    await until("the dashboard to be idle", async () => {
      const [beforeS, crossed] = [cpuS(pid), countFromNow(this.link)];
      await sleep(IDLE.forMs);
      return cpuS(pid) - beforeS <= IDLE.cpuS && crossed().receivedMib <= IDLE.receivedMib;
    });
  }

  #measureFromNow(): () => Cost {
    const { pid } = this.running.child;
    const [beforeS, crossed] = [cpuS(pid), countFromNow(this.link)];
    forgetPeak(pid);
    return () => ({ cpuS: cpuS(pid) - beforeS, peakMib: memoryOf(pid).peakMib, ...crossed() });
  }
}
