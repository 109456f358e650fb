/**
 * Debian's Docker daemon on a device of the lab, with the Compose plugin that `./dev setup --all` installs.
 *
 * @module
 */
import { cpSync } from "node:fs";
import { runProgram } from "../../../testing/run_program.ts";
import type { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { CONTAINER_STORAGE } from "../lab_image.ts";
import { ensurePackageMirror } from "../package_mirror.ts";

/** The programs of this machine that {@link installDocker} needs. */
export const DOCKER_TOOLS: readonly string[] = ["apt-ftparchive", "docker-compose"];

/** What Docker needs because the device is a container itself. */
const DAEMON_SETTINGS = {
  "data-root": `${CONTAINER_STORAGE}/docker`,
  // A nested device cannot filter access to hardware. With this option runc does without, and all else runs as root.
  "runtimes": { nested: { path: "runc", runtimeArgs: ["--rootless=true"] } },
  "default-runtime": "nested",
  "exec-opts": ["native.cgroupdriver=cgroupfs"],
};

/** Installs and starts Docker, and lets it pull from the registry. */
export async function installDocker({ device, fleet }: LabFleet, registry: RealRegistry): Promise<void> {
  const packages = device.system === "debian-12" ? ["docker.io"] : ["docker.io", "docker-cli"];
  const share = `${fleet.directory}/share`;
  cpSync(await ensurePackageMirror(device.system, packages), `${share}/docker-packages`, { recursive: true });
  await runProgram("sh", ["-c", 'cp "$(command -v docker-compose)" "$0"', share]);

  const certificates = `/etc/docker/certs.d/${registry.host}`;
  await device.sh(`mkdir -p ${certificates} /root/.docker/cli-plugins`);
  await device.write(`${certificates}/ca.crt`, registry.caCert);
  await device.write("/root/.docker/config.json", registry.authFile, "0600");
  await device.write("/etc/docker/daemon.json", JSON.stringify(DAEMON_SETTINGS));
  await device.sh(`
    ln -s /mnt/share/docker-compose /root/.docker/cli-plugins/
    rm -f /etc/apt/sources.list.d/*
    echo 'deb [trusted=yes] file:/mnt/share/docker-packages ./' >/etc/apt/sources.list
    apt-get update
    apt-get install --yes --no-install-recommends -o Dpkg::Options::=--force-unsafe-io ${packages.join(" ")}
    systemctl start docker`);
}
