/**
 * How an agent binary is run, as a service or for its self-test: as its own user, with no supplementary groups, no new
 * privileges and a clean environment.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Architecture } from "../../contracts/core/formats.ts";
import { currentBootId } from "./processes.ts";

/** The account that an agent binary runs under. */
export interface AgentUser {
  readonly uid: number;
  readonly gid: number;
  /** The user name, for the environment variables `USER` and `LOGNAME`. */
  readonly name?: string;
  /** The home directory, for the environment variable `HOME`. */
  readonly home?: string;
}

/** The user and environment with which an agent binary always runs. */
export interface AgentSurroundings {
  /** The account to run the agent as. Defaults to the updater's own, as is needed when the updater is unprivileged. */
  readonly user?: AgentUser;
  /** Extra environment variables. They override the defaults, such as `PATH` and `LANG`. */
  readonly environment?: Readonly<Record<string, string>>;
}

export interface AgentCommand {
  readonly program: string;
  readonly args: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly uid?: number;
  readonly gid?: number;
}

/**
 * Where to look for `setpriv`, which sets `no_new_privs` and then execs a program under the same pid. It is part of
 * util-linux, which every Debian system has.
 */
const SETPRIV_PATHS = ["/usr/bin/setpriv", "/bin/setpriv"];

function isFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}

/**
 * Builds the command that runs an agent binary with the agent's user and environment.
 *
 * @param variables Environment variables for this run only. They override all others
 */
export function agentCommand(
  path: string,
  args: readonly string[],
  { user, environment = {} }: AgentSurroundings,
  variables: Readonly<Record<string, string>>,
): AgentCommand {
  const setpriv = SETPRIV_PATHS.find(isFile);
  const words = setpriv === undefined ? [path, ...args] : [setpriv, "--no-new-privs", "--", path, ...args];
  const [program = path, ...rest] = words;
  return {
    program,
    args: rest,
    environment: {
      PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
      LANG: "C.UTF-8",
      // The agent cannot read the boot id itself: Deno opens /proc only to programs with all permissions.
      ...defined({ FLEET_AGENT_BOOT_ID: currentBootId(), HOME: user?.home, USER: user?.name, LOGNAME: user?.name }),
      ...environment,
      ...variables,
    },
    ...defined({ uid: user?.uid, gid: user?.gid }),
  };
}

/** A new invocation id in systemd's format. */
export function newInvocationId(): string {
  return crypto.randomUUID().replaceAll("-", "");
}

const HEAD_BYTES = 20;
/** `e_machine` of an ELF header. */
const MACHINES: ReadonlyMap<number, string> = new Map([[62, "x86_64"], [183, "aarch64"], [3, "i386"], [40, "arm"]]);

/**
 * Says why a file cannot run on `arch`, or returns undefined if its format fits. `head` is the file's first 20 bytes,
 * or all of a shorter file.
 */
export function formatProblem(head: Uint8Array, arch: Architecture): string | undefined {
  if (head[0] === 0x23 && head[1] === 0x21) return undefined;
  const isElf = head[0] === 0x7f && head[1] === 0x45 && head[2] === 0x4c && head[3] === 0x46;
  if (!isElf || head.byteLength < HEAD_BYTES) return "is neither an ELF program nor a script";
  const machine = (head[18] ?? 0) | (head[19] ?? 0) << 8;
  if (head[5] !== 1 || MACHINES.get(machine) !== arch) {
    return `is a program for ${MACHINES.get(machine) ?? `machine ${machine}`}, but this device is ${arch}`;
  }
  return undefined;
}

/**
 * Why this machine cannot run a file, if it cannot. Simply trying is no good: when the kernel refuses a file, libc
 * passes it to a shell, and a binary for another architecture shows up as a syntax error.
 */
export async function executableProblem(path: string, arch: Architecture): Promise<string | undefined> {
  try {
    using file = await Deno.open(path);
    const info = await file.stat();
    if (!info.isFile) return "is not a file";
    if (info.mode !== null && (info.mode & 0o111) === 0) return "is not executable";
    const head = new Uint8Array(HEAD_BYTES);
    return formatProblem(head.subarray(0, await file.read(head) ?? 0), arch);
  } catch {
    return "cannot be read";
  }
}
