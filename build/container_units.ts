/**
 * The files with which a device cleans up after Podman and starts containers at boot, and stops them at shutdown.
 *
 * @module
 */

/** In `deploy/containers/`, and in `containers/` of a release. `install.sh` and `takeover.sh` know where each one goes. */
export const CONTAINER_UNIT_FILES = [
  "fleet-containers-cleanup.service",
  "fleet-containers-start.service",
  "fleet-containers-stop.service",
  "podman-restart.conf",
  "podman-service.conf",
  "stop-containers.sh",
  "user-manager.conf",
] as const;
