/**
 * The part `late-cut` of `upgrade-trial`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { shortTrial, UPGRADE_GUARD } from "./guard.ts";
import { NETWORK, type PatchedShop } from "./patched_shop.ts";
import type { Files } from "./settings.ts";
import { FLEET_SOURCE } from "./shop.ts";

const OTHER_SOURCE = "/etc/apt/sources.list.d/vendor.sources";

/** Like a VPN client, this takes the network away once the agent is ready. The agent must have time to get there. */
const LATE_FAULT: Files = {
  "usr/lib/systemd/system/lab-network.service": "[Unit]\nDefaultDependencies=no\nAfter=fleet-agent.service\n" +
    "[Service]\nType=oneshot\nExecStart=ip address flush dev eth0\n",
  "usr/lib/systemd/system/sysinit.target.d/lab-network.conf": "[Unit]\nWants=lab-network.service\n",
  [`usr/lib/${UPGRADE_GUARD.dropIn}`]: shortTrial(60, 10),
};

/** The canary takes the fleet's repository for a vendor's, so only NATS can show the guard that the network is gone. */
export async function lateCut(fleet: PatchedShop): Promise<void> {
  const { device } = fleet.lab;
  await device.sh(`mv ${FLEET_SOURCE} ${OTHER_SOURCE}`);
  await fleet.addNetwork("bad", { files: LATE_FAULT });
  await fleet.assertStops(/PackagesUndecided: .*the agent got no new answer from NATS/);
  assertEquals(await device.sh(`grep ^is_suspect= ${UPGRADE_GUARD.folder}/record`), "is_suspect=yes");

  await device.sh(`mv ${OTHER_SOURCE} ${FLEET_SOURCE}`);
  await fleet.addNetwork("good");
  await fleet.assertReachesBoth([NETWORK]);
}
