import { assertRejected, assertStrictDecoder } from "../../testing/assert/strict_decoder.ts";
import { beat, HELD_BACK_TRIAL, HELD_SETTINGS, info } from "../../testing/samples/fleet_documents.ts";
import { TILL_INVENTORY } from "../../testing/samples/inventory.ts";
import { deviceInfo, heartbeat } from "./device.ts";
import { CAPABILITIES_MAX, MOUNT_PATH_MAX_CHARS, MOUNTS_MAX, SHORT_TEXT_MAX_CHARS } from "../core/limits.ts";
import { READINESS_STEPS } from "./readiness.ts";
import { pure } from "../../testing/pure.ts";

pure("a device info validates every field", () => {
  const updater = {
    ...info.updater,
    releaseNumber: 6,
    packageProblem: "it did not start",
    undoneSettings: HELD_SETTINGS,
    settingsProblem: "apply_grants failed",
    upgradeTrial: { ...HELD_BACK_TRIAL, nextTrial: "long" },
  };
  const workloads = {
    enabled: true,
    schema: 4,
    allowedDevices: ["/dev/ttyS*"],
    schemaInUse: 4,
    lowestPort: 80,
    windows: true,
    missingPackages: ["a"],
    missingFeatures: ["sharedNetwork"],
  };
  assertStrictDecoder(deviceInfo, {
    ...info,
    releaseNumber: 6,
    inventory: TILL_INVENTORY,
    workloads,
    logs: true,
    hostLogs: true,
    recreate: true,
    usage: true,
    restart: true,
    support: { exec: false, ports: [22], problem: "it is not JSON" },
    serverMove: 1,
    serverTrust: { caFile: false, authorities: ["0123456789abcdef"] },
    metered: true,
    accepted: 3,
    serverWentBack: true,
    updater,
    hold: { reason: "disk", until: info.updatedAt },
  });
});

pure("a heartbeat validates every field", () => {
  const diskUse = {
    mount: "/var",
    podmanDisk: true,
    inodesPct: 95,
    images: 1,
    volumes: 2,
    containers: 3,
    logs: 4,
    agents: 5,
    other: 6,
  };
  const machine = { diskPct: 91, diskUse, upS: 60, memMiB: 50, tempC: 81, lowMiB: 50, hotC: 81 };
  const vitals = { ...beat.vitals, ...machine, loginInClear: true };
  assertStrictDecoder(heartbeat, { ...beat, intervalMs: 900_000, vitals, blockedBy: ["podman"] });
});

pure("a device info accepts every step and form, and no others", () => {
  for (const step of READINESS_STEPS) deviceInfo({ ...info, step }, "");
  assertRejected(deviceInfo, { ...info, step: "done" }, "step");
  for (const form of ["compiled", "script", "source"]) deviceInfo({ ...info, form }, "");
  assertRejected(deviceInfo, { ...info, form: "container" }, "form");
});

pure("a device info limits its capabilities and short texts", () => {
  const capable = (count: number) => ({ ...info, updater: { ...info.updater, capabilities: Array(count).fill("c") } });
  for (const count of [0, CAPABILITIES_MAX - 1, CAPABILITIES_MAX]) deviceInfo(capable(count), "");
  assertRejected(deviceInfo, capable(CAPABILITIES_MAX + 1), "updater.capabilities");
  const kernel = (chars: number) => ({ ...info, os: { ...info.os, kernel: "k".repeat(chars) } });
  for (const chars of [0, SHORT_TEXT_MAX_CHARS - 1, SHORT_TEXT_MAX_CHARS]) deviceInfo(kernel(chars), "");
  assertRejected(deviceInfo, kernel(SHORT_TEXT_MAX_CHARS + 1), "os.kernel");
});

pure("a heartbeat limits its mount points", () => {
  const mounts = (count: number) => {
    const freeBytes = Object.fromEntries(Array.from({ length: count }, (_, index) => [`/m${index}`, 1]));
    return { ...beat, vitals: { ...beat.vitals, freeBytes } };
  };
  for (const count of [0, MOUNTS_MAX - 1, MOUNTS_MAX]) heartbeat(mounts(count), "");
  assertRejected(heartbeat, mounts(MOUNTS_MAX + 1), "vitals.freeBytes");
  const mount = (path: string) => ({ ...beat, vitals: { freeBytes: { [path]: 1 } } });
  for (const chars of [MOUNT_PATH_MAX_CHARS - 1, MOUNT_PATH_MAX_CHARS]) heartbeat(mount("/".padEnd(chars, "m")), "");
  const long = "/".padEnd(MOUNT_PATH_MAX_CHARS + 1, "m");
  assertRejected(heartbeat, mount(long), `vitals.freeBytes.${long.slice(0, 64)}`);
  assertRejected(heartbeat, mount("usr"), "vitals.freeBytes.usr");
  assertRejected(heartbeat, mount("/a b"), 'vitals.freeBytes."/a b"');
});

pure("a heartbeat limits its numbers", () => {
  for (const sequence of [1, Number.MAX_SAFE_INTEGER]) heartbeat({ ...beat, sequence }, "");
  for (const sequence of [0, Number.MAX_SAFE_INTEGER + 1]) assertRejected(heartbeat, { ...beat, sequence }, "sequence");
  const skew = (clockSkewMs: number) => ({ ...beat, vitals: { ...beat.vitals, clockSkewMs } });
  for (const value of [Number.MIN_SAFE_INTEGER, 0, Number.MAX_SAFE_INTEGER]) heartbeat(skew(value), "");
  for (const value of [Number.MIN_SAFE_INTEGER - 1, 0.5]) assertRejected(heartbeat, skew(value), "vitals.clockSkewMs");
});
