/**
 * Publishes the `device-info` document. It holds fixed facts such as the kernel release, what the updater can do, and
 * how far the agent's startup has got. It is republished when it changes or NATS has lost it.
 *
 * @module
 */
import { deviceKey } from "../../contracts/buckets.ts";
import { BUILD_FORM, BUILD_VERSION } from "../../contracts/core/build_info.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { defined } from "../../contracts/core/defined.ts";
import { DEVICE_SCHEMA, type DeviceInfo, deviceInfo } from "../../contracts/devices/device.ts";
import { type Architecture, architecture } from "../../contracts/core/formats.ts";
import type { Inventory } from "../../contracts/devices/inventory.ts";
import { DEVICE_DOCUMENT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { RELEASE_NUMBER } from "../../contracts/core/release_number.ts";
import type { ReadinessStep } from "../../contracts/devices/readiness.ts";
import type { StoredInfo } from "../../contracts/devices/server_rewind.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { readSystemFile, shortLine } from "../../lib/system_files.ts";
import { kernelBootId } from "../../lib/systemd/boot_id.ts";
import type { Metering } from "./metering.ts";
import { OwnDocument } from "./own_document.ts";
import type { Rereads } from "./rereads.ts";
import type { CountReport, RewindGuard } from "./rewind_guard.ts";

export interface DeviceFacts {
  readonly version: string;
  readonly form: DeviceInfo["form"];
  readonly arch: Architecture;
  readonly os: DeviceInfo["os"];
  /** The kernel's host name when the agent started. */
  readonly hostName?: string;
  /** The output of `uname -v`. */
  readonly kernelBuild?: string;
  readonly bootId: string;
}

export function parseOsRelease(text: string): { readonly name: string; readonly version: string } {
  const value = (key: string): string | undefined => {
    const line = new RegExp(`^${key}=(?:"([^"\\n]*)"|'([^'\\n]*)'|([^\\s"']*))[ \\t]*$`, "m").exec(text);
    return line?.[1] ?? line?.[2] ?? line?.[3];
  };
  return { name: shortLine(value("ID") ?? value("NAME") ?? "linux"), version: shortLine(value("VERSION_ID") ?? "") };
}

/**
 * Reads the host name, kernel release and kernel build from `uname`. The runtime's own call would read the release from
 * `/proc/sys`, which the systemd unit hides.
 */
async function kernelNames(): Promise<string[]> {
  try {
    const { stdout } = await new Deno.Command("/bin/uname", { args: ["-nrv"], clearEnv: true, stderr: "null" })
      .output();
    // The output is `HOST RELEASE #BUILD`. Split at the `#` first, because the host name may be empty or contain
    // spaces.
    const [names = "", build = ""] = new TextDecoder().decode(stdout).split(" #");
    return [...names.split(/ (?=\S+\s*$)/), `#${build}`].map(shortLine);
  } catch {
    return [];
  }
}

function form(): DeviceInfo["form"] {
  return BUILD_FORM === "compiled" || BUILD_FORM === "script" ? BUILD_FORM : "source";
}

/** The boot ID in the kernel's format (systemd's `%b` omits the dashes), or `unknown` if it is empty. */
export function normalBootId(text: string): string {
  const id = shortLine(kernelBootId(text));
  return id === "" ? "unknown" : id;
}

/**
 * Reads the facts that do not change while the agent runs.
 *
 * @param bootId The boot ID, if the agent was given it at startup. Otherwise it is read from `/proc`, which works only
 * if Deno runs with all permissions
 * @throws {FleetError} `E_DECODE` on an unsupported architecture
 */
export async function readDeviceFacts(bootId?: string): Promise<DeviceFacts> {
  const [hostName = "", kernel = "", kernelBuild = ""] = await kernelNames();
  return {
    version: BUILD_VERSION,
    form: form(),
    arch: architecture(Deno.build.arch, "arch"),
    os: { ...parseOsRelease(readSystemFile("/etc/os-release")), kernel },
    hostName,
    kernelBuild,
    bootId: normalBootId(bootId ?? readSystemFile("/proc/sys/kernel/random/boot_id")),
  };
}

/** The parts of the device info that can change. */
interface DeviceInfoState {
  readonly step: ReadinessStep;
  readonly blocked?: string | undefined;
  readonly updater?: DeviceInfo["updater"];
  readonly workloads?: DeviceInfo["workloads"];
  /** The facts about the machine (its inventory) that the agent has read itself. */
  readonly inventory?: Inventory;
  /** The facts about the machine (its inventory) that the updater has read. */
  readonly machine?: Inventory | undefined;
  readonly hold?: DeviceInfo["hold"];
  readonly support?: DeviceInfo["support"];
  readonly serverMove?: number | undefined;
  readonly serverTrust?: DeviceInfo["serverTrust"];
  readonly binarySha256?: string | undefined;
}

interface DeviceInfoOptions {
  readonly deviceId: string;
  readonly facts: DeviceFacts;
  readonly bucket: KvBucket;
  readonly servesLogs?: boolean;
  readonly metering?: Metering;
  readonly clock: Clock;
  readonly rereads: Rereads;
  readonly guard: Pick<RewindGuard, "publish">;
  /** Called when a reread shows that NATS has lost the device info, or has gone back to an older copy. */
  readonly onLost?: () => void;
}

export class DeviceInfoPublisher {
  readonly #options: DeviceInfoOptions;
  readonly #document: OwnDocument<DeviceInfo>;
  readonly #startedAt: string;
  #state: DeviceInfoState = { step: "device-info" };

  constructor(options: DeviceInfoOptions) {
    const { bucket, clock, deviceId, onLost, rereads } = options;
    this.#options = options;
    this.#startedAt = new Date(clock.nowMs()).toISOString();
    this.#document = new OwnDocument({
      bucket,
      key: deviceKey(deviceId),
      decoder: deviceInfo,
      maxBytes: DEVICE_DOCUMENT_MAX_BYTES,
      rereads,
      onLost,
      clock,
    });
  }

  invalidate(): void {
    this.#document.invalidate();
  }

  /**
   * Publishes the device info if it changed. After a write conflict the next call tries again.
   *
   * @throws {FleetError} `E_BUS_*`
   */
  async publish(state: DeviceInfoState): Promise<void> {
    this.#state = state;
    await this.publishAgain();
  }

  /** Publishes the state of the last {@link publish} with the guard's current count. @throws {FleetError} `E_BUS_*` */
  async publishAgain(): Promise<void> {
    let present: DeviceInfo | null = null;
    await this.#options.guard.publish({
      read: async () => this.#withRevision(present = await this.#document.read()),
      write: async (report) => {
        const stored = this.#withRevision(await this.#write(present, { ...this.#state, ...report }));
        // Keep looking at the server, because its newer data may come back.
        if (report.serverWentBack) this.invalidate();
        return stored;
      },
    });
  }

  #withRevision(info: DeviceInfo | null): StoredInfo | null {
    return info && { ...info, revision: this.#document.revision ?? 0 };
  }

  /** @returns the document that the server now has, or null on a conflict */
  async #write(
    present: DeviceInfo | null,
    { machine, ...state }: DeviceInfoState & CountReport,
  ): Promise<DeviceInfo | null> {
    this.#options.metering?.resume(present?.metered);
    // `hold` says whether the device is on hold, and comes from the updater. After an agent restart, keep the published
    // value until the updater answers.
    const hold = state.hold ?? (state.updater === undefined ? present?.hold : undefined);
    // Some inventory fields come from the updater. Keep their published values until it answers. Otherwise every agent
    // start would remove and then restore those fields, which rewrites the Device's status twice.
    const { hostName: _hostName, timeZone: _timeZone, ...earlier } = present?.inventory ?? {};
    const inventory = { ...state.updater === undefined && earlier, ...machine, ...state.inventory };
    const info = this.#buildInfo({ ...state, hold, inventory }, present?.updatedAt ?? "");
    if (present !== null && canonicalJson(present) === canonicalJson(info)) return present;
    const next = { ...info, updatedAt: new Date(this.#options.clock.nowMs()).toISOString() };
    return await this.#document.replace(next) ? next : null;
  }

  #buildInfo({ step, ...optional }: DeviceInfoState, updatedAt: string): DeviceInfo {
    const { deviceId, facts } = this.#options;
    return {
      schema: DEVICE_SCHEMA,
      deviceId,
      agentVersion: facts.version,
      releaseNumber: RELEASE_NUMBER,
      form: facts.form,
      arch: facts.arch,
      os: facts.os,
      step,
      ...defined({ ...optional, metered: this.#options.metering?.isOn }),
      logs: this.#options.servesLogs ?? false,
      ...this.#options.servesLogs ? { hostLogs: true } : {},
      restart: optional.workloads?.enabled ?? false,
      ...optional.workloads?.enabled ? { recreate: true } : {},
      usage: true,
      bootId: facts.bootId,
      startedAt: this.#startedAt,
      updatedAt,
    };
  }
}
