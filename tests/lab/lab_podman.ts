/**
 * Rootless Podman of a device in the lab: the socket that install.sh sets up for the agent's user, and a container image
 * that no registry has to serve.
 *
 * @module
 */
import { LABELS } from "../../agent/workloads/container_labels.ts";
import { ImageRegistry } from "../../testing/servers/podman/image_registry.ts";
import type { RealRegistry } from "../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import type { Device } from "./device.ts";
import type { LabFleet } from "./lab_fleet.ts";
import { CONTAINER_STORAGE } from "./lab_image.ts";

/** Where the agent's Podman keeps images, containers and volumes. */
export const PODMAN_STORAGE = `${CONTAINER_STORAGE}/fleet-agent`;

/** An image with a busybox and nothing else; {@link importAppImage} makes it. */
export const APP_IMAGE = "localhost/app:1";

const DEPLOYED_FILTER = encodeURIComponent(JSON.stringify({ label: [LABELS.deployment] }));
/** The request for the containers of all deployments. It leaves out those that the agent creates for its own tasks. */
export const LIST_DEPLOYED = `GET /libpod/containers/json?all=true&filters=${DEPLOYED_FILTER}`;

/** Where the socket of the agent's user is: `/run/user/UID/podman/podman.sock`. */
export async function podmanSocket(device: Device): Promise<string> {
  return `/run/user/${await device.sh("id -u fleet-agent")}/podman/podman.sock`;
}

/**
 * Asks Podman's API as root, and not from the agent's sandbox.
 *
 * @param device The device
 * @param request Method and path, such as `GET /libpod/containers/json`
 * @param body A JSON document, or the path of a file on the device
 * @returns the answer's body
 * @throws {Error} when the answer is an error, with its text
 */
export async function askPodman(
  device: Device,
  request: string,
  body?: Readonly<Record<string, unknown>> | string,
): Promise<string> {
  const [method = "GET", path = ""] = request.split(" ");
  const type = typeof body === "string" ? "application/x-tar" : "application/json";
  const data = body === undefined
    ? []
    : ["--header", `content-type: ${type}`, "--data-binary", typeof body === "string" ? `@${body}` : "@-"];
  const { code, stdout, stderr } = await device.exec(
    [
      ..."curl --silent --show-error --fail-with-body --max-time 60 --unix-socket".split(" "),
      await podmanSocket(device),
      ...["--request", method, ...data, `http://podman/v4.0.0${path}`],
    ],
    typeof body === "object" ? JSON.stringify(body) : undefined,
  );
  if (code !== 0) throw new Error(`Cannot ask Podman ${request}: ${stderr.trim()} ${stdout.trim()}`);
  return stdout;
}

/**
 * Runs Podman's command line as the agent's user. Use this, and not `podman --url`, to read the output of `exec`: on a
 * busy machine, the remote client drops the output that arrives together with the response's headers.
 */
export function runPodman(device: Device, ...args: string[]): ReturnType<Device["exec"]> {
  const script = 'cd /; exec runuser -u fleet-agent -- env XDG_RUNTIME_DIR=/run/user/$(id -u fleet-agent) podman "$@"';
  return device.exec(["sh", "-c", script, "sh", ...args]);
}

/** Builds a layer with a busybox, as `/root/app.tar` on a device. */
async function buildAppLayer(device: Device, name: string): Promise<void> {
  await device.sh(`
    mkdir -p /root/app/bin && cp /bin/busybox /root/app/bin/
    for name in sh sleep cat; do ln -sf busybox /root/app/bin/$name; done
    echo ${name} >/root/app/name
    tar -C /root/app -cf /root/app.tar .`);
}

/** A layer with a busybox, from a device that is a container. Each name gives another layer. */
export async function appLayer(device: Device, name: string): Promise<Uint8Array> {
  await buildAppLayer(device, name);
  return await Deno.readFile(device.hostPath("/root/app.tar"));
}

/** Makes {@link APP_IMAGE} on a device. */
export async function importAppImage(device: Device): Promise<void> {
  await buildAppLayer(device, "app");
  await askPodman(device, `POST /libpod/images/import?reference=${APP_IMAGE}`, "/root/app.tar");
  // A virtual machine has Podman's default storage, on its only file system.
  await device.sh(`if [ -d ${PODMAN_STORAGE} ]; then sync -f ${PODMAN_STORAGE}; else sync; fi`);
}

/**
 * Stops or restarts Podman's service, and waits until its earlier processes have ended.
 *
 * A service that had to create the user namespace runs in a child process. systemd signals only the parent, which may
 * exit before it has passed the signal on. The child then answers with its old settings until it is idle, which the
 * lab's frequent polls prevent.
 */
export async function endPodmanService(device: Device, verb: "stop" | "restart"): Promise<void> {
  const listProcesses = async () => {
    const paths = await device.sh("grep -lasP '\\x00system\\x00service\\x00' /proc/[0-9]*/cmdline || :");
    return paths.match(/\d+/g) ?? [];
  };
  const earlier = new Set(await listProcesses());
  const listSurvivors = async () => (await listProcesses()).filter((pid) => earlier.has(pid));
  await device.sh(`systemctl --user -M fleet-agent@ ${verb} podman.service`);
  for (const pid of await listSurvivors()) await device.exec(["sh", "-c", `kill ${pid}`]);
  await waitUntil("Podman's earlier service to end", async () => (await listSurvivors()).length === 0, 60_000, 200);
}

/** Starts a registry on this machine that the device's Podman trusts. */
export async function startRegistry({ device, kind }: LabFleet): Promise<ImageRegistry> {
  const registry = new ImageRegistry(kind.hostAddress);
  await device.sh("mkdir -p /etc/containers/registries.conf.d");
  const insecure = `[[registry]]\nlocation = ${JSON.stringify(registry.host)}\ninsecure = true\n`;
  await device.write("/etc/containers/registries.conf.d/lab.conf", insecure);
  // The service reads the file only once. A new socket ensures that no process that outlives the stop answers again.
  await device.sh("systemctl --user -M fleet-agent@ stop podman.socket podman.service");
  await device.sh("systemctl --user -M fleet-agent@ start podman.socket");
  return registry;
}

const USER_FILES = "/var/lib/harmony-fleet/home/.config/containers";

/** The CA is the system's, and the login is that of Podman's user. */
export async function trustRegistry(device: Device, { authFile, caCert, host }: RealRegistry): Promise<void> {
  await device.sh(`mkdir -p /etc/containers/certs.d/${host} ${USER_FILES}`);
  await device.write(`/etc/containers/certs.d/${host}/ca.crt`, caCert);
  await device.write(`${USER_FILES}/auth.json`, authFile, "0600");
  await device.sh(`chown -R fleet-agent: ${USER_FILES}; sync -f ${USER_FILES}`);
}

/** The networks of the agent's user. */
export async function networkNames(device: Device): Promise<string[]> {
  const found = JSON.parse(await askPodman(device, "GET /libpod/networks/json")) as { name: string }[];
  return found.map(({ name }) => name);
}
