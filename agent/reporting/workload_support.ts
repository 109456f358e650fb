/**
 * Finds out what containers can do on this device: which ports and hardware devices root lets them use, and which
 * packages and features are missing.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { accepts } from "../../contracts/core/codec.ts";
import { ALLOWED_DEVICES_MAX, allowedDevice } from "../../contracts/containers/container_formats.ts";
import { defined } from "../../contracts/core/defined.ts";
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../contracts/deployments/entry_schema.ts";
import type { WorkloadSupport } from "../../contracts/devices/device.ts";
import {
  FEATURE_INIT,
  FEATURE_MEMORY_LIMIT,
  FEATURE_SHARED_NETWORK,
} from "../../contracts/deployments/device_fitness.ts";
import { type Clock, systemClock, withDeadline } from "../../lib/deadline.ts";
import type { AgentConfig } from "../config.ts";
import type { ContainerEngine } from "../podman/port.ts";

/** The lowest port that Linux does not reserve for root by default. */
const FIRST_FREE_PORT = 1_024;
/** How long a heartbeat waits for Podman's answers, in ms. A later answer is used for the next heartbeat. */
const PODMAN_WAIT_MS = 2_000;
/** Where Podman finds its helper programs. `install.sh` looks in the same places. */
const PROGRAM_FOLDERS = ["bin", "sbin", "lib/podman", "libexec/podman", "lib/cni", "libexec/cni"]
  .flatMap((folder) => [`/usr/${folder}`, `/usr/local/${folder}`]);

type Engine = Pick<ContainerEngine, "version" | "lacksMemoryController">;

export class SupportProbe {
  readonly #config: Pick<AgentConfig, "podman" | "root">;
  readonly #engine: Engine | null;
  readonly #mayListen: (port: number) => boolean;
  readonly #clock: Clock;
  #lowestPort = FIRST_FREE_PORT;
  #podmanVersion: string | undefined;
  #lacksMemoryController: boolean | undefined;
  #isAsking = false;

  constructor(
    config: Pick<AgentConfig, "podman" | "root">,
    engine: Engine | null,
    mayListen = tryListening,
    clock: Clock = systemClock,
  ) {
    this.#config = config;
    this.#engine = engine;
    this.#mayListen = mayListen;
    this.#clock = clock;
  }

  /**
   * Reads which container features this device supports. Never throws.
   *
   * Every heartbeat calls this, so the agent notices new permissions without a restart. To keep that cheap, it reads
   * files synchronously, which wakes no other thread.
   */
  async read(): Promise<WorkloadSupport> {
    const support = { enabled: this.#engine !== null, schema: DESIRED_ENTRY_SCHEMA_NEWEST };
    if (!support.enabled) return support;
    const granted = defined({ ...support, windows: true, allowedDevices: nonEmpty(this.#allowedDevices()) });
    // The checks below apply to the agent's own user. Skip them if a custom Podman socket is configured, because that
    // Podman might have other rights.
    if (this.#config.podman === null || this.#config.podman.socket !== undefined) return granted;
    if (this.#lacksMemoryController === undefined && !this.#isAsking) {
      await withDeadline(PODMAN_WAIT_MS, "ask Podman", () => this.#askPodman(), { clock: this.#clock }).catch(() => {});
    }
    return defined({
      ...granted,
      lowestPort: this.#findLowestPort(),
      missingPackages: nonEmpty(this.#missingPackages()),
      missingFeatures: nonEmpty(this.#missingFeatures()),
    });
  }

  #allowedDevices(): string[] {
    try {
      const text = Deno.readTextFileSync(`${this.#config.root}/etc/harmony-fleet/allowed-devices`);
      return text.split(/\s+/).filter((line) => accepts(allowedDevice, line)).slice(0, ALLOWED_DEVICES_MAX);
    } catch {
      return [];
    }
  }

  /**
   * Finds the lowest port on which the agent's user is allowed to listen. It probes by listening, because root can
   * change the limit and the agent's sandbox hides the setting in `/proc/sys`.
   *
   * A successful probe briefly occupies a port that a container might need. So the first probe is just below the last
   * known limit. Normally the limit is unchanged: the kernel refuses that port, and no other port is probed.
   */
  #findLowestPort(): number {
    if (this.#lowestPort === 1 || !this.#mayListen(this.#lowestPort - 1)) return this.#lowestPort;
    let [refused, allowed] = [0, this.#lowestPort - 1];
    while (allowed - refused > 1) {
      const port = (allowed + refused) >> 1;
      if (this.#mayListen(port)) allowed = port;
      else refused = port;
    }
    return this.#lowestPort = allowed;
  }

  #missingPackages(): string[] {
    const dns = this.#has("aardvark-dns") || this.#has("dnsname") ? [] : ["aardvark-dns"];
    if (this.#podmanVersion === undefined) return dns;
    // Debian's Podman 4 uses iptables and its Podman 5 nftables. Neither falls back to the other.
    const [program, firewall] = Number.parseInt(this.#podmanVersion) < 5
      ? ["iptables", "iptables"]
      : ["nft", "nftables"];
    return this.#has(program) ? dns : [...dns, firewall];
  }

  #missingFeatures(): string[] {
    // Podman 3 rejects the option that isolates a network.
    const isOld = this.#podmanVersion !== undefined && Number.parseInt(this.#podmanVersion) < 4;
    return [
      // catatonit is not listed as a missing package, because that would block every container with a shared network.
      ...this.#has("catatonit") ? [] : [FEATURE_INIT],
      ...this.#lacksMemoryController ? [FEATURE_MEMORY_LIMIT] : [],
      ...isOld ? [FEATURE_SHARED_NETWORK] : [],
    ];
  }

  #has(program: string): boolean {
    return PROGRAM_FOLDERS.some((folder) => existsSync(`${this.#config.root}${folder}/${program}`));
  }

  /**
   * Asks Podman for its version, and whether the cgroup memory controller is missing. The answers are cached until the
   * agent restarts, because they change with a new kernel or system release, and those come with a reboot.
   *
   * A slow request is never cancelled. Podman would keep working on it, and repeated requests would swamp a slow
   * device.
   */
  async #askPodman(): Promise<void> {
    this.#isAsking = true;
    try {
      this.#podmanVersion ??= await this.#engine?.version();
      this.#lacksMemoryController = await this.#engine?.lacksMemoryController();
    } catch {
      // Ignore the error. The agent asks Podman again at the next heartbeat.
    } finally {
      this.#isAsking = false;
    }
  }
}

function nonEmpty(items: string[]): string[] | undefined {
  return items.length === 0 ? undefined : items;
}

/**
 * Whether this user may listen on a port. A port that is in use counts as allowed, because the kernel checks the
 * permission first.
 */
function tryListening(port: number): boolean {
  try {
    Deno.listen({ hostname: "127.0.0.1", port }).close();
    return true;
  } catch (error) {
    return !(error instanceof Deno.errors.PermissionDenied);
  }
}
