/**
 * The part `late-link` of `upgrade-trial`.
 *
 * @module
 */
import { dirname } from "node:path";
import { DEVICE_ID } from "../lab_fleet.ts";
import { GATEWAY } from "../lab_network.ts";
import { shortTrial, UPGRADE_GUARD } from "./guard.ts";
import { type PatchedShop, PROMPT_BOOT_SECONDS, TOOL } from "./patched_shop.ts";

/** Too late for the usual trial, and early enough for the long one, which has six times as much. */
const LINK_SECONDS = PROMPT_BOOT_SECONDS + 10;
const MODEM = "lab-modem.service";

/** Like a modem that takes long to register, this keeps the fleet out of reach after each boot. */
const MODEM_UNIT = `[Unit]
DefaultDependencies=no
After=${UPGRADE_GUARD.unit}
Before=sysinit.target
[Service]
ExecStartPre=ip route add blackhole ${GATEWAY}/32
ExecStart=sleep ${LINK_SECONDS}
ExecStopPost=ip route del blackhole ${GATEWAY}/32
[Install]
WantedBy=sysinit.target
`;

/** The canary undoes a good patch once, passes its long trial, and has the usual one again after a prompt boot. */
export async function lateLink(fleet: PatchedShop): Promise<void> {
  const { device } = fleet.lab;
  const untilDescribed = (pattern: RegExp) => fleet.untilShown(["describe", "device", DEVICE_ID], pattern);
  const [dropIn, unit] = [`/etc/${UPGRADE_GUARD.dropIn}`, `/etc/systemd/system/${MODEM}`];
  await device.sh(`mkdir -p ${dirname(dropIn)}`);
  await device.write(dropIn, shortTrial(PROMPT_BOOT_SECONDS));
  await device.write(unit, MODEM_UNIT);
  await device.sh(`systemctl enable ${MODEM}; sync -f /etc`);

  await fleet.addTool();
  await fleet.assertStops(/PackagesUndecided: .*the agent did not become ready/);
  await untilDescribed(/its next trial lasts an hour.*start a task, which tries the packages for an hour/);
  await device.sh(`ls /var/cache/apt/archives/${TOOL}_*.deb`);

  await fleet.assertReachesBoth([TOOL]);
  await untilDescribed(/its next trial lasts an hour/);
  await device.sh(`! ls /var/cache/apt/archives/*.deb`);

  await device.sh(`systemctl disable ${MODEM}; rm ${unit} ${dropIn}; sync -f /etc`);
  await device.shutDown("reboot");
  await fleet.untilTrialIsUsual(DEVICE_ID);
}
