/**
 * Freezes the containers of Podman's user through that user's service manager, in which each container has a scope.
 *
 * Podman's own `pause` is not safe on a full disk. Podman freezes the container, fails to record that, and then refuses
 * to unpause it. systemd writes nothing to the disk.
 *
 * @module
 */

const SYSTEMCTL = "/bin/systemctl";
/**
 * Matches a container's systemd unit, `libpod-ID.scope`. Does not match `libpod-conmon-ID.scope`, which holds the
 * process that monitors the container.
 */
const CONTAINER_SCOPES = "libpod-[0-9a-f][0-9a-f]*.scope";
/**
 * Timeout for freezing or thawing the containers, in ms. Freezing must wait for any process that is blocked on a slow
 * disk.
 */
const TIMEOUT_MS = 5_000;

/**
 * Freezes and thaws all containers. Neither call throws. Where containers cannot be frozen, as with version 1 of
 * cgroups, they keep running.
 */
export interface ContainerFreezer {
  freeze(): Promise<void>;
  /**
   * Resumes the frozen containers. Does nothing to a container that is not frozen.
   *
   * @returns false if a container may still be frozen
   */
  thaw(): Promise<boolean>;
}

/**
 * Creates a freezer that runs `systemctl --user`.
 *
 * @param runtimeFolder The runtime folder of Podman's user, such as `/run/user/999`
 */
export function systemdFreezer(runtimeFolder: string): ContainerFreezer {
  const run = async (verb: string) => {
    try {
      const { success } = await new Deno.Command(SYSTEMCTL, {
        args: ["--user", verb, CONTAINER_SCOPES],
        clearEnv: true,
        env: { XDG_RUNTIME_DIR: runtimeFolder },
        signal: AbortSignal.timeout(TIMEOUT_MS),
        stdin: "null",
        stdout: "null",
        stderr: "null",
      }).output();
      return success;
    } catch (error) {
      // Return false if `systemctl` is missing or there is no memory to run it. A missing Deno permission is thrown,
      // because it means that the agent was built wrongly.
      if (error instanceof Deno.errors.NotCapable) throw error;
      return false;
    }
  };
  return { freeze: async () => void await run("freeze"), thaw: () => run("thaw") };
}
