/**
 * The programs that the build makes, with the permissions and the heap that each one is started with.
 *
 * @module
 */

/** A program as the build sees it. */
export interface Program {
  /** The file name of the finished program. */
  readonly name: string;
  /** The entry point, relative to the root of the repository, or absolute. */
  readonly entryPoint: string;
  /** Permission flags of `deno run`; nothing else is granted, and nothing is ever asked for. */
  readonly permissions: readonly string[];
  /** Flags for V8; an empty list leaves its defaults. */
  readonly v8Flags: readonly string[];
}

/** The names of the product's programs. */
export type ProgramName = "fleet-agent" | "fleet-updater" | "fleet-operator" | "fleetctl";

/* These select the proxy for artifact hosts and the token issuer. */
const PROXY_VARIABLES = "https_proxy,HTTPS_PROXY,all_proxy,ALL_PROXY,no_proxy,NO_PROXY";

/*
 * The agent reads its configuration, secrets and state wherever `root` and they are, connects to any server and to Unix
 * sockets, and starts four programs. Names of variables are listed, since the environment may hold secrets of others.
 * HOME leads to the registry logins and certificates of its Podman. The uptime shows whether a reboot task is still needed.
 * A process's priority shows whether a container is alive, and systemctl freezes containers on a full disk.
 * findmnt shows whether a container has missed a disk that was mounted late. `fleetctl top` shows the load.
 */
const AGENT_PERMISSIONS = [
  "--allow-read",
  "--allow-write",
  "--allow-net",
  `--allow-env=NOTIFY_SOCKET,WATCHDOG_USEC,WATCHDOG_PID,FLEET_AGENT_STARTS,FLEET_AGENT_BOOT_ID,DENO_USR2_MEMORY_TRIM,HOME,SSL_CERT_FILE,SSL_CERT_DIR,${PROXY_VARIABLES}`,
  "--allow-sys=statfs,uid,osUptime,getPriority,loadavg",
  "--allow-run=/bin/uname,/bin/sync,/bin/systemctl,/bin/findmnt",
];

/*
 * The updater starts programs as root, which no permission of the runtime limits, and tells a living agent from a later
 * process by /proc, which the runtime opens only to a program with every permission.
 * Its limits are those of its unit.
 */
const UPDATER_PERMISSIONS = ["--allow-all"];

/*
 * Measured under a NATS load: a young generation of 1 MiB saves 9 MiB of 67; a bounded old space halves the peak. Marking
 * in steps keeps all that is allocated meanwhile, and in a program that idles it takes very long: the updater grew by 45 MiB
 * within four upgrades after the tenth or so, and stayed there; marking at once it has 80 MiB resident after thirty.
 * The threads on which V8 compiles and collects in the background cost 4 of the 19 MiB that a large fetch takes.
 */
const DEVICE_HEAP = [
  "--max-semi-space-size=1",
  "--max-old-space-size=64",
  "--no-incremental-marking",
  "--single-threaded",
  // V8 shrinks an idle heap by itself only if it marks in steps, so lib/memory_trim.ts has to ask for it.
  "--expose-gc",
];

/* A kubeconfig may name any program as its login. The operator gives this up at once unless its kubeconfig does. */
const EXEC_PLUGINS = "--allow-run";

/** Every program of the product. */
export const PROGRAMS: Readonly<Record<ProgramName, Program>> = {
  "fleet-agent": {
    name: "fleet-agent",
    entryPoint: "agent/main.ts",
    permissions: AGENT_PERMISSIONS,
    // This saves the agent 1.3 MiB at rest, and the updater nothing.
    v8Flags: [...DEVICE_HEAP, "--optimize-for-size"],
  },
  "fleet-updater": {
    name: "fleet-updater",
    entryPoint: "updater/main.ts",
    permissions: UPDATER_PERMISSIONS,
    v8Flags: DEVICE_HEAP,
  },
  "fleet-operator": {
    name: "fleet-operator",
    entryPoint: "operator/main.ts",
    permissions: [
      "--allow-read",
      // For the auth callout's copy of the issuer's keys. The operator gives this up at once.
      "--allow-write",
      "--allow-net",
      EXEC_PLUGINS,
      `--allow-env=FLEET_BACKUP_STAMP,SSL_CERT_FILE,SSL_CERT_DIR,KUBERNETES_SERVICE_*,LOG_TOKENS,LOG_STREAM,${PROXY_VARIABLES}`,
    ],
    // What a batch of reconciles allocates must die young, or the old space takes it.
    v8Flags: ["--max-semi-space-size=32"],
  },
  "fleetctl": {
    name: "fleetctl",
    entryPoint: "fleetctl/main.ts",
    // The runtime shows NO_COLOR to everybody; LOG_* are asked for by the package for YAML.
    permissions: [
      "--allow-read",
      "--allow-write",
      "--allow-net",
      EXEC_PLUGINS,
      // A backup checks the free space.
      "--allow-sys=statfs",
      `--allow-env=FLEETCTL_*,KUBECONFIG,HOME,SSL_CERT_FILE,SSL_CERT_DIR,TERM,TMPDIR,USER,LOG_TOKENS,LOG_STREAM,${PROXY_VARIABLES}`,
    ],
    v8Flags: [],
  },
};

/** Whether a text names a program of the product. */
export function isProgramName(text: string): text is ProgramName {
  return Object.hasOwn(PROGRAMS, text);
}
