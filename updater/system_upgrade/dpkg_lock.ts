/**
 * Finds the process that holds one of dpkg's locks. Unlike apt, dpkg does not ask logind to hold off a shutdown.
 *
 * @module
 */
import { successfulOutput, SYSTEM_TOOL_TIMEOUT_MS, type SystemTool } from "../services/systemd/system_tool.ts";

/**
 * The paths of dpkg's two locks. dpkg holds `lock` while it runs. A frontend such as apt holds `lock-frontend`, even
 * between its runs of dpkg.
 */
const DPKG_LOCKS = ["/var/lib/dpkg/lock", "/var/lib/dpkg/lock-frontend"];

/**
 * A Perl script that prints a lock's holder. It uses `F_GETLK`, which takes no lock and writes nothing. `$template` is
 * the layout of `struct flock` on 64-bit Linux.
 *
 * Deno has no `fcntl`, and every system with dpkg has Perl. `/proc/locks` would not do: on Btrfs and overlayfs, its
 * device numbers differ from those of `stat`.
 */
const PRINT_HOLDER = `
use Fcntl;
my $template = "s s x4 q q l x4";
for my $path (@ARGV) {
  open(my $file, "<", $path) or next;
  my $lock = pack($template, F_WRLCK, 0, 0, 0, 0);
  fcntl($file, F_GETLK, $lock) or next;
  my ($type, $pid) = (unpack($template, $lock))[0, 4];
  next if $type == F_UNLCK;
  my $name = "a process";
  if (open(my $comm, "<", "/proc/$pid/comm")) { chomp($name = <$comm>) }
  print "$name (pid $pid)";
  last;
}`;

/**
 * Finds the process that holds one of dpkg's locks.
 *
 * @returns the holder, such as `dpkg (pid 812)`. Undefined if there is none, or if the kernel cannot be asked: a
 * damaged system must still be able to reboot
 */
export async function dpkgLockHolder(
  tool: SystemTool,
  signal: AbortSignal,
  locks: readonly string[] = DPKG_LOCKS,
): Promise<string | undefined> {
  const run = await tool("perl", ["-e", PRINT_HOLDER, ...locks], SYSTEM_TOOL_TIMEOUT_MS, signal);
  signal.throwIfAborted();
  return successfulOutput(run)?.trim() || undefined;
}
