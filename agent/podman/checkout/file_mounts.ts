/**
 * Mounts one file of a checked-out volume. Podman 4.3 cannot mount a part of a volume, so the file is a bind mount.
 *
 * A bind mount follows symbolic links, and an import or another deployment can put one in the file's place. Podman also
 * starts containers without the agent, at boot and after a crash. So the mount's source is not the file's path in the
 * volume, but a hard link beside the volume's data, which no container can replace.
 *
 * The price shows when another deployment replaces the file, as `sed -i` does. The container then keeps the old file
 * until the agent starts it again, and the old file becomes a saved edit.
 *
 * @module
 */
import type { ContentVolume } from "../../../contracts/containers/container_content.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import { ensurePlainVolume } from "../api/volume_requests.ts";
import type { ContainerSpec } from "../port.ts";
import { mountedFileBeside, wholeVolumeFolder } from "./podman_checkout_storage.ts";

/**
 * Replaces each mount of a volume's file with a bind mount. The container also gets the whole volume, read-only.
 * Otherwise Podman would count the volume as unused, and `podman volume prune` would delete it.
 */
export async function withFileMounts(api: PodmanApi, spec: ContainerSpec): Promise<ContainerSpec> {
  const volumes: ContentVolume[] = [];
  const whole = new Map<string, ContentVolume>();
  for (const volume of spec.volumes) {
    const { file, readOnly, source, target } = volume;
    if (file === undefined) {
      volumes.push(volume);
      continue;
    }
    const data = await ensurePlainVolume(api, `create ${spec.name}`, source);
    volumes.push({ type: "bind", source: mountedFileBeside(data), target, readOnly });
    whole.set(source, { type: "named", source, target: wholeVolumeFolder(source), readOnly: true, checkout: {} });
  }
  return { ...spec, volumes: [...volumes, ...whole.values()] };
}
