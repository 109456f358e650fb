/** The subscription's login outlasts every rollback. */
import { assertEquals } from "@std/assert";
import { badPackages, test } from "../../integration/apt/trial_device.ts";

test("a rollback of packages and settings keeps a login that root gave during the upgrade", async (device, space) => {
  const login = "device/etc/apt/auth.conf.d/harmony-fleet-subscription.conf";
  await device.keep();
  space.write({ [login]: "given" });
  await device.upgrade(["new.deb", await device.publishSettings()]);
  await device.settle(badPackages);
  assertEquals([device.layers, space.find(login)], ["old/own", "given"]);
});
