import { assertEquals, assertThrows } from "@std/assert";
import type { Device, DeviceSpec, Liveness } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { type DeviceRecords, planHandover, successorKeys } from "./handover.ts";
import type { KeyRecord, Stored } from "./records.ts";
import { HANDOVER_REASON } from "./revocations.ts";

const [EARLY, LATE] = ["2026-01-01T00:00:00.000Z", "2026-02-01T00:00:00.000Z"];

function key(deviceId: string, since: string, changes: Partial<KeyRecord> = {}): Stored<KeyRecord> {
  const record: KeyRecord = { fleetId: "", tokenId: "", deviceId, since, state: "admitted", ...changes };
  return { name: `${deviceId} ${since}`, record, revision: 1 };
}

function device(spec: Partial<DeviceSpec>, liveness: Liveness = "Lost"): Device {
  return { spec: { groups: ["pumps"], ...spec }, status: { liveness } } as Device;
}

const OLD: DeviceRecords = { id: "old", device: device({}), keys: [key("old", EARLY)], revocation: undefined };
const NEW: DeviceRecords = {
  id: "new",
  device: device({ groups: ["dock"] }),
  keys: [key("new", LATE)],
  revocation: undefined,
};

function plan(oldChanges: Partial<DeviceRecords>, newChanges: Partial<DeviceRecords>) {
  const [old, fresh] = [{ ...OLD, ...oldChanges }, { ...NEW, ...newChanges }];
  const [successor] = successorKeys(old, fresh);
  return successor && planHandover(old, fresh, successor, ["dock"]);
}

Deno.test("a handover is refused if the names look mistaken, or the old login would stay valid", () => {
  const revocation = { revokedAt: LATE };
  const cases: [string, Partial<DeviceRecords>, Partial<DeviceRecords>][] = [
    ["did you mean 'fleetctl device replace new old", { keys: [key("old", LATE)] }, { keys: [key("new", EARLY)] }],
    ["in use in group core", {}, { device: device({ groups: ["core"] }) }],
    ["new is revoked", {}, { revocation }],
    ["new is retired", {}, { device: device({ retired: { at: LATE } }) }],
    ["already replaced by other", { device: device({ retired: { at: LATE, replacedBy: "other" } }) }, {}],
    ["it has no key", { keys: [], revocation }, {}],
    ["several keys", {}, { keys: [key("new", EARLY), key("new", LATE)] }],
  ];
  for (const [problem, old, fresh] of cases) assertThrows(() => plan(old, fresh), FleetError, problem);
});

Deno.test("a spare that joined earlier may take the name of a device that is offline", () => {
  const spare = { keys: [key("new", EARLY)], device: device({ groups: [] }, "Online") };
  assertEquals(plan({ keys: [key("old", LATE)] }, spare)?.isDone, false);
});

Deno.test("the revocation of an interrupted handover does not make the device a revoked one", () => {
  assertEquals(plan({ revocation: { revokedAt: LATE, reason: HANDOVER_REASON } }, {})?.revokedAt, undefined);
  assertEquals(plan({ revocation: { revokedAt: LATE } }, {})?.revokedAt, LATE);
});

Deno.test("a replaced key never gets a name again, and a finished handover is recognized", () => {
  assertEquals(plan({}, { keys: [key("new", LATE, { state: "revoked", replacedAt: LATE })] }), undefined);
  assertEquals(plan({ keys: [key("old", LATE, { formerId: "new" })] }, { keys: [] })?.isDone, true);
});
