import { assertEquals, assertNotEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { waitUntil } from "../../testing/wait_until.ts";
import { LabDevice } from "./lab_device.ts";
import { deviceTest, labProblem } from "./lab_machine.ts";

const SYSTEM = "debian-12";

deviceTest("a command for a device that is off or booting never runs on the host", labProblem(SYSTEM), async () => {
  await using device = await LabDevice.create({ system: SYSTEM, binds: {} });
  const seesHost = async () => (await device.exec(["test", "-e", `${device.directory}/disk.img`])).code === 0;
  assertEquals(await device.exec(["true"]), { code: 1, stdout: "", stderr: "the device is not running\n" });
  for (let round = 0; round < 3; round++) {
    let isBooting = true;
    const booted = device.boot().finally(() => isBooting = false);
    const answers = [];
    while (isBooting) answers.push(await seesHost());
    await booted;
    assertNotEquals(answers, []);
    assertEquals(answers.filter(Boolean), []);
    assertEquals(await device.sh("echo up"), "up");
    await device.cut();
  }
});

deviceTest(
  "a device's link is named after a process that runs while the device is on",
  labProblem(SYSTEM),
  async () => {
    await using device = await LabDevice.create({ system: SYSTEM, binds: {} });
    await device.boot();
    const [, , sitePid] = device.onGateway;
    assertStringIncludes(await Deno.readTextFile("/proc/self/net/dev"), `lab${sitePid}:`);
  },
);

deviceTest("no process of a device has the capability to set the host's clock", labProblem(SYSTEM), async () => {
  const [CAP_SYS_ADMIN, CAP_SYS_TIME] = [21n, 25n];
  await using device = await LabDevice.create({ system: SYSTEM, binds: {} });
  await device.boot();
  // The processes of a device descend from systemd, whose bounding set limits them, or enter from the host.
  for (const read of ["cat /proc/1/status", "cat /proc/self/status"]) {
    const sets = [...(await device.sh(read)).matchAll(/^Cap(\w+):\s*(\w+)$/gm)];
    const setsWith = (bit: bigint) => sets.filter(([, , hex]) => BigInt(`0x${hex}`) >> bit & 1n).map(([, set]) => set);
    assertEquals(setsWith(CAP_SYS_ADMIN).includes("Eff"), true, read);
    assertEquals(setsWith(CAP_SYS_TIME), [], read);
  }
});

deviceTest("shutDown() returns although another caller boots the device at once", labProblem(SYSTEM), async () => {
  await using device = await LabDevice.create({ system: SYSTEM, binds: {} });
  await device.boot();
  const bootId = () => device.sh("cat /proc/sys/kernel/random/boot_id");
  const first = await bootId();
  const booted = waitUntil("the device to go down", () => !device.isOn, 120_000, 0).then(() => device.boot());
  await Promise.all([device.shutDown("reboot"), booted]);
  assertNotEquals(await bootId(), first);
});

deviceTest("a device that cannot boot says why", labProblem(SYSTEM), async () => {
  await using device = await LabDevice.create({ system: SYSTEM, binds: {}, firewall: ["--no-such-option"] });
  await assertRejects(() => device.boot(), Error, "--no-such-option");
});
