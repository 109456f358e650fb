/**
 * A control plane and its devices on one network, installed as the manual says and with their default settings.
 *
 * @module
 */
import { LabDevice } from "./lab_device.ts";
import { DOWNLOADS, startDownloads } from "./lab_downloads.ts";
import type { LabFleet } from "./lab_fleet.ts";
import { FIRST_ADDRESS as SERVER } from "./lab_network.ts";
import { buildRelease } from "./lab_release.ts";
import { type } from "./root_shell.ts";

export const SERVER_NAME = "nats.test";

interface LabSite {
  /** Root's shell on it has a working `fleetctl`. */
  readonly server: LabDevice;
  /** Installs and boots a device with Podman, which joins the group `edge`. */
  addDevice(hostName: string, address: string, timeZone?: string): Promise<LabDevice>;
}

/** Installs the control plane. It switches the lab's own device off, and the stack removes the site's machines. */
export async function installSite(lab: LabFleet, stack: AsyncDisposableStack): Promise<LabSite> {
  const { device: { system }, fleet: { directory } } = lab;
  const downloads = await startDownloads(lab, stack, "2.0.0");
  await lab.device.cut();
  await buildRelease(`${directory}/release`);
  await Deno.writeTextFile(`${directory}/downloads.pem`, downloads.caCert);
  await Deno.writeTextFile(`${directory}/hosts`, `${SERVER} ${SERVER_NAME}\n${DOWNLOADS.address} ${DOWNLOADS.name}\n`);
  const dns = { "/etc/hosts": `${directory}/hosts` };
  const binds = { ...dns, "/root/release": `${directory}/release` };
  const firewall = [downloads.route];

  const server = stack.use(await LabDevice.create({ system, binds, firewall }));
  await server.boot();
  await server.exec(["systemctl", "is-system-running", "--wait"]);
  await type(server, `~/release/install.sh --control-plane --host ${SERVER_NAME}`);
  await type(server, "export FLEETCTL_CONFIG=/etc/harmony-control/admins/admin/fleetctl.json");
  await type(server, "fleetctl token create --group edge --uses 10");
  await Deno.writeTextFile(`${directory}/join.json`, await type(server, "cat join.json"));

  const addDevice = async (hostName: string, address: string, timeZone = "Etc/UTC") => {
    const neighbour = { of: server, address };
    const device = stack.use(await LabDevice.create({ system, binds: dns, firewall, neighbour }));
    await device.withRootMounted(`
      ${directory}/release/install.sh --root $root --join ${directory}/join.json --podman
      install -D -m 644 ${directory}/downloads.pem $root/etc/containers/certs.d/${DOWNLOADS.name}/ca.crt
      echo ${hostName} >$root/etc/hostname
      ln -sf ../usr/share/zoneinfo/${timeZone} $root/etc/localtime`);
    await device.boot();
    return device;
  };
  return { server, addDevice };
}
