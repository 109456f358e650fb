/**
 * Reads the state of the control plane: the alarms that `fleet-operator` has raised, and the problems that a client can
 * detect even if `fleet-operator` is not running.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { accepts } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { deviceId } from "../../contracts/core/formats.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import type { Bus, RestoreHold } from "../../lib/bus/port.ts";
import { readRestoreHold } from "../../lib/bus/admin/restore_hold.ts";
import { decodeEntry } from "../ports/fleet_access.ts";
import { isSameStore, type ResourceOf, type ResourceStore } from "../ports/resource_store.ts";
import {
  ALARM_DECODERS,
  ALARM_NAMES_MAX,
  ALARM_VALID_MS,
  alarmKey,
  type AlarmOf,
  type Alarms,
  type AlarmTopic,
  type ControlPlane,
  type Missing,
} from "../ports/alarms.ts";
import { readStoreOfFleet } from "./open_store.ts";

export interface ControlPlaneSources {
  readonly bus: Bus;
  readonly store: ResourceStore;
  readonly nowMs: () => number;
  /**
   * Asks NATS whether a restore hold is set, which stops the operator from writing after a restore. Resolves to
   * undefined if this user lacks permission to ask.
   */
  readonly readRestoreHold?: (() => Promise<RestoreHold | undefined>) | undefined;
}

/** The time that `fleet-operator` gets to create a new device's resource before it counts as missing, in ms. */
const REGISTRATION_MS = 5_000;

/**
 * Reads the operators' alarms, and adds the problems that the client can detect itself.
 *
 * @param hasDevices Whether the caller has found any device in the store
 */
export async function readControlPlane(sources: ControlPlaneSources, hasDevices: boolean): Promise<ControlPlane> {
  const { bus, nowMs, store } = sources;
  // Alarms are stored in the heartbeat bucket, which can be missing after NATS restarts, until the operator recreates
  // it. Treat that as no alarms.
  const alarms = await readAlarms(bus, nowMs()).catch(ifNoBucket<Alarms>({}));
  const hold = await sources.readRestoreHold?.() ?? alarms.hold?.hold ?? "none";
  const active = await readStoreOfFleet(bus, store.id).catch(ifNoBucket(store.id));
  return {
    ...alarms,
    hold: hold === "none" ? undefined : { hold },
    wrongStore: isSameStore(active, store.id) ? undefined : { own: store.id, active },
    lost: alarms.lost && await isStillLost(store, alarms.lost) ? alarms.lost : undefined,
    unregistered: hasDevices ? undefined : await unregisteredDevices(sources).catch(ifNoBucket(undefined)),
  };
}

/**
 * Reads the alarm of one topic. Undefined if there is none, it has expired, or it is in a form that this version does
 * not know.
 */
export async function readAlarm<T extends AlarmTopic>(
  bus: Pick<Bus, "bucket">,
  topic: T,
  brokerNowMs: number,
): Promise<AlarmOf[T] | undefined> {
  const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
  const alarm = decodeEntry(await bucket.get(alarmKey(topic)), ALARM_DECODERS[topic], documentMaxBytes(bucket.name));
  if (alarm.kind !== "value") return undefined;
  // `Math.abs` also expires alarms dated far in the future, which are left over when the NATS server's clock is set
  // back.
  return Math.abs(brokerNowMs - alarm.receivedAtMs) < ALARM_VALID_MS ? alarm.value : undefined;
}

async function readAlarms(bus: Pick<Bus, "bucket">, brokerNowMs: number): Promise<Alarms> {
  const topics = Object.keys(ALARM_DECODERS) as AlarmTopic[];
  // Opening a bucket takes a request, so all topics share one.
  const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
  const opened = { bucket: () => Promise.resolve(bucket) };
  const alarms = await Promise.all(topics.map(async (topic) => [topic, await readAlarm(opened, topic, brokerNowMs)]));
  return Object.fromEntries(alarms);
}

/**
 * Returns a function that asks NATS whether a restore hold is set, which stops the operator from writing after a
 * restore. The function works even if no operator is running. Read-only users lack permission to ask, and get
 * undefined.
 */
export function restoreHoldReader(core: BusCore): () => Promise<RestoreHold | undefined> {
  // Stop asking once permission is denied. The NATS server logs every denied request, and a dashboard would send one
  // every few seconds.
  let isDenied = false;
  return async () => {
    try {
      return isDenied ? undefined : await readRestoreHold(core);
    } catch (error) {
      if (!isFleetError(error, "E_BUS_AUTH") && !isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
      isDenied = error.code === "E_BUS_AUTH";
      return undefined;
    }
  };
}

/**
 * Whether any resource that the `lost` alarm names is still lost. The alarm stays up for some seconds after the
 * resources are restored, and an export in that time must not fail because of it.
 */
async function isStillLost(store: ResourceStore, { deployments, devices }: NonNullable<Alarms["lost"]>) {
  for (const name of devices.names) if (await isLost(store, "Device", name)) return true;
  for (const name of deployments.names) if (await isLost(store, "FleetDeployment", name)) return true;
  return false;
}

/**
 * Whether a resource has disappeared from the store. A Device without groups counts too, because the operator recreates
 * a missing Device without its groups. A malformed resource does not count.
 */
export function isLost(store: ResourceStore, kind: "Device" | "FleetDeployment", name: string): Promise<boolean> {
  return isAbsent(store, kind, name, (resource) => resource.kind === "Device" && resource.spec.groups.length === 0);
}

function isAbsent(
  store: ResourceStore,
  kind: "Device" | "FleetDeployment",
  name: string,
  countsAsAbsent = (_: ResourceOf[typeof kind]) => false,
): Promise<boolean> {
  return store.get(kind, name).then(
    (resource) => resource === null || countsAsAbsent(resource),
    (error) => isFleetError(error, "E_STORE_MALFORMED") ? false : Promise.reject(error),
  );
}

async function unregisteredDevices({ bus, nowMs, store }: ControlPlaneSources): Promise<Missing | undefined> {
  const ids = new Set<string>();
  await (await bus.bucket(BUCKETS.deviceInfo)).snapshot("*", ({ deleted, key, receivedAtMs }) => {
    if (deleted) ids.delete(key);
    else if (accepts(deviceId, key) && nowMs() - receivedAtMs >= REGISTRATION_MS) ids.add(key);
  });
  const names = [...ids].sort().slice(0, ALARM_NAMES_MAX);
  // Before reporting these devices as missing, look up the first one in the store. The caller listed the store and
  // found no devices. But that list could be out of date, and it omits unreadable resources.
  return names[0] !== undefined && await isAbsent(store, "Device", names[0]) ? { count: ids.size, names } : undefined;
}

function ifNoBucket<T>(fallback: T): (error: unknown) => T {
  return (error) => {
    if (isFleetError(error, "E_BUS_NO_BUCKET")) return fallback;
    throw error;
  };
}
