/**
 * What scenarios of system upgrades share: a device that gets its packages from a repository of the test alone, runs that
 * are written as the operator does, and the checks of their ends.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS, systemUpgradeKey } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { SYSTEM_STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import {
  APT_FULL_UPGRADE_V1,
  isTerminalSystemPhase,
  type SystemUpgradeAttempt,
  type SystemUpgradeStatus,
  systemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { AptRepository, type LabPackage } from "./apt_repository.ts";
import type { Device } from "./device.ts";
import { DEVICE_ID, type LabFleet } from "./lab_fleet.ts";

/** Bounds under which a scenario need not wait for the product's. */
export const FAST_APT = {
  aptFetchRetryMs: 500,
  aptLockTimeoutMs: 4_000,
  rebootRetryWindowMs: 4_000,
  rebootRetryMs: 500,
} as const;

/**
 * A package, and another one that it needs in the same version, as systemd and its library do: where an upgrade ends between
 * the two, apt refuses everything until both are there.
 *
 * @param one The package
 * @param other What the other one has of its own
 */
export function packagePair(one: LabPackage, other: Partial<LabPackage> = {}): [LabPackage, LabPackage] {
  const { name, version } = one;
  return [{ ...one, depends: `${name}-base (= ${version})` }, { name: `${name}-base`, version, ...other }];
}

/** Makes the repository a device's only source, and installs these packages from it. */
export async function installFrom(
  repository: AptRepository,
  device: Device,
  packages: readonly LabPackage[],
): Promise<void> {
  await device.sh("rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/*; mkdir -p /etc/apt/keyrings");
  await device.write(repository.keyPath, await repository.key());
  await device.write("/etc/apt/sources.list", repository.sourcesLine);
  await repository.add(...packages);
  const names = packages.map(({ name }) => name).join(" ");
  await device.sh(`export DEBIAN_FRONTEND=noninteractive; apt-get update -q && apt-get install -qy ${names}`);
}

/** A device that gets its packages from one repository. */
export class AptLab implements AsyncDisposable {
  readonly lab: LabFleet;
  readonly repository: AptRepository;

  private constructor(lab: LabFleet, repository: AptRepository) {
    this.lab = lab;
    this.repository = repository;
  }

  /**
   * Gives a device its repository, and installs packages from it.
   *
   * @param lab The fleet
   * @param packages What is installed
   */
  static async start(lab: LabFleet, ...packages: readonly LabPackage[]): Promise<AptLab> {
    await using undo = new AsyncDisposableStack();
    const apt = undo.use(new AptLab(lab, await AptRepository.start(lab.kind.hostAddress)));
    await installFrom(apt.repository, lab.device, packages);
    const { lookIntervalMs, patience } = lab.kind;
    await waitUntil(
      "the capability",
      async () => (await lab.state())?.capabilities.includes(APT_FULL_UPGRADE_V1),
      10_000 * patience,
      lookIntervalMs,
    );
    undo.move();
    return apt;
  }

  /** Writes an intent of a new run, as the operator does. */
  async request(overrides: Partial<SystemUpgradeAttempt> = {}): Promise<SystemUpgradeAttempt> {
    const runId = crypto.randomUUID();
    const nowMs = Date.now();
    const attempt: SystemUpgradeAttempt = {
      schema: 1,
      attemptId: runId,
      runId,
      deviceId: DEVICE_ID,
      operation: APT_FULL_UPGRADE_V1,
      createdAt: new Date(nowMs).toISOString(),
      expiresAt: new Date(nowMs + 3_600_000).toISOString(),
      ...overrides,
    };
    await this.send(attempt);
    return attempt;
  }

  /** Writes an intent again. */
  async send(attempt: SystemUpgradeAttempt): Promise<void> {
    const bucket = await this.lab.fleet.bus.bucket(BUCKETS.systemUpgradeIntent);
    const key = systemUpgradeKey(DEVICE_ID, attempt.runId);
    await bucket.put(key, new TextEncoder().encode(JSON.stringify(attempt)));
  }

  /** The status that the device has published of a run, or null. */
  async status({ runId }: SystemUpgradeAttempt): Promise<SystemUpgradeStatus | null> {
    try {
      const bucket = await this.lab.fleet.bus.bucket(BUCKETS.systemUpgradeStatus);
      const entry = await bucket.get(systemUpgradeKey(DEVICE_ID, runId));
      return entry === null ? null : decodeBytes(systemUpgradeStatus, entry.value, SYSTEM_STATUS_MAX_BYTES);
    } catch (error) {
      if (isFleetError(error) && error.retry === "transient") return null;
      throw error;
    }
  }

  /** Waits until the updater has a run in a phase. */
  async inPhase(
    { runId }: SystemUpgradeAttempt,
    phase: string,
    timeoutMs = 90_000 * this.lab.kind.patience,
  ): Promise<void> {
    await waitUntil(
      `the phase ${phase}`,
      async () => {
        const status = (await this.lab.state())?.systemUpgrade;
        if (status?.runId !== runId) return false;
        if (status.phase !== phase && isTerminalSystemPhase(status.phase)) {
          throw new Error(`the run is ${status.phase} ${status.reason}: ${status.error}`);
        }
        return status.phase === phase;
      },
      timeoutMs,
      this.lab.kind.quickLookIntervalMs,
    );
  }

  /** Waits until the device has gone down for the reboot of a run, and fails as soon as that run does. */
  async goesDown(attempt: SystemUpgradeAttempt): Promise<void> {
    const { device, kind } = this.lab;
    const isDown = async () => {
      const { phase, reason, error } = await this.status(attempt) ?? {};
      assert(phase !== "failed", `the run failed with ${reason}: ${error}`);
      return !device.isOn;
    };
    await waitUntil("the device to go down", isDown, 120_000 * kind.patience, kind.lookIntervalMs);
  }

  /** Switches the device on again once it has gone down for its reboot. */
  async reboots(): Promise<void> {
    await waitUntil("the device to go down", () => !this.lab.device.isOn, 120_000 * this.lab.kind.patience);
    await this.lab.device.boot();
  }

  /**
   * Waits for the published end of a run, with its first heartbeat where it succeeded, and checks it.
   *
   * @param attempt The run
   * @param expected Phase and reason, such as `failed DiskFull`
   */
  async ended(
    attempt: SystemUpgradeAttempt,
    expected: string,
    timeoutMs = 180_000 * this.lab.kind.patience,
  ): Promise<SystemUpgradeStatus> {
    const status = await waitUntil(
      `the end of the run`,
      async () => {
        const now = await this.status(attempt);
        if (now === null || !isTerminalSystemPhase(now.phase)) return null;
        return now.phase === "failed" || now.firstHeartbeat !== undefined ? now : null;
      },
      timeoutMs,
      this.lab.kind.lookIntervalMs,
    );
    const { phase, reason, error, failedCommand } = status;
    assertEquals(`${phase} ${reason}`, expected, `${error}\n${failedCommand?.lastLines?.join("\n")}`);
    return status;
  }

  /** A whole run that upgrades and reboots. */
  async upgrades(attempt: SystemUpgradeAttempt): Promise<SystemUpgradeStatus> {
    await this.goesDown(attempt);
    await this.lab.device.boot();
    const status = await this.ended(attempt, "succeeded Upgraded");
    const { bootIdBefore, bootIdAfter } = status.summary ?? {};
    assert(bootIdAfter !== undefined && bootIdBefore !== bootIdAfter, "the same boot");
    assertEquals(status.firstHeartbeat?.bootId, bootIdAfter);
    await this.settles();
    return status;
  }

  /** Waits until dpkg has nothing left to finish. Right after a run, it may be removing old kernels. */
  async settles(): Promise<void> {
    const { device, kind } = this.lab;
    const isClean = async () => await device.sh("dpkg --audit") === "";
    await waitUntil("dpkg to have nothing to finish", isClean, 30_000 * kind.patience, kind.lookIntervalMs);
  }

  /** Installed version of a package; empty when it is not installed. */
  async version(name: string): Promise<string> {
    return (await this.lab.device.exec(["dpkg-query", "-W", "-f", "${Version}", name])).stdout;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.repository[Symbol.asyncDispose]();
  }
}

/**
 * Runs a story on a device that gets its packages from one repository.
 *
 * @param lab The fleet
 * @param packages What is installed first
 * @param story The story
 */
export async function withApt(
  lab: LabFleet,
  packages: readonly LabPackage[],
  story: (apt: AptLab) => Promise<void>,
): Promise<void> {
  await using apt = await AptLab.start(lab, ...packages);
  await story(apt);
}
