/**
 * Every field that a device reports, from inside the agent's real sandbox, compared with what root sees on the device.
 *
 * @module
 */
import { assert, assertAlmostEquals, assertEquals, assertMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../../contracts/deployments/entry_schema.ts";
import { DEVICE_SCHEMA, type DeviceInfo, type Heartbeat } from "../../../contracts/devices/device.ts";
import type { BinaryForm } from "../../../contracts/core/formats.ts";
import { RELEASE_NUMBER } from "../../../contracts/core/release_number.ts";
import { REBOOT_REQUEST, REBOOT_V1 } from "../../../contracts/updater/reboot.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { AGENT, DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import type { Scenario } from "../scenario.ts";

/** A check for each field, so that a field that is added to a document does not compile until it has one. */
type Checks<Document> = { readonly [Field in keyof Required<Document>]: (value: Document[Field]) => unknown };

async function check<Document extends object>(document: Document | undefined, checks: Checks<Document>): Promise<void> {
  assert(document !== undefined, `no ${Object.keys(checks)}`);
  assertEquals(Object.keys(document).filter((field) => !(field in checks)), [], "fields without a check");
  for (const field of Object.keys(checks) as (keyof Document & string)[]) {
    try {
      await checks[field](document[field]);
    } catch (cause) {
      throw new Error(`${field} is wrong: ${JSON.stringify(document[field])}`, { cause });
    }
  }
}

const MIB = 1 << 20;
const HOUR_MS = 3_600_000;
const is = (expected: unknown) => (value: unknown) => assertEquals(value, expected);
const near = (expected: number, within: number) => (value = NaN) => assertAlmostEquals(value, expected, within);
const isRecent = (instant: string) => near(Date.now(), HOUR_MS)(Date.parse(instant));

async function checkInfo(lab: LabFleet, info: DeviceInfo, form: BinaryForm, bootId: string): Promise<void> {
  const { device, paths } = lab;
  const prints = (script: string) => async (value: unknown) => assertEquals(value, await device.sh(script));
  const state = await lab.state();
  await check(info, {
    schema: is(DEVICE_SCHEMA),
    deviceId: is(DEVICE_ID),
    agentVersion: is("1.0.0"),
    releaseNumber: is(RELEASE_NUMBER),
    form: is(form),
    arch: prints("uname -m"),
    os: (os) =>
      check(os, {
        name: prints(". /etc/os-release; echo $ID"),
        version: prints(". /etc/os-release; echo $VERSION_ID"),
        kernel: prints("cat /proc/sys/kernel/osrelease"),
      }),
    updater: (updater) =>
      check(updater, {
        version: is("1.0.0"),
        releaseNumber: is(RELEASE_NUMBER),
        // The agent renames the capability that needs both programs.
        capabilities: is(state?.capabilities.map((name) => name === REBOOT_REQUEST ? REBOOT_V1 : name)),
        // The `package-` scenarios cause one.
        packageProblem: is(undefined),
        // The scenario `settings-trial` causes the first of these.
        undoneSettings: is(undefined),
        settingsProblem: is(undefined),
        upgradeTrial: is(undefined),
      }),
    serverMove: is(0),
    serverTrust: is(undefined),
    metered: is(false),
    accepted: (count = 0) => assert(count >= 1),
    serverWentBack: is(undefined),
    workloads: (workloads) =>
      check(workloads, {
        enabled: is(true),
        schema: is(DESIRED_ENTRY_SCHEMA_NEWEST),
        schemaInUse: is(undefined),
        windows: is(true),
        allowedDevices: is(undefined),
        lowestPort: is(1_024),
        missingPackages: is(undefined),
        missingFeatures: async (features) => {
          // A device has only the controllers that the lab's machine hands down, and Podman may be set up to use none.
          const isLacking = await device.sh(
            `file=/sys/fs/cgroup/cgroup.controllers; [ -f $file ] && ! grep -qw memory $file &&
            ! grep -qs cgroupfs /etc/containers/containers.conf && echo yes || echo no`,
          );
          assertEquals(features?.includes("limits.memoryMiB") ?? false, isLacking === "yes");
          assertEquals(features?.includes("init") ?? false, false);
        },
      }),
    async inventory(inventory) {
      assertEquals(inventory?.hostName, await device.sh("cat /etc/hostname 2>/dev/null || uname -n"));
      // The updater reads the memory, so this also shows that its part arrives.
      const memoryKib = Number(await device.sh("awk '/^MemTotal/ { print $2 }' /proc/meminfo"));
      near(1_024 * memoryKib, 64 * MIB)(inventory?.memoryBytes);
    },
    logs: is(true),
    hostLogs: is(true),
    support: is({ exec: false, ports: [] }),
    restart: is(true),
    recreate: is(true),
    usage: is(true),
    binarySha256: prints(`sha256sum <${paths.agentLink} | cut -c 1-64`),
    hold: (hold) => assertEquals([hold, hold?.reason], [state?.hold, "inventory"]),
    step: is("ready"),
    blocked: (blocked) => assertMatch(blocked ?? "", /^link: /),
    bootId: is(bootId),
    startedAt: isRecent,
    updatedAt: isRecent,
  });
}

async function checkVitals({ device, kind, paths }: LabFleet, vitals: Heartbeat["vitals"]): Promise<void> {
  const numberFrom = async (script: string) => Number(await device.sh(script));
  await check(vitals, {
    async freeBytes(free) {
      assertEquals(Object.keys(free).sort(), ["/boot", "/boot/firmware", "/usr", "/var"]);
      for (const [path, bytes] of Object.entries(free)) {
        near(await numberFrom(`df -B1 --output=avail ${path} | tail -n 1`), bytes / 10)(bytes);
      }
    },
    binariesBytes: is(await numberFrom(`cat ${paths.binariesDirectory}/* | wc -c`)),
    clockSkewMs: near(0, 60_000),
    restarts: (starts) => assert(starts !== undefined && starts >= 1, `${starts} starts`),
    // A password does not expire.
    credentialsExpireAt: is(undefined),
    async rssBytes(bytes) {
      const pid = await device.property(AGENT, "MainPID");
      near(1_024 * await numberFrom(`awk '/^VmRSS/ { print $2 }' /proc/${pid}/status`), 30 * MIB)(bytes);
    },
    diskPct: near(await numberFrom("df --output=pcent /usr /var | tr -dc '0-9\\n' | sort -n | tail -n 1"), 1),
    // Only an occasional heartbeat of a nearly full disk has it.
    diskUse: (use) => assert(use === undefined || (vitals.diskPct ?? 0) > 90),
    async upS(seconds) {
      const isContainer = await device.sh("cat /run/systemd/container 2>/dev/null || true") !== "";
      (isContainer ? is(undefined) : near(await numberFrom("cut -d ' ' -f 1 /proc/uptime"), 120))(seconds);
    },
    async memMiB(available) {
      const expected = await numberFrom("awk '/^MemAvailable/ { print $2 / 1024 }' /proc/meminfo");
      near(expected, expected / 2)(available);
    },
    // Few of the lab's machines have a sensor.
    tempC: (degrees = 20) => assert(degrees > 0 && degrees < 110),
    lowMiB: is(undefined),
    hotC: is(undefined),
    // The lab's NATS has no TLS.
    loginInClear: is(kind.hostAddress === "127.0.0.1" ? undefined : true),
  });
}

function reportedFields(form: BinaryForm): Scenario {
  return {
    name: `${form === "compiled" ? "compiled-" : ""}reported-fields`,
    title: "every field of the device info and the heartbeat is what root sees on the device",
    options: { form, setupOptions: "--podman" },
    inShort: form === "script",
    async run(lab) {
      const { device, paths } = lab;
      // Gives the optional fields a value.
      await device.sh(`
        mkdir -p /boot/firmware && mount -t tmpfs -o size=32M lab /boot/firmware
        fleet-updater hold --reason inventory
        cp ${paths.agentLink} /opt/unmanaged && ln -sfn /opt/unmanaged ${paths.agentLink}`);
      const { attemptId } = await lab.release({ version: "2.0.0" });
      const [info, beat] = await waitUntil("the reports", async () => {
        const [info, beat] = [await lab.document(BUCKETS.deviceInfo), await lab.heartbeat()];
        if (!["binarySha256", "inventory", "link:"].every((word) => info.includes(word))) return null;
        return beat.includes(attemptId) ? [JSON.parse(info), JSON.parse(beat)] : null;
      }, 60_000 * lab.kind.patience);
      const bootId = await device.sh("cat /proc/sys/kernel/random/boot_id");
      await checkInfo(lab, info, form, bootId);
      await check<Heartbeat>(beat, {
        schema: is(DEVICE_SCHEMA),
        deviceId: is(DEVICE_ID),
        agentVersion: is("1.0.0"),
        bootId: is(bootId),
        sequence: (sequence) => assert(sequence >= 1),
        at: isRecent,
        intervalMs: is(undefined),
        uptimeMs: near(Date.parse(beat.at) - Date.parse(info.startedAt), 10_000),
        vitals: (vitals) => checkVitals(lab, vitals),
        deferred: (deferred) => check(deferred, { attemptId: is(attemptId), reason: is("OnHold"), since: isRecent }),
        blocked: is(info.blocked),
        blockedBy: is(["link"]),
      });
    },
  };
}

/** What devices report. */
export const REPORTED_FIELDS: readonly Scenario[] = [reportedFields("script"), reportedFields("compiled")];
