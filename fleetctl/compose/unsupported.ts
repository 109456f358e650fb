/**
 * Tells the user which keys of a Compose file cannot be converted to a deployment, and why.
 *
 * @module
 */
import { suggestion } from "../arguments.ts";
import { isDefault } from "./defaults.ts";
import type { Field } from "./field.ts";
import type { Topic } from "./notes.ts";
import { EXTENSION_KEY, TOP_LEVEL_KEYS } from "./manifest_fields.ts";

type ByKeys<T> = readonly (readonly [keys: string, value: T])[];

/** The Compose keys that make no difference to a running stack. They are dropped without a note. */
const NEEDLESS = ["annotations", "app_protocol", "attach", "consistency", "develop", "expose", "labels"];

/** The Compose keys that few applications depend on. They are dropped with a note. */
const HARMLESS: ByKeys<Topic> = [
  ["logging", "logging"],
  ["tty stdin_open", "terminal"],
  ["platform", "platform"],
  ["start_interval", "startInterval"],
  ["mem_reservation cpu_shares", "reservation"],
  ["update_config rollback_config placement endpoint_mode", "swarm"],
];

const LOSSES: ByKeys<string> = [
  ["privileged", "containers are never privileged; list the hardware under devices and the rights under cap_add"],
  ["device_cgroup_rules", "rootless containers have no device rules; list the hardware under devices"],
  ["group_add", "a container gets the groups of its devices by itself; for another, set user to UID:GID"],
  ["pid ipc uts cgroup cgroup_parent userns_mode", "containers share no namespace but the network; remove it"],
  ["gpus runtime", "devices run Podman's default runtime; list the hardware under devices"],
  ["dns dns_search dns_opt domainname", "containers use the device's resolver; put fixed names under extra_hosts"],
  ["ipam ipv4_address ipv6_address mac_address", "Podman chooses the addresses; use the services' names"],
  ["internal", "a deployment's network can always reach the outside; network_mode none cuts a container off"],
  [
    "external external_links",
    "a deployment has a network of its own, and a port that it publishes for another is open to the whole site, " +
    "even a database's; make one deployment of both projects with include, and pin each volume's present name to keep " +
    "its data, also for data folders; see docs/guides/compose.md#two-projects-that-share-a-service",
  ],
  ["driver driver_opts", "devices use Podman's default drivers; use network_mode host or a path on the device"],
  ["volumes_from", "mount the same named volumes in both services instead"],
  ["post_start pre_stop", "devices run no hooks; do it in the entrypoint, or in a service that others depend on"],
];

/** Reports every key that the conversion has not read. */
export function reportUnread(root: Field): void {
  for (const { field, known } of root.unread()) {
    if (NEEDLESS.includes(field.key) || isDefault(field)) continue;
    const harmless = lookUp(HARMLESS, field.key);
    const loss = lookUp(LOSSES, field.key);
    if ((harmless ?? loss) !== undefined && isOff(field)) continue;
    if (harmless !== undefined) field.note(harmless);
    else field.loss(loss ?? unknownKeyProblem(field, known));
  }
}

function unknownKeyProblem({ key, path }: Field, known: Parameters<typeof suggestion>[1]): string {
  if (path.length === 1 && TOP_LEVEL_KEYS.includes(key)) return `belongs under ${EXTENSION_KEY}; indent it there`;
  return `has no counterpart in a deployment${suggestion(key, known) || "; remove it"}`;
}

function lookUp<T>(table: ByKeys<T>, key: string): T | undefined {
  return table.find(([keys]) => keys.split(" ").includes(key))?.[1];
}

/**
 * Whether a key's value is false or empty, like `privileged: false` or `dns: []`, so that dropping it loses nothing.
 */
function isOff(field: Field): boolean {
  const { written = {} } = field;
  return typeof written === "object"
    ? Object.keys(written ?? {}).length === 0
    : /^(?:false|no|)$/.test(field.text() ?? "");
}
