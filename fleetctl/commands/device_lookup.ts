/**
 * Finds the device and the container that a user has named. A device can claim any host name, so only read-only
 * commands accept host names, and a device id always takes precedence.
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { accepts } from "../../contracts/core/codec.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { deviceId } from "../../contracts/core/formats.ts";
import type { ContainerPath } from "../../contracts/containers/logs.ts";
import { containerName } from "../../contracts/containers/podman_workload.ts";
import type { RestartTarget } from "../../contracts/history/restart.ts";
import { hostNameHint, withHostName } from "../../fleet/devices/listing/search.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { inputError } from "../../lib/program.ts";
import { shell } from "../../lib/shell_command.ts";
import { decodeArgument, parseResourceName } from "../arguments.ts";
import { note, type Terminal, withProgress } from "../render/terminal.ts";
import { type CommandRunner, requireActiveStore } from "../runner.ts";

/** Parses `DEPLOYMENT` or `DEPLOYMENT/CONTAINER`. */
export function parseContainers(command: Command, text: string): RestartTarget {
  const [name = "", container, ...more] = text.split("/");
  if (more.length > 0) throw new InvalidArgumentError("Expected one or two names, such as web or web/nginx.");
  const deployment = parseResourceName(command, "FleetDeployment", name);
  if (container === undefined) return { deployment };
  return { deployment, container: decodeArgument(command, () => containerName(container, JSON.stringify(container))) };
}

/**
 * Resolves a host name to the id of the device that reports it. Returns `name` unchanged if it is already a device's
 * id, or if no device reports it.
 *
 * @throws {FleetError} `E_NOT_FOUND` if several devices report it; `E_USAGE` if none does, and it is not a valid id
 */
export async function idOfHost(name: string, devices: readonly Device[], terminal: Terminal): Promise<string> {
  if (devices.some(({ metadata }) => metadata.name === name)) return name;
  const [id, ...others] = withHostName(devices, name).map(({ metadata }) => metadata.name);
  if (id === undefined) {
    if (accepts(deviceId, name)) return name;
    throw inputError(`"${name}": is not a device id, and no device reports it${hostNameHint(name)}`);
  }
  if (others.length > 0) {
    const problem = `${counted(others.length + 1, "device")} report that host name (${someNames([id, ...others])})`;
    const search = shell`fleetctl get devices --search ${name}`;
    throw new FleetError(`Cannot find ${name}: ${problem}; give an id from '${search}'`, { code: "E_NOT_FOUND" });
  }
  await note(terminal, `showing ${id}, which reports the host name ${name}`);
  return id;
}

/** Resolves a device id or a host name. An id must work while the resource store is down, so it reads no Devices. */
export async function findDevice(name: string, core: BusCore, runner: CommandRunner): Promise<string> {
  if (accepts(deviceId, name) && await new NatsBucket(core, BUCKETS.deviceInfo).get(deviceKey(name))) return name;
  const { terminal } = runner.world;
  const devices = await devicesOrNone(terminal, async () => {
    using fleet = await runner.fleetOn(core);
    requireActiveStore(fleet, "read the devices");
    return await fleet.store.list("Device");
  });
  return await idOfHost(name, devices, terminal);
}

/**
 * Resolves the device and container whose logs to read. A device id with `DEPLOYMENT/CONTAINER` must work even while
 * the resource store is down, so Devices and FleetDeployments are read only if necessary.
 */
export async function findLogSource(
  name: string,
  target: RestartTarget | undefined,
  core: BusCore,
  runner: CommandRunner,
): Promise<{ device: string; container: ContainerPath | undefined }> {
  const device = await findDevice(name, core, runner);
  if (target === undefined) return { device, container: undefined };
  const { container, deployment } = target;
  if (container !== undefined) return { device, container: { deployment, name: container } };
  using fleet = await runner.fleetOn(core);
  return { device, container: { deployment, name: await onlyContainer(device, deployment, fleet) } };
}

/** Lists the devices. If that fails, warns and returns none, so that the command treats the name as an id. */
export async function devicesOrNone(terminal: Terminal, list: () => Promise<Device[]>): Promise<Device[]> {
  try {
    return await withProgress(terminal, "reading devices", list);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: host names are unknown: ${error.message}`);
    return [];
  }
}

/**
 * Returns the name of a deployment's only container on a device.
 *
 * @throws {FleetError} `E_USAGE` unless the deployment has exactly one container; the message lists the choices
 */
export async function onlyContainer(device: string, deployment: string, fleet: FleetAccess): Promise<string> {
  const statuses = (await fleet.deploymentStatuses([device])).found.get(device) ?? [];
  const reported = statuses.filter(({ name }) => name === deployment).flatMap(({ containers }) => containers);
  // Fall back to the container names in the spec. A device that has rolled back a new deployment reports no container,
  // but still has the logs of the container that failed.
  const containers = reported.length > 0
    ? reported
    : (await fleet.store.get("FleetDeployment", deployment))?.spec.podmanV0.containers ?? [];
  const names = [...new Set(containers.map(({ name }) => name))];
  const [only] = names;
  if (only !== undefined && names.length === 1) return only;
  const what = `Cannot read the logs of ${deployment} on ${device}`;
  if (only !== undefined) throw inputError(`${what}: name one of ${deployment}/${names.join(`, ${deployment}/`)}`);
  const paths = statuses.flatMap(({ containers, name }) => name ? containers.map((one) => `${name}/${one.name}`) : []);
  throw inputError(`${what}: there is no such deployment; the device has ${paths.join(", ") || "no containers"}`);
}
