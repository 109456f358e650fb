/**
 * The files with which a device cleans up after Podman and starts containers at boot, checks their health without
 * writing to the disk, and stops them at shutdown.
 *
 * A unit of the agent's user deletes the temporary copies that Podman leaves in `/var/tmp`. A rule for
 * `systemd-tmpfiles` would match other users' folders too, and a `TMPDIR` would override the device's own choice. The
 * unit does not follow `image_copy_tmp_dir`.
 *
 * @module
 */

/**
 * In `deploy/containers/`, and in `containers/` of a release. `install.sh` and `takeover.sh` know where each one goes,
 * and `takeover_script_test.ts` compares the three lists.
 */
export const CONTAINER_UNIT_FILES = [
  "allow-ping.sh",
  "configure-podman.sh",
  "filter-hosts.sh",
  "fleet-containers-cleanup.service",
  "fleet-containers-start.service",
  "fleet-containers-stop.service",
  "health-check.sh",
  "hosts-hook.json",
  "podman-restart.conf",
  "podman-service.conf",
  "stop-containers.sh",
  "user-generator.sh",
  "user-manager.conf",
] as const;
