/**
 * The command line of the demo.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { IS_PACKAGED } from "../build/bundle.ts";

/** What the user typed to start the demo. */
export const DEMO_COMMAND = IS_PACKAGED ? "fleetctl demo" : "./dev demo";

/** What `--help` prints. */
export const HELP_TEXT = `usage: ${DEMO_COMMAND} [--auth] [--keep] [--skip-story] [--plain] [--kubernetes]

Runs a whole fleet on this machine: nats-server, an HTTPS artifact host, the operator, and five devices with an updater
and an agent each. These are the real programs, but Podman, apt and reboots are simulated: the demo never touches this
machine's containers or packages, and cannot reboot it. It needs no root, takes about a minute and cleans up after itself.

What you will see:
  1. five devices register, join a group and upgrade
  2. seven bad releases are rejected or rolled back, leaving the previous agent running
  3. the updater is killed during a switch and recovers; the release is retried
  4. a bad release for the whole fleet stops at its canary
  5. one good release brings all five devices to the same version
  6. a deployment runs a container on each device
  7. a task upgrades each device's system and reboots it
It ends with timings for upgrades, agent downtime and rollbacks.

Options:
  --auth        secure the fleet as in production: TLS, a token issuer, the auth callout and a key for each device
  --keep        keep the fleet running until Ctrl-C, and show how to use it with fleetctl
  --skip-story  like --keep, but only set the fleet up, which takes seconds; the examples of the guides start there
  --plain       print a line per change instead of a live table (the default without a terminal, or with NO_COLOR)
  --kubernetes  keep the resources in a real Kubernetes API server, which ./dev setup --all installs
  --help        show this help

The simulated Podman has every image, except that a tag that ends in "missing" cannot be pulled. A container whose
tag ends in "broken" exits with 1 as soon as it starts.

Exit codes:
  0    all checks passed
  1    a check failed; the demo prints the expected and actual result, and keeps the logs
  64   usage error
  130  interrupted by Ctrl-C (143 by SIGTERM); everything is cleaned up

Lines that start with $ are commands you could type yourself. Terms:
  release   an agent version, its artifact and SHA-256, and the devices that should run it
  attempt   one try of a release on a device; a failed attempt is not retried automatically
  READY     the agent has checked its configuration, NATS, the updater and its desired state
`;

/** What a command line asks for. */
export type DemoInvocation =
  | { readonly kind: "help" }
  | { readonly kind: "usage"; readonly problem: string }
  | {
    readonly kind: "run";
    readonly auth: boolean;
    readonly keep: boolean;
    readonly plain: boolean;
    readonly kubernetes?: boolean;
    readonly skipStory?: boolean;
  };

/**
 * Reads the command line.
 *
 * @param args Arguments after the program's name
 */
export function parseDemoArgs(args: readonly string[]): DemoInvocation {
  try {
    const { values: { help, "skip-story": skipStory, ...options } } = parseArgs({
      args: [...args],
      options: {
        auth: { type: "boolean", default: false },
        keep: { type: "boolean", default: false },
        "skip-story": { type: "boolean" },
        plain: { type: "boolean", default: false },
        kubernetes: { type: "boolean" },
        help: { type: "boolean", short: "h", default: false },
      },
    });
    if (help) return { kind: "help" };
    return skipStory ? { kind: "run", ...options, keep: true, skipStory } : { kind: "run", ...options };
  } catch (error) {
    if (error instanceof TypeError) return { kind: "usage", problem: error.message };
    throw error;
  }
}
