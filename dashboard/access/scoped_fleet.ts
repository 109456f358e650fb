/**
 * The part of a fleet that one access rule covers. The API and the scoped pages get nothing else, so this is the only
 * file that decides what they may see. A device outside the rule does not exist here.
 *
 * @module
 */
import { type AccessRule, coversDevice } from "../../contracts/access/access_rule.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { RestartRecord } from "../../contracts/history/restart.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { labelsMatch } from "../../contracts/resources/placement.ts";
import { absencesSection, healthSection } from "../../fleet/devices/health/machine_health.ts";
import { CONTAINER_COLUMNS, containersOf } from "../../fleet/devices/listing/containers.ts";
import { machineSection } from "../../fleet/devices/listing/inventory.ts";
import { loadLiveness } from "../../fleet/devices/listing/kind.ts";
import { deviceSearch } from "../../fleet/devices/listing/search.ts";
import { type Block, section, tableBlock } from "../../fleet/display/blocks.ts";
import { restartsSection } from "../../fleet/history/restarts.ts";
import type { FleetAccess, Listing } from "../../fleet/ports/fleet_access.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import type { ResourceRow } from "../../fleet/resources/kind.ts";
import type { DeviceSupport } from "../model/help_desk.ts";
import type { LiveFleet } from "../model/live_fleet.ts";
import { type FindingsReport, Visit } from "../model/visit.ts";
import { type DeviceSummary, summaryOf } from "./device_summary.ts";

/** Maximum length of a search, because each of its words is tried on every device. */
export const SEARCH_MAX_CHARS = 100;
/** How long the names of the devices with problems are reused, in ms for each device of the fleet, and at most. */
const TROUBLED_REUSE = { perDeviceMs: 2, maxMs: 30_000 };

export interface DeviceFilter {
  /** Only devices whose name sorts after this one. */
  readonly after?: string | undefined;
  readonly matchLabels?: Record<string, string> | undefined;
  readonly search?: string | undefined;
  readonly hasProblems?: boolean | undefined;
}

/** One device that the rule covers. */
export interface ScopedDevice {
  readonly name: string;
  summary(): Promise<DeviceSummary>;
  /** The summary, with the table of containers and the other sections of the device's page. */
  description(): Promise<{ summary: DeviceSummary; containers: Block; sections: Block[] }>;
  /**
   * The way to the device's logs, usage and restarts.
   *
   * @throws {FleetError} `E_FORBIDDEN`, `E_HELP_DESK_OFF`
   */
  support(): DeviceSupport;
  /** A store that has only this device, and only while the rule covers it. */
  readonly store: Pick<ResourceStore, "get">;
}

/** Gives the way to a device, or says why the dashboard has none for this request. */
export type SupportSource = ((device: string) => DeviceSupport) | FleetError;

export class ScopedFleet {
  /** The name of the rule. */
  readonly holder: string;
  readonly #live: LiveFleet;
  readonly #rule: AccessRule;
  readonly #support: SupportSource;

  constructor(live: LiveFleet, rule: AccessRule, support: SupportSource) {
    this.holder = rule.name;
    this.#live = live;
    this.#rule = rule;
    this.#support = rule.role === "help-desk"
      ? support
      : forbidden(`Logs, usage and restarts need the role help-desk, and ${rule.name} is a ${rule.role}`);
  }

  nowMs(): number {
    return this.#live.fleet.nowMs();
  }

  /** Whether {@link ScopedDevice.support} succeeds. */
  get canSupport(): boolean {
    return !(this.#support instanceof FleetError);
  }

  /** Why a help desk gets no logs, usage and restarts in spite of its role. */
  get supportProblem(): string | undefined {
    return this.#rule.role === "help-desk" && this.#support instanceof FleetError ? this.#support.message : undefined;
  }

  /** Lazily yields the names of the matching devices, by name or by site and host. Only `hasProblems` needs a read. */
  async find(filter: DeviceFilter, order: "name" | "site"): Promise<IteratorObject<string>> {
    const { after = "", hasProblems, matchLabels = {}, search } = filter;
    const troubled = hasProblems === undefined ? undefined : await troubledDevices(this.#live);
    const matches = deviceSearch(search?.slice(0, SEARCH_MAX_CHARS));
    const names = order === "name" ? this.#live.namesInOrder() : this.#live.namesBySiteAndHost();
    return names.values().filter((name) => {
      const device = name > after && troubled?.has(name) === hasProblems ? this.#covered(name) : undefined;
      return device !== undefined && labelsMatch({ matchLabels }, device.metadata.labels ?? {}) &&
        (!search || matches(withoutAnnotations(device)));
    });
  }

  /** Reads the documents of just these devices. */
  async summaries(names: readonly string[]): Promise<DeviceSummary[]> {
    const rows = await readRows(this.#live.fleet, names.flatMap((name) => this.#covered(name) ?? []));
    return rows.map((row) => summaryOf(row, this.nowMs()));
  }

  /** @throws {FleetError} `E_NOT_FOUND`, alike for a missing device and for one that the rule does not cover */
  device(name: string): ScopedDevice {
    const device = this.#covered(name);
    if (device === undefined) {
      const message = `There is no device named ${name}, or your access rule does not cover it`;
      throw new FleetError(message, { code: "E_NOT_FOUND" });
    }
    const { fleet } = this.#live;
    const readRow = async () => (await readRows(fleet, [device]))[0] ?? device;
    const get = async (kind: string, wanted: string) => {
      const stored = kind === "Device" && wanted === name ? await fleet.store.get(kind, name) : null;
      return stored && this.#covers(stored) ? withoutAnnotations(stored) : null;
    };
    return {
      name,
      summary: async () => summaryOf(await readRow(), this.nowMs()),
      description: async () => {
        const reads = [readRow(), fleet.heartbeat(name), fleet.restarts({ deviceId: name })] as const;
        const [row, heartbeat, restarts] = await Promise.all(reads);
        const nowMs = this.nowMs();
        return {
          summary: summaryOf(row, nowMs),
          containers: section("Containers", tableBlock(containersOf(row, nowMs), CONTAINER_COLUMNS)),
          sections: [
            healthSection({ device: row, heartbeat, nowMs }),
            machineSection(row),
            restartsSection(ownRestarts(restarts.found, device), nowMs),
            absencesSection(row),
          ],
        };
      },
      support: () => {
        if (this.#support instanceof FleetError) throw this.#support;
        return this.#support(name);
      },
      store: { get: get as ResourceStore["get"] },
    };
  }

  /** @throws {FleetError} `E_FORBIDDEN` unless the rule is for all devices */
  async status(): Promise<FindingsReport> {
    if (!this.#rule.allDevices) throw forbidden("The fleet's status needs an access rule for all devices");
    const visit = new Visit(this.#live, new URL("about:blank"), false);
    const report = await visit.report();
    return { ...report, isComplete: report.isComplete && visit.notes.size === 0 };
  }

  #covers({ metadata }: Device): boolean {
    return coversDevice(this.#rule, metadata.labels ?? {});
  }

  #covered(name: string): Device | undefined {
    const device = this.#live.view.devices.get(name);
    return device && this.#covers(device) ? device : undefined;
  }
}

function forbidden(message: string): FleetError {
  return new FleetError(message, { code: "E_FORBIDDEN" });
}

/** Annotations can tell of other devices, such as the one that this device has replaced. */
function withoutAnnotations(device: Device): Device {
  return { ...device, metadata: { ...device.metadata, annotations: {} } };
}

/**
 * Leaves out the restarts of an earlier device with the same name, and each failure's message, in which Podman could
 * quote a variable.
 */
function ownRestarts(records: readonly RestartRecord[], { metadata }: Device): RestartRecord[] {
  return records.filter(({ at }) => Date.parse(at) >= Date.parse(metadata.creationTimestamp))
    .map(({ message: _message, ...record }) => record);
}

/** An answer that lacked heartbeats or reports would make a fleet in trouble look well. */
function complete<T>(listing: Listing<T>): Listing<T> {
  if (listing.problem !== undefined) throw new FleetError(listing.problem, { code: "E_BUS_NO_BUCKET" });
  return listing;
}

/** Adds their reports to devices, and judges their liveness by their heartbeats. */
async function readRows(fleet: FleetAccess, devices: readonly Device[]): Promise<ResourceRow<Device>[]> {
  const { found } = complete(await fleet.deploymentStatuses(devices.map(({ metadata }) => metadata.name)));
  const heartbeatTimes = (names: readonly string[]) => fleet.heartbeatTimes(names).then(complete);
  const { rows } = await loadLiveness(devices, { heartbeatTimes, nowMs: fleet.nowMs });
  return rows.map((row) => {
    const deployments = found.get(row.metadata.name);
    if (row.heartbeatAtMs !== undefined || row.status?.liveness !== "Online") return { ...row, deployments };
    // A restart of NATS erases the heartbeats. Without an operator, a dead device would then stay online for ever.
    const status = { ...row.status, liveness: "Unknown", livenessSince: instantAt(fleet.nowMs()) } as const;
    return { ...row, status, deployments };
  });
}

/** The names of the whole fleet's devices that have problems. All rules share this read. */
async function troubledDevices({ fleet, reads, view }: LiveFleet): Promise<ReadonlySet<string>> {
  const minMs = Math.min(TROUBLED_REUSE.maxMs, TROUBLED_REUSE.perDeviceMs * view.devices.size);
  const { problem, value } = await reads.getCurrent("troubled devices", async () => {
    const rows = await readRows(fleet, [...view.devices.values()]);
    const nowMs = fleet.nowMs();
    return new Set(
      rows.filter((row) => summaryOf(row, nowMs).problems.length > 0).map(({ metadata }) => metadata.name),
    );
  }, { minMs });
  if (value !== undefined && problem === undefined) return value;
  throw new FleetError("Cannot tell which devices have problems: their reports cannot be read now", {
    code: "E_NOT_READY",
  });
}
