import { assertEquals, assertStringIncludes } from "@std/assert";
import { fileURLToPath } from "node:url";
import { LabDevice } from "./lab_device.ts";
import { LAB_SYSTEMS } from "./lab_image.ts";
import { deviceTest, labProblem } from "./lab_machine.ts";

const UNITS = "/mnt/units";
const SERVICES = "fleet-updater fleet-agent";

/** The units with programs that only stay: what is looked at is whether systemd can make their sandboxes. */
const SET_UP = `
  useradd --system --user-group --home-dir /none fleet-agent
  mkdir -p /usr/lib/harmony-fleet /etc/harmony-fleet /var/lib/harmony-fleet/updater
  install --directory --owner fleet-agent --group fleet-agent --mode 700 /var/lib/harmony-fleet/agent
  chmod 700 /var/lib/harmony-fleet/updater
  cp ${UNITS}/*.service /etc/systemd/system/
  for service in ${SERVICES}; do
    mkdir /etc/systemd/system/$service.service.d
    printf '[Service]\\nType=exec\\nWatchdogSec=0\\nExecStart=\\nExecStart=/bin/sh -c ": >/tmp/x && exec sleep 1000"\\n' \\
      >/etc/systemd/system/$service.service.d/lab.conf
  done
  systemctl daemon-reload`;

for (const system of LAB_SYSTEMS) {
  const problem = labProblem(system, false);
  const name = `units on ${system}: both start on a read-only disk, /tmp included`;
  deviceTest(name, problem, async () => {
    const units = fileURLToPath(new URL("../../deploy/systemd", import.meta.url));
    await using device = await LabDevice.create({ system, binds: { [UNITS]: units } });
    await device.boot();
    await device.exec(["systemctl", "is-system-running", "--wait"]);
    await device.sh(SET_UP);
    // The log of the system would hold the disk open; and this container's /tmp is a disk of its own.
    await device.sh(`journalctl --relinquish-var && umount --lazy /tmp && mount -o remount,bind,ro /`);
    assertStringIncludes((await device.exec(["touch", "/tmp/x"])).stderr, "Read-only file system");
    const { code, stderr } = await device.exec(["systemctl", "start", ...SERVICES.split(" ")]);
    assertEquals([code, stderr], [0, ""]);
    for (const service of SERVICES.split(" ")) {
      assertEquals(await device.property(service, "SubState"), "running", await device.sh("journalctl -o cat -n 9"));
    }
  });
}
