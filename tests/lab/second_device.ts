/**
 * A second device for a lab fleet.
 *
 * @module
 */
import { deviceDeno } from "../../testing/builds/lab_toolchain.ts";
import { fleetAccountsConfig } from "../../testing/servers/nats/server_config.ts";
import type { Device } from "./device.ts";
import { DEVICE_ID, type LabFleet, type LabFleetOptions } from "./lab_fleet.ts";

export const SECOND_ID = "lab-2";

/**
 * Boots a device in a site of its own, and installs a release on it, with the default timings.
 *
 * @param version Of a release that `lab.makeRelease()` has made. Default the first device's
 */
export async function startSecondDevice(
  lab: LabFleet,
  { hasPlainRoot = false, setupOptions = "" }: Pick<LabFleetOptions, "hasPlainRoot" | "setupOptions">,
  version = "1.0.0",
): Promise<Device> {
  const { directory, operatorPassword, passwords, server } = lab.fleet;
  await server.reload(fleetAccountsConfig({
    programs: [{ user: "operator", password: operatorPassword }],
    devices: [DEVICE_ID, SECOND_ID].map((deviceId) => ({ deviceId, password: passwords.get(DEVICE_ID) ?? "" })),
  }));
  const binds = { [lab.denoCopy]: await deviceDeno(lab.arch, () => {}), "/mnt/share": `${directory}/share` };
  await using undo = new AsyncDisposableStack();
  const second = undo.use(await lab.kind.create({ system: lab.device.system, binds, hasPlainRoot }));
  await second.boot();
  await second.exec(["systemctl", "is-system-running", "--wait"]);
  const options = `${lab.configuration.replaceAll(DEVICE_ID, SECOND_ID)} ${setupOptions}`;
  await second.sh(`sh /mnt/share/release-${version}-script/install.sh --form script --deno ${lab.denoCopy} ${options}`);
  undo.move();
  return second;
}
