/**
 * What root grants to containers, on a device where the kernel and rootless Podman have the last word.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { deviceSecretKey } from "../../../contracts/containers/secrets.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { AGENT, DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { importAppImage } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const STICK = "/dev/serial/by-id/usb-stick";
/** Two nodes that read like `/dev/zero`, closed to all but root and `dialout`. */
const STAND_INS = `c /dev/ttyUSB0 0660 root dialout - 1:5
c /dev/ttyUSB1 0660 root dialout - 1:5
L ${STICK} - - - - ../../ttyUSB0
`;
/** Serves how many bytes it could read from the stick, and its secret in both forms. */
const SERVER =
  `echo $(/bin/busybox head -c 3 /dev/stick | /bin/busybox wc -c) $KEY $(cat /run/secrets/key) >/dev/shm/seen
  /bin/busybox httpd -p 8080 -h /dev/shm; trap 'exit 0' TERM; while :; do sleep 1; done`;

function entry(source: string, generation: number) {
  const app = containerOf("app", {
    command: ["/bin/sh", "-c", SERVER],
    user: "1000:1000",
    ports: [{ hostPort: 80, containerPort: 8080 }],
    devices: [{ source, target: "/dev/stick" }],
    secrets: [{ name: "key" }, { name: "key", env: "KEY" }],
    stopTimeoutSeconds: 2,
  });
  return { ...entryDocument(1, [app], generation), schema: 4, values: { secrets: { key: "a1" } } };
}

async function assertServed({ device }: LabFleet): Promise<void> {
  const served = async () =>
    (await device.exec(["curl", "-sf", "-m", "5", "http://127.0.0.1/seen"])).stdout.trim() || undefined;
  assertEquals(await waitUntil("an answer on port 80", served, 120_000, 250), "3 s3cret s3cret");
}

async function readable({ device }: LabFleet): Promise<string> {
  return await device.sh("runuser -u fleet-agent -- find /dev -maxdepth 1 -name 'ttyUSB*' -readable");
}

const grants: Scenario = {
  name: "grants",
  title: "a container gets hardware and port 80 once root grants them, and keeps them and its secret through a boot",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet: { bus } } = lab;
    const desired = new DesiredStateWriter(bus, DEVICE_ID);
    await importAppImage(device);
    await device.write("/etc/tmpfiles.d/stand-ins.conf", STAND_INS);
    await device.sh("systemd-tmpfiles --create stand-ins.conf");
    const secret = bytesOf({ schema: 1, base64: btoa("s3cret") });
    await (await bus.bucket(BUCKETS.deviceSecrets)).put(deviceSecretKey(DEVICE_ID, "a1"), secret);
    await desired.write([entry(STICK, 1)]);
    const [refused] = await untilReported(bus, ["web-1 1 failed NotGranted"], DEVICE_ID);
    assertEquals(refused?.error, `it needs install.sh --allow-device ${STICK} --lowest-port 80`);

    const granted = await lab.installAgain(`--allow-device ${STICK} --allow-device i2c --lowest-port 80`);
    assertEquals([granted.code, granted.stderr, await readable(lab)], [0, "", "/dev/ttyUSB0"]);
    await untilReported(bus, ["web-1 1 ready"], DEVICE_ID);
    await assertServed(lab);
    await desired.write([entry("/dev/i2c-9", 2)]);
    await untilReported(bus, ["web-1 2 failed HardwareMissing"], DEVICE_ID);

    // The stick gets another number at this boot.
    await device.write("/etc/tmpfiles.d/stand-ins.conf", STAND_INS.replace("../../ttyUSB0", "../../ttyUSB1"));
    await device.sh(`systemctl disable ${AGENT}`);
    await device.shutDown("reboot");
    await device.boot();
    await assertServed(lab);

    // A container has no udev, but its tool can say what the rules would do for hardware that appears.
    await lab.installAgain("--allow-device /dev/zero");
    assertStringIncludes(await device.sh("udevadm test /sys/class/mem/zero 2>&1; :"), "fleet-allow-devices rw");
    assertEquals((await lab.installAgain("--uninstall")).code, 0);
    await device.sh("runuser -u fleet-agent -- test -r /dev/zero");
    assertEquals([await readable(lab), await device.sh("cat /proc/sys/net/ipv4/ip_unprivileged_port_start")], [
      "",
      "1024",
    ]);
  },
};

/** Grants. */
export const GRANTS: readonly Scenario[] = [grants];
